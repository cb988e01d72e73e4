# Alerts on the figures that redis-lock.lua exports. docs/operate/monitoring.md has further steps.
groups:
  - name: redis-lock
    rules:
      # The first three concern servers that had one of the modules within a week, and so no cache.
      - alert: LockModuleMissing
        expr: |
          redis_up == 1 and on (instance) (
            last_over_time(redis_script_values{key=~"lock_grants|quorum_unavailable"}[7d])
              unless on (instance, key) redis_script_values{key=~"lock_grants|quorum_unavailable"}
          )
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} runs without the module, or the exporter without its script"

      # There is no redis_up if the exporter has died with its host, or waits for a silent server until
      # the scrape times out. "up" is matched by job too, since a host's other exporters may share its instance.
      - alert: LockServerDown
        expr: |
          (
            redis_up == 0 and on (instance)
              last_over_time(redis_script_values{key=~"lock_grants|quorum_unavailable"}[7d])
          ) or (
            up == 0 and on (job, instance)
              last_over_time(redis_script_values{key=~"lock_grants|quorum_unavailable"}[7d])
          )
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} or its exporter does not answer"

      # A target that service discovery has dropped has no "up" either. This rule looks at whole jobs,
      # because a healthy rollout also drops targets, and adds others under new addresses.
      - alert: LockTargetsMissing
        expr: |
          count by (job) (last_over_time(redis_script_values{key=~"lock_grants|quorum_unavailable"}[7d]))
            unless on (job) (
              (up or redis_up) and on (job, instance)
                last_over_time(redis_script_values{key=~"lock_grants|quorum_unavailable"}[7d])
            )
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The job {{ $labels.job }} no longer scrapes any server with the module"

      # If a shard has no primary, its clients may send nothing, so that no server counts an error.
      - alert: LockReplicaDisconnected
        expr: redis_master_link_up == 0 and on (instance) redis_script_values{key="lock_grants"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The replica {{ $labels.instance }} has no link to a primary: see INFO replication"

      # The server sends most of these errors before the module sees the request. "for" exceeds the
      # range, so that the few errors of a failover do not fire it.
      - alert: LockGrantsRefused
        expr: |
          rate(redis_errors_total{err=~"QUIET|NOREPLICAS|MISCONF|OOM|READONLY|CLUSTERDOWN"}[2m]) > 0
            and on (instance) (
              rate(redis_commands_rejected_calls_total{cmd=~"(?i)lock..?acquire"}[2m])
                + rate(redis_commands_failed_calls_total{cmd=~"(?i)lock..?acquire"}[2m]) > 0
            )
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} refuses locks with {{ $labels.err }}: see LOCK.DOCTOR"
          description: >-
            The cause is in the line "This server grants no locks now". LOCK.DOCTOR always judges by the strict level.
            At the best-effort level, do not set lock.max-ttl or min-replicas-to-write on its advice:
            run redis-lock doctor --best-effort instead.

      # Clients that wait get no error in a quiet time. The default pause after a failover ends before this fires.
      - alert: LockServerQuiet
        expr: redis_script_values{key="lock_quiet_ms"} > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is in its quiet time and grants no locks: see LOCK.DOCTOR"
          description: >-
            With lock_quiet_reason 2, it was promoted, and waits for locks that it may lack to expire. With 6, it is fenced:
            it has no evidence that it is still the primary, and renews no leases either. If the Sentinels name another
            primary, move the clients there. If they are down, start them. Send LOCK.QUIET END only if LOCK.DOCTOR advises it.

      # The module retries by itself, so a brief failure needs nobody.
      - alert: LockJournalFailing
        expr: redis_script_values{key="lock_journal_state"} == 4
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot write its journal, so a restart can lose locks: see LOCK.DOCTOR"

      - alert: LockEvicted
        expr: increase(redis_script_values{key="lock_evicted_locks"}[10m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} evicts locks that are held: set maxmemory-policy noeviction"

      - alert: LockLost
        expr: increase(redis_script_values{key="lock_lost"}[10m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "Locks on {{ $labels.instance }} are deleted or overwritten while they are held"

      - alert: LockQuorumUnavailable
        expr: increase(redis_script_values{key="quorum_unavailable"}[5m]) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot reach a majority of the quorum's nodes: see LOCK.QINFO"

      # Longer than a restart takes, with the minute that a node may have to wait.
      - alert: LockQuorumNoSpare
        expr: |
          redis_script_values{key="quorum_spare_nodes"} == 0
            and ignoring (key) redis_script_values{key="quorum_nodes"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The quorum of {{ $labels.instance }} cannot lose another node: see LOCK.QINFO"

      # One slow vote raises the gauge for a minute at most.
      - alert: LockQuorumSlow
        expr: avg_over_time((redis_script_values{key="quorum_slow_nodes"} > bool 0)[5m:15s]) > 0.5
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Nodes keep taking longer than quorum.node-timeout to vote for {{ $labels.instance }}"
          description: "redis-lock doctor names them. Look at their disks and their network."

      - alert: LockLeaseLost
        expr: increase(redis_script_values{key=~"lock_lost_leases|quorum_lost_leases"}[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "A client of {{ $labels.instance }} lost its lock while it worked"

      # A node of a quorum also gets the releases of locks that only the other nodes had, so its coordinators count.
      - alert: LockLeaseTooShort
        expr: |
          (
            rate(redis_script_values{key="lock_stale_releases"}[10m])
              > ignoring (key) 0.01 * rate(redis_script_values{key="lock_releases"}[10m])
            unless ignoring (key)
              rate(redis_script_values{key="lock_votes"}[10m]) > 0
          ) or (
            rate(redis_script_values{key="quorum_stale"}[10m])
              > ignoring (key) 0.01 * rate(redis_script_values{key="quorum_releases"}[10m])
          )
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Over 1 % of the leases on {{ $labels.instance }} expire before the work is done: renew them or raise the TTL"

      - alert: LockLateWrites
        expr: increase(redis_script_values{key="lock_stale_guards"}[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "LOCK.GUARD on {{ $labels.instance }} refuses writes of clients that lost their lock"

      - alert: LockDeadlocks
        expr: increase(redis_script_values{key="lock_deadlocks"}[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "Clients of {{ $labels.instance }} get DEADLOCK: acquire locks in the same order everywhere"

      - alert: LockQueueFull
        expr: increase(redis_script_values{key="lock_queue_full"}[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has too many waiters (QUEUEFULL): see LOCK.CONTENDED"

      - alert: LockHoldersGone
        expr: |
          rate(redis_script_values{key="lock_expiries_with_waiters"}[10m])
            > ignoring (key) 0.1 * rate(redis_script_values{key="lock_handovers"}[10m])
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Over 10 % of the waiters on {{ $labels.instance }} get their lock by expiry, not by a release: see LOCK.SLOWLOG"

      # The next two leave out the locks in lock.long-held-keys.
      - alert: LockQueueStuck
        expr: redis_script_values{key="lock_oldest_wait_ms"} / 1000 > 60
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A client has waited {{ $value | humanizeDuration }} for a lock on {{ $labels.instance }}"
          description: "See LOCK.CONTENDED. If it is a standby for a leader, add the key to lock.long-held-keys."

      - alert: LockWaitsTimeOut
        expr: increase(redis_script_values{key="lock_slow_timeouts"}[2m]) > 0
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "Clients of {{ $labels.instance }} keep giving up after long waits: see LOCK.SLOWLOG"
