# Rules for Prometheus. Each sentinel tells what it sees at /metrics of its admin port; three that say the same are one cause, so
# group by `master` in Alertmanager. What to do is in the words of the product: `sentinel-node why` on the host of any sentinel.
groups:
  - name: sentinel
    rules:
      - alert: RedisMasterDown
        expr: max by (master) (sentinel_master_status) == 2 unless on (master) max by (master) (sentinel_master_downtime) == 1
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.master }} is down, and has not been replaced"
          description: "Something holds the failover back. 'sentinel-node why {{ $labels.master }}' says what, until when, and what to do."

      - alert: RedisFailoverStuck
        expr: max by (master) (sentinel_master_failover_open) == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The failover of {{ $labels.master }} does not end"
          description: "'sentinel-node status' shows how far it is, the log of its executor why it is tried again."

      - alert: RedisMasterWithoutSuccessor
        expr: max by (master, reason) (sentinel_master_can_failover{reason!~"paused|auto-failover-off|downtime"} == bool 0) == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "If {{ $labels.master }} died now, nobody would take its place ({{ $labels.reason }})"
          description: "'sentinel-node why {{ $labels.master }}' says what to do."

      - alert: RedisMasterFailedOver
        expr: max by (master) (changes(sentinel_master_config_epoch[10m])) > 0
        labels: { severity: info }
        annotations:
          summary: "{{ $labels.master }} was failed over"
          description: "'sentinel-node history {{ $labels.master }}' shows when, why, and what was lost at most."

      - alert: SentinelWithoutMajority
        expr: sentinel_has_majority == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The sentinel {{ $labels.instance }} does not reach a majority of the others"
          description: "Without a majority nothing is failed over. 'sentinel-node members' shows which are missing. If they are lost for good, run 'sentinel-node recover' on a survivor."

      - alert: SentinelAway
        expr: sentinel_usable_sentinels < sentinel_sentinels
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} misses a sentinel of its group"
          description: "'sentinel-node members' names it. Start it. If its host is lost, start a new sentinel and run 'SENTINEL RESET *'."

      - alert: SentinelActsNot
        expr: max by (master) (sentinel_settled == 0 or sentinel_suspended == 1)
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The sentinels do not act on {{ $labels.master }}"
          description: "'sentinel-node members' says what they wait for, or which other group acts on it."

      - alert: SentinelPausedForLong
        expr: max by (master) (sentinel_paused) == 1
        for: 4h
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.master }} has been paused for hours: nobody would replace it"
          description: "When the work on it is done: 'sentinel-node resume {{ $labels.master }}'."

      - alert: SentinelStalls
        expr: avg_over_time(sentinel_tilt[10m]) > 0.1
        labels: { severity: warning }
        annotations:
          summary: "The sentinel {{ $labels.instance }} gets too little CPU"
          description: "It was stopped for more than 2 s again and again (TILT), and judges nothing meanwhile."

      - alert: RedisServerLeftAlone
        expr: max by (master, server, reason) (sentinel_server_held) == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.server }} of {{ $labels.master }} waits for your decision: {{ $labels.reason }}"
          description: "'sentinel-node why {{ $labels.master }}' names the commands."

      - alert: RedisSeveralMasters
        expr: max by (master) (sentinel_masters_observed) > 1
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "Several servers of {{ $labels.master }} take writes"
          description: "'sentinel-node topology {{ $labels.master }}' shows them, 'why' says why one is not made a replica."

      - alert: SentinelLogUnwritable
        expr: sentinel_raft_storage_failed == 1
        labels: { severity: critical }
        annotations:
          summary: "The sentinel {{ $labels.instance }} cannot write its log, and no longer votes"
          description: "Free or repair the disk of its 'dir', and restart it."

      - alert: SentinelsAbsent
        expr: absent(sentinel_applied_index)
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "No sentinel reports metrics"
          description: "Nothing fails over while all sentinels are down. Start them, or repair the scrape job. 'sentinel-node members' shows which run."
