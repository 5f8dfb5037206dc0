# Rules for Prometheus. Every sentinel reports the same masters at /metrics on its admin port, so
# group by `job` and `master` in Alertmanager. Also scrape the --http address of each proxy.
# The labels `cluster`, `namespace` and `job` tell sentinel clusters apart: give each its own job.
# docs/TROUBLESHOOTING.md explains each alert.
groups:
  - name: sentinel
    rules:
      - alert: RedisMasterDown
        expr: max by (cluster, namespace, job, master) (sentinel_master_status) == 2 unless on (cluster, namespace, job, master) max by (cluster, namespace, job, master) (sentinel_master_downtime) == 1
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.master }} is down, and has not been replaced"
          description: "The failover is blocked. 'sentinelctl why {{ $labels.master }}' shows the reason and the remedy."

      - alert: RedisFailoverStuck
        expr: max by (cluster, namespace, job, master) (sentinel_master_failover_open) == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The failover of {{ $labels.master }} is stuck"
          description: "'sentinel-node status' shows its progress. The failover leader's log shows what failed."

      - alert: RedisMasterWithoutSuccessor
        expr: max by (cluster, namespace, job, master, reason) (sentinel_master_can_failover{reason!~"paused|auto-failover-off|downtime"} == bool 0) == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.master }} cannot fail over ({{ $labels.reason }})"
          description: "'sentinelctl why {{ $labels.master }}' says what to do."

      - alert: RedisMasterFailedOver
        expr: max by (cluster, namespace, job, master) (changes(sentinel_master_config_epoch[10m])) > 0
        labels: { severity: info }
        annotations:
          summary: "{{ $labels.master }} was failed over"
          description: "'sentinel-node history {{ $labels.master }}' shows the time, the cause and the estimated loss."

      - alert: RedisServerDown
        expr: max by (cluster, namespace, job, master, server) (sentinel_server_up) == 0 unless on (cluster, namespace, job, master, server) sentinel_instance_downtime
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "No sentinel reaches the server {{ $labels.server }} of {{ $labels.master }}"
          description: "Start it. For longer maintenance, use 'sentinelctl downtime'. If it is gone for good, run 'sentinelctl reset {{ $labels.master }}'."

      - alert: RedisReplicaLagging
        expr: min by (cluster, namespace, job, master, server) (sentinel_replica_applied_lag_bytes) > 1048576 unless on (cluster, namespace, job, master, server) sentinel_instance_downtime
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The replica {{ $labels.server }} of {{ $labels.master }} is {{ $value | humanize1024 }}B behind"
          description: "A failover to it would lose that much. 'sentinelctl check {{ $labels.master }}' finds the settings that can cause this."

      - alert: RedisWritesLost
        expr: max by (cluster, namespace, job, master) (sentinel_last_failover_loss_bytes) > 0 unless on (cluster, namespace, job, master) time() - max by (cluster, namespace, job, master) (sentinel_last_failover_timestamp_seconds) > 3600
        labels: { severity: critical }
        annotations:
          summary: "The last failover of {{ $labels.master }} lost about {{ $value }} bytes of writes"
          description: "'sentinelctl timeline {{ $labels.master }}' shows what happened, and whether they were set aside."

      - alert: RedisSafeguardNotInForce
        expr: max by (cluster, namespace, job, master, option, reason) (sentinel_safeguard_in_force{reason!~"not-enabled|downtime|manual|no-master|no-replica"} == bool 0) == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.option }} is not in force for {{ $labels.master }} ({{ $labels.reason }})"
          description: "'sentinelctl why {{ $labels.master }}' says what to do."

      - alert: RedisAutoFailoverOff
        expr: max by (cluster, namespace, job, master) (sentinel_master_can_failover{reason="auto-failover-off"}) == 0
        for: 4h
        labels: { severity: warning }
        annotations:
          summary: "Automatic failover of {{ $labels.master }} has been off for hours"
          description: "If that is not intended, run 'sentinelctl auto on {{ $labels.master }}'."

      - alert: RedisWritesSetAside
        expr: max by (cluster, namespace, job, master, number, server, member) (sentinel_set_aside_writes) > 0
        labels: { severity: warning }
        annotations:
          summary: "A failover of {{ $labels.master }} discarded exactly {{ $value }} writes of {{ $labels.server }}"
          description: "The sentinel {{ $labels.member }} has them: 'sentinelctl set-aside {{ $labels.master }} show {{ $labels.number }}'. Deleting the copy ends this alert."

      - alert: RedisSnapshotSetAside
        expr: time() - max by (cluster, namespace, job, master, number, server, member) (sentinel_set_aside_timestamp_seconds{result="snapshot"}) < 3600
        labels: { severity: info }
        annotations:
          summary: "{{ $labels.server }} had an unknown number of writes that {{ $labels.master }} lacks, perhaps none"
          description: "The sentinel {{ $labels.member }} has its snapshot: 'sentinelctl set-aside {{ $labels.master }} get {{ $labels.number }}'."

      - alert: RedisWritesNotSetAside
        expr: time() - max by (cluster, namespace, job, master, server, result) (sentinel_set_aside_timestamp_seconds{result!~"tail|snapshot|no-persistence"}) < 3600
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.server }} may have had writes that {{ $labels.master }} lacks, and nothing was saved ({{ $labels.result }})"
          description: "'sentinelctl set-aside {{ $labels.master }}' gives the cause."

      - alert: SentinelWithoutMajority
        expr: sentinel_has_majority == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The sentinel {{ $labels.instance }} does not reach a majority of the others"
          description: "Without a majority nothing is failed over. 'sentinelctl members' shows which are missing. If they are lost for good, run 'sentinelctl recover' on a survivor."

      - alert: SentinelRecoveredAutomatically
        expr: sentinel_auto_recovered_timestamp_seconds > 0 unless time() - sentinel_auto_recovered_timestamp_seconds > 3600
        labels: { severity: warning }
        annotations:
          summary: "The cluster of {{ $labels.instance }} was recovered from one survivor"
          description: "A majority of the sentinels lost their data directories. Check 'sentinel-node audit' for missing changes, and make sure that the old sentinels have stopped."

      - alert: SentinelAway
        expr: sentinel_usable_sentinels < sentinel_sentinels
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot reach another sentinel"
          description: "'sentinelctl members' names it. Start it. If its host is lost, start a new sentinel and run 'SENTINEL RESET *'."

      - alert: SentinelActsNot
        expr: max by (cluster, namespace, job, master) (sentinel_settled == 0 or sentinel_suspended == 1)
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Failover is not enabled for {{ $labels.master }}"
          description: "'sentinelctl members' shows the reason."

      - alert: SentinelPausedForLong
        expr: max by (cluster, namespace, job, master) (sentinel_paused) == 1
        for: 4h
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.master }} has been paused for hours and cannot fail over"
          description: "When the maintenance is done, run 'sentinelctl resume {{ $labels.master }}'."

      - alert: SentinelStalls
        expr: avg_over_time(sentinel_tilt[10m]) > 0.1
        labels: { severity: warning }
        annotations:
          summary: "The sentinel {{ $labels.instance }} gets too little CPU"
          description: "It repeatedly stalls for more than 2 s (TILT), and detects no failures meanwhile."

      - alert: RedisServerLeftAlone
        expr: max by (cluster, namespace, job, master, server, reason) (sentinel_server_held) == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.server }} of {{ $labels.master }} waits for your decision: {{ $labels.reason }}"
          description: "'sentinelctl why {{ $labels.master }}' names the commands."

      - alert: RedisSeveralMasters
        expr: max by (cluster, namespace, job, master) (sentinel_masters_observed) > 1
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "Several servers of {{ $labels.master }} take writes"
          description: "'sentinelctl topology {{ $labels.master }}' lists them; 'sentinelctl why' shows what prevents the repair."

      - alert: SentinelLogUnwritable
        expr: sentinel_raft_storage_failed == 1
        labels: { severity: critical }
        annotations:
          summary: "The sentinel {{ $labels.instance }} cannot write its log, and no longer votes"
          description: "Free or repair the disk of its 'dir'. It then votes again by itself."

      - alert: SentinelDiskStalled
        expr: max by (cluster, namespace, job, member) (sentinel_member_disk_stalled) == 1
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "The disk of the sentinel {{ $labels.member }} has stalled, so it cannot vote or commit"
          description: "Check the disk that holds its 'dir', or replace the sentinel."

      - alert: SentinelDiskSlow
        expr: max by (cluster, namespace, job, member) (quantile_over_time(0.5, sentinel_member_fsync_seconds[5m])) > 0.6
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "An fsync on the sentinel {{ $labels.member }} takes {{ $value | humanizeDuration }}"
          description: "Every failover waits for two or more. Move its 'dir' to a faster disk."

      - alert: SentinelLinkSlow
        expr: quantile_over_time(0.5, sentinel_member_round_trip_seconds[5m]) > 0.35
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A round trip from {{ $labels.instance }} to the sentinel {{ $labels.member }} takes {{ $value | humanizeDuration }}"
          description: "A majority of the sentinels must be within 300 ms of each other. 'sentinelctl members' shows the round trips."

      - alert: SentinelsAbsent
        expr: group by (cluster, namespace, job) (last_over_time(sentinel_applied_index[6h])) unless on (cluster, namespace, job) sentinel_applied_index or absent_over_time(sentinel_applied_index[6h])
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "No sentinel{{ with $labels.job }} of {{ . }}{{ end }} reports metrics"
          description: "Nothing fails over while all sentinels are down. Start them, or repair the scrape job. 'sentinelctl members' shows which run."

      - alert: RedisDurabilityPending
        expr: max by (cluster, namespace, job, master) (sentinel_durability_state{state="pending"}) == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Durability sync is configured for {{ $labels.master }}, but not in force"
          description: >-
            A failover can lose writes. See 'sentinelctl why {{ $labels.master }}'.
            {{ range printf "max by (server, cause, remedy) (sentinel_durability_problem{cluster=%q,namespace=%q,job=%q,master=%q})" $labels.cluster $labels.namespace $labels.job $labels.master | query }}
            {{ .Labels.server }}: {{ .Labels.cause }} ({{ .Labels.remedy }}).{{ end }}

      - alert: RedisDurabilityDegraded
        expr: max by (cluster, namespace, job, master) (sentinel_durability_state{state="degraded"}) == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Another failure may stop {{ $labels.master }}"
          description: >-
            Confirmed writes are safe, but a failover may not work. See 'sentinelctl why {{ $labels.master }}'.
            {{ range printf "max by (server, cause, remedy) (sentinel_durability_problem{cluster=%q,namespace=%q,job=%q,master=%q})" $labels.cluster $labels.namespace $labels.job $labels.master | query }}
            {{ .Labels.server }}: {{ .Labels.cause }} ({{ .Labels.remedy }}).{{ end }}

      - alert: RedisDurabilityHeld
        expr: max by (cluster, namespace, job, master) (sentinel_durability_state{state="held"}) == 1
        for: 15s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.master }} is down, and no server is proven to have every confirmed write"
          description: >-
            Only accept the loss if no server can be brought back. See 'sentinelctl why {{ $labels.master }}'.
            {{ range printf "max by (server, cause, remedy) (sentinel_durability_problem{cluster=%q,namespace=%q,job=%q,master=%q})" $labels.cluster $labels.namespace $labels.job $labels.master | query }}
            {{ .Labels.server }}: {{ .Labels.cause }} ({{ .Labels.remedy }}).{{ end }}

      - alert: RedisDurabilityVoid
        expr: max by (cluster, namespace, job, master) (sentinel_durability_state{state="void"}) == 1
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.master }} may lose confirmed writes"
          description: >-
            An assumption of durability sync is broken. See 'sentinelctl why {{ $labels.master }}'.
            {{ range printf "max by (server, cause, remedy) (sentinel_durability_problem{cluster=%q,namespace=%q,job=%q,master=%q})" $labels.cluster $labels.namespace $labels.job $labels.master | query }}
            {{ .Labels.server }}: {{ .Labels.cause }} ({{ .Labels.remedy }}).{{ end }}

      - alert: SentinelProxyNotReady
        expr: sentinel_proxy_ready == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The proxy {{ $labels.instance }} has no usable master"
          description: "Its /readyz page and its log give the reason."

      - alert: SentinelProxyLoginRejected
        expr: sentinel_proxy_login_ok == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The proxy {{ $labels.instance }} cannot open new connections to the master"
          description: "The proxy could not follow a failover. Its log has the cause. Check its password and its CA file."

      - alert: SentinelCertificateExpiring
        expr: sentinel_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The {{ $labels.certificate }} certificate of {{ $labels.instance }} expires within 14 days"
          description: "After that, new connections fail and so do failovers. Replace the file, which is reloaded without a restart."
