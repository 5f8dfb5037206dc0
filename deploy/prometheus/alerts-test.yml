# Run with: promtool test rules alerts-test.yml
rule_files: [alerts.yml]
tests:
  - name: a downtime in one cluster does not hide the same master name in another
    interval: 1m
    input_series:
      - { series: 'sentinel_master_status{namespace="shop", job="db", instance="a", master="mymaster"}', values: 2x10 }
      - { series: 'sentinel_master_downtime{namespace="shop", job="db", instance="a", master="mymaster"}', values: 0x10 }
      - { series: 'sentinel_master_status{namespace="shop", job="cache", instance="b", master="mymaster"}', values: 2x10 }
      - { series: 'sentinel_master_downtime{namespace="shop", job="cache", instance="b", master="mymaster"}', values: 1x10 }
      - { series: 'sentinel_master_downtime{namespace="blog", job="db", instance="c", master="mymaster"}', values: 1x10 }
    promql_expr_test:
      - expr: ALERTS{alertname="RedisMasterDown"}
        eval_time: 5m
        exp_samples:
          - { labels: 'ALERTS{alertname="RedisMasterDown", alertstate="firing", severity="critical", namespace="shop", job="db", master="mymaster"}', value: 1 }

  - name: a cluster that stops reporting is noticed beside one that reports
    interval: 1m
    input_series:
      - { series: 'sentinel_applied_index{job="db", instance="a"}', values: 1 1 stale }
      - { series: 'sentinel_applied_index{job="cache", instance="b"}', values: 1x10 }
      - { series: 'sentinel_applied_index{job="cache", instance="c"}', values: 1 1 stale }
    promql_expr_test:
      - expr: ALERTS
        eval_time: 5m
        exp_samples:
          - { labels: 'ALERTS{alertname="SentinelsAbsent", alertstate="firing", severity="critical", job="db"}', value: 1 }

  - name: no sentinel has ever reported
    interval: 1m
    promql_expr_test:
      - expr: ALERTS
        eval_time: 5m
        exp_samples:
          - { labels: 'ALERTS{alertname="SentinelsAbsent", alertstate="firing", severity="critical"}', value: 1 }

  - name: a durability alert names only its own cluster's problems
    interval: 1m
    input_series:
      - { series: 'sentinel_durability_state{job="db", master="m", state="void"}', values: 1x10 }
      - { series: 'sentinel_durability_problem{job="db", master="m", server="a:1", cause="own", remedy="fix it"}', values: 1x10 }
      - { series: 'sentinel_durability_problem{job="cache", master="m", server="b:1", cause="other", remedy="no"}', values: 1x10 }
    alert_rule_test:
      - alertname: RedisDurabilityVoid
        eval_time: 5m
        exp_alerts:
          - exp_labels: { severity: critical, job: db, master: m }
            exp_annotations:
              summary: m may lose confirmed writes
              description: "An assumption of durability sync is broken. See 'sentinelctl why m'.  a:1: own (fix it)."

  - name: proxies and certificates
    interval: 1m
    input_series:
      - { series: 'sentinel_applied_index{job="db"}', values: 1x20 }
      - { series: 'sentinel_proxy_ready{job="db", instance="p"}', values: 0x20 }
      - { series: 'sentinel_proxy_login_ok{job="db", instance="q"}', values: 0x20 }
      - { series: 'sentinel_certificate_expiry_timestamp_seconds{job="db", instance="p", certificate="ca"}', values: 1000000x20 }
      - { series: 'sentinel_certificate_expiry_timestamp_seconds{job="db", instance="p", certificate="server"}', values: 2000000x20 }
    promql_expr_test:
      - expr: count by (alertname, instance, certificate) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="SentinelProxyNotReady", instance="p"}', value: 1 }
          - { labels: '{alertname="SentinelProxyLoginRejected", instance="q"}', value: 1 }
          - { labels: '{alertname="SentinelCertificateExpiring", instance="p", certificate="ca"}', value: 1 }

  - name: a snapshot and a failed copy are reported for an hour, and a cache is not
    interval: 1m
    input_series:
      - { series: 'sentinel_set_aside_timestamp_seconds{job="db", master="m", number="1", server="a:1", member="s:1", result="snapshot"}', values: 0x70 }
      - { series: 'sentinel_set_aside_timestamp_seconds{job="db", master="m", number="2", server="b:1", member="s:1", result="too-large"}', values: 0x70 }
      - { series: 'sentinel_set_aside_timestamp_seconds{job="db", master="m", number="3", server="c:1", member="s:1", result="no-persistence"}', values: 0x70 }
    promql_expr_test:
      - expr: count by (alertname, server) (ALERTS{alertname=~".*SetAside"})
        eval_time: 5m
        exp_samples:
          - { labels: '{alertname="RedisSnapshotSetAside", server="a:1"}', value: 1 }
          - { labels: '{alertname="RedisWritesNotSetAside", server="b:1"}', value: 1 }
      - expr: ALERTS{alertname=~".*SetAside"}
        eval_time: 65m
        exp_samples: []

  - name: servers that stay down or behind, unless they are in downtime or one sentinel disagrees
    interval: 1m
    input_series:
      - { series: 'sentinel_server_up{job="db", instance="a", master="m", server="dead:1"}', values: 0x10 }
      - { series: 'sentinel_server_up{job="db", instance="a", master="m", server="restarted:1"}', values: 1x4 0x2 1x2 }
      - { series: 'sentinel_server_up{job="db", instance="a", master="m", server="far:1"}', values: 0x10 }
      - { series: 'sentinel_server_up{job="db", instance="b", master="m", server="far:1"}', values: 1x10 }
      - { series: 'sentinel_server_up{job="db", instance="a", master="m", server="planned:1"}', values: 0x10 }
      - { series: 'sentinel_instance_downtime{job="db", instance="a", master="m", server="planned:1"}', values: 1x10 }
      - { series: 'sentinel_replica_applied_lag_bytes{job="db", instance="a", master="m", server="slow:1"}', values: 2000000x10 }
      - { series: 'sentinel_replica_applied_lag_bytes{job="db", instance="a", master="m", server="far:1"}', values: 5000x10 }
    promql_expr_test:
      - expr: count by (alertname, server) (ALERTS{alertstate="firing", server!=""})
        eval_time: 7m
        exp_samples:
          - { labels: '{alertname="RedisServerDown", server="dead:1"}', value: 1 }
          - { labels: '{alertname="RedisReplicaLagging", server="slow:1"}', value: 1 }

  - name: lost writes are reported for an hour
    interval: 1m
    input_series:
      - { series: 'sentinel_last_failover_loss_bytes{job="db", master="crashed"}', values: 500x70 }
      - { series: 'sentinel_last_failover_timestamp_seconds{job="db", master="crashed"}', values: 0x70 }
      - { series: 'sentinel_last_failover_loss_bytes{job="db", master="planned"}', values: 0x70 }
      - { series: 'sentinel_last_failover_timestamp_seconds{job="db", master="planned"}', values: 0x70 }
    promql_expr_test:
      - expr: count by (master) (ALERTS{alertname="RedisWritesLost"})
        eval_time: 5m
        exp_samples: [{ labels: '{master="crashed"}', value: 1 }]
      - expr: ALERTS{alertname="RedisWritesLost"}
        eval_time: 65m
        exp_samples: []

  - name: protection that stays off
    interval: 1m
    input_series:
      - { series: 'sentinel_safeguard_in_force{job="db", master="denied", option="fence-isolated-master", reason="cannot-pause"}', values: 0x250 }
      - { series: 'sentinel_safeguard_in_force{job="db", master="manual", option="fence-isolated-master", reason="manual"}', values: 0x250 }
      - { series: 'sentinel_safeguard_in_force{job="db", master="well", option="fence-isolated-master"}', values: 1x250 }
      - { series: 'sentinel_master_can_failover{job="db", master="manual", reason="auto-failover-off"}', values: 0x250 }
    promql_expr_test:
      - expr: count by (alertname, master) (ALERTS{alertstate="firing", master!=""})
        eval_time: 245m
        exp_samples:
          - { labels: '{alertname="RedisSafeguardNotInForce", master="denied"}', value: 1 }
          - { labels: '{alertname="RedisAutoFailoverOff", master="manual"}', value: 1 }
