# Each alert fires for a server in trouble, and none for a busy one that is well.
rule_files: [alerts.yaml]
evaluation_interval: 1m
tests:
  - name: A busy server that is well
    interval: 1m
    input_series:
      - {series: 'redis_up{instance="a"}', values: "1x60"}
      - {series: 'redis_script_values{instance="a", key="lock_grants"}', values: "0+600x60"}
      - {series: 'redis_script_values{instance="a", key="lock_releases"}', values: "0+600x60"}
      - {series: 'redis_script_values{instance="a", key="lock_stale_releases"}', values: "0+5x60"}
      - {series: 'redis_script_values{instance="a", key="lock_handovers"}', values: "0+300x60"}
      - {series: 'redis_script_values{instance="a", key="lock_expiries_with_waiters"}', values: "0+20x60"}
      - {series: 'redis_script_values{instance="a", key="lock_oldest_wait_ms"}', values: "900x60"}
      - {series: 'redis_script_values{instance="a", key="lock_lost_leases"}', values: "3x60"}
      # A replica is promoted, and later its disk is full for a minute.
      - {series: 'redis_script_values{instance="a", key="lock_journal_state"}', values: "3x30 1x27 4 4"}
      # A failover, shortly before the end.
      - {series: 'redis_script_values{instance="a", key="lock_quiet_ms"}', values: "0x57 60000 1000 0"}
      - {series: 'redis_script_values{instance="a", key="lock_slow_timeouts"}', values: "0x58 9 9"}
      - {series: 'redis_errors_total{instance="a", err="NOREPLICAS"}', values: "0x58 9 9"}
      - {series: 'redis_commands_rejected_calls_total{instance="a", cmd="LOCK.ACQUIRE"}', values: "0x58 9 9"}
      - {series: 'redis_commands_failed_calls_total{instance="a", cmd="LOCK.ACQUIRE"}', values: "0x60"}
      - {series: 'redis_script_values{instance="a", key="lock_evicted_locks"}', values: "3x60"}
      - {series: 'redis_script_values{instance="a", key="lock_lost"}', values: "3x60"}
      - {series: 'redis_script_values{instance="a", key="lock_stale_guards"}', values: "3x60"}
      - {series: 'redis_script_values{instance="a", key="lock_deadlocks"}', values: "3x60"}
      - {series: 'redis_script_values{instance="a", key="lock_queue_full"}', values: "3x60"}
      - {series: 'redis_script_values{instance="a", key="quorum_unavailable"}', values: "3x60"}
      # A node restarts.
      - {series: 'redis_script_values{instance="a", key="quorum_nodes"}', values: "3x60"}
      - {series: 'redis_script_values{instance="a", key="quorum_spare_nodes"}', values: "1x57 0 0 0"}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 1h, exp_samples: []}

  - name: Caches that never had a module, and a server that is only a coordinator
    interval: 1m
    input_series:
      - {series: 'redis_up{instance="up"}', values: "1x60"}
      - {series: 'redis_errors_total{instance="up", err="OOM"}', values: "0+9x60"}
      - {series: 'redis_up{instance="down"}', values: "1x5 0x55"}
      - {series: 'redis_up{instance="coordinator"}', values: "1x60"}
      - {series: 'redis_script_values{instance="coordinator", key="quorum_unavailable"}', values: "0x60"}
      - {series: 'redis_script_values{instance="coordinator", key="quorum_nodes"}', values: "0x60"}
      - {series: 'redis_script_values{instance="coordinator", key="quorum_spare_nodes"}', values: "0x60"}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 1h, exp_samples: []}

  - name: A quorum with a busy lock, a node that often misses a grant, and one slow vote
    interval: 1m
    input_series:
      - {series: 'redis_script_values{instance="a", key="lock_releases"}', values: "0+600x60"}
      - {series: 'redis_script_values{instance="a", key="lock_stale_releases"}', values: "0+60x60"}
      - {series: 'redis_script_values{instance="a", key="lock_votes"}', values: "0+600x60"}
      - {series: 'redis_script_values{instance="a", key="quorum_releases"}', values: "0+600x60"}
      - {series: 'redis_script_values{instance="a", key="quorum_lost_leases"}', values: "3x60"}
      - {series: 'redis_script_values{instance="a", key="quorum_slow_nodes"}', values: "0x56 3 0 0 0"}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 1h, exp_samples: []}

  - name: A separate coordinator whose nodes are slow, and whose clients lose their locks
    interval: 1m
    input_series:
      - {series: 'redis_script_values{instance="a", key="quorum_releases"}', values: "0+600x60"}
      - {series: 'redis_script_values{instance="a", key="quorum_stale"}', values: "0+7x60"}
      - {series: 'redis_script_values{instance="a", key="quorum_lost_leases"}', values: "0+7x60"}
      - {series: 'redis_script_values{instance="a", key="quorum_slow_nodes"}', values: "0x50 2 2 2 0 1 2 2 0 2 2"}
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 1h
        exp_samples:
          - {labels: '{alertname="LockQuorumSlow"}', value: 1}
          - {labels: '{alertname="LockLeaseLost"}', value: 1}
          - {labels: '{alertname="LockLeaseTooShort"}', value: 1}

  - name: A rollout to a new address, a failover, a dead cache, and a dead exporter of another kind
    interval: 1m
    input_series:
      - {series: 'up{job="redis", instance="old"}', values: "1x5 stale"}
      - {series: 'redis_script_values{job="redis", instance="old", key="lock_grants"}', values: "1x5 stale"}
      - {series: 'up{job="redis", instance="new"}', values: "_x7 1x53"}
      - {series: 'redis_script_values{job="redis", instance="new", key="lock_grants"}', values: "_x7 1x53"}
      - {series: 'redis_master_link_up{job="redis", instance="new"}', values: "_x7 1x51 0 0"}
      - {series: 'up{job="node", instance="new"}', values: "0x60"}
      - {series: 'up{job="redis", instance="cache"}', values: "0x60"}
      - {series: 'redis_master_link_up{job="redis", instance="cache-replica"}', values: "0x60"}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 1h, exp_samples: []}

  - name: A host that dies with its exporter, its replica, and a job that has only a cache left
    interval: 1m
    input_series:
      - {series: 'up{job="hosts", instance="a"}', values: "1x5 0x55"}
      - {series: 'redis_up{job="hosts", instance="a"}', values: "1x5 stale"}
      - {series: 'redis_script_values{job="hosts", instance="a", key="lock_grants"}', values: "1x5 stale"}
      - {series: 'redis_script_values{job="hosts", instance="b", key="lock_grants"}', values: "0x60"}
      - {series: 'redis_master_link_up{job="hosts", instance="b"}', values: "1x5 0x55"}
      - {series: 'up{job="pods", instance="c"}', values: "1x5 stale"}
      - {series: 'redis_script_values{job="pods", instance="c", key="lock_grants"}', values: "1x5 stale"}
      - {series: 'up{job="pods", instance="cache"}', values: "1x60"}
    promql_expr_test:
      - expr: 'count by (alertname, job, instance) (ALERTS{alertstate="firing"})'
        eval_time: 1h
        exp_samples:
          - {labels: '{alertname="LockServerDown", job="hosts", instance="a"}', value: 1}
          - {labels: '{alertname="LockReplicaDisconnected", job="hosts", instance="b"}', value: 1}
          - {labels: '{alertname="LockTargetsMissing", job="pods"}', value: 1}

  - name: One where everything goes wrong
    interval: 1m
    input_series:
      - {series: 'redis_up{instance="a"}', values: "1x60"}
      - {series: 'redis_up{instance="b"}', values: "1x60"}
      - {series: 'redis_script_values{instance="b", key="lock_grants"}', values: "1x5 stale"}
      - {series: 'redis_script_values{instance="a", key="lock_grants"}', values: "0+600x60"}
      - {series: 'redis_script_values{instance="a", key="lock_releases"}', values: "0+600x60"}
      - {series: 'redis_script_values{instance="a", key="lock_stale_releases"}', values: "0+7x60"}
      - {series: 'redis_script_values{instance="a", key="lock_handovers"}', values: "0+300x60"}
      - {series: 'redis_script_values{instance="a", key="lock_expiries_with_waiters"}', values: "0+40x60"}
      - {series: 'redis_script_values{instance="a", key="lock_evicted_locks"}', values: "0+1x60"}
      - {series: 'redis_script_values{instance="a", key="lock_lost"}', values: "0+1x60"}
      - {series: 'redis_script_values{instance="a", key="lock_stale_guards"}', values: "0+1x60"}
      - {series: 'redis_script_values{instance="a", key="lock_deadlocks"}', values: "0+1x60"}
      - {series: 'redis_script_values{instance="a", key="lock_queue_full"}', values: "0+1x60"}
      - {series: 'redis_script_values{instance="a", key="quorum_unavailable"}', values: "0+1x60"}
      - {series: 'redis_script_values{instance="a", key="quorum_nodes"}', values: "3x60"}
      - {series: 'redis_script_values{instance="a", key="quorum_spare_nodes"}', values: "1x30 0x30"}
      - {series: 'redis_script_values{instance="c", key="lock_oldest_wait_ms"}', values: "0+60000x60"}
      - {series: 'redis_script_values{instance="a", key="lock_lost_leases"}', values: "0+1x60"}
      - {series: 'redis_script_values{instance="a", key="lock_slow_timeouts"}', values: "0+1x60"}
      - {series: 'redis_script_values{instance="a", key="lock_quiet_ms"}', values: "5000x60"}
      - {series: 'redis_errors_total{instance="a", err="NOREPLICAS"}', values: "0+1x60"}
      - {series: 'redis_commands_rejected_calls_total{instance="a", cmd="LOCK.ACQUIRE"}', values: "0+1x60"}
      - {series: 'redis_commands_failed_calls_total{instance="a", cmd="LOCK.ACQUIRE"}', values: "0x60"}
      - {series: 'redis_script_values{instance="a", key="lock_journal_state"}', values: "1x30 4x30"}
      - {series: 'redis_up{instance="d"}', values: "0x60"}
      - {series: 'redis_script_values{instance="d", key="quorum_unavailable"}', values: "0 stale"}
    promql_expr_test:
      - expr: 'count by (alertname, instance) (ALERTS{alertstate="firing"})'
        eval_time: 1h
        exp_samples:
          - {labels: '{alertname="LockModuleMissing", instance="b"}', value: 1}
          - {labels: '{alertname="LockJournalFailing", instance="a"}', value: 1}
          - {labels: '{alertname="LockEvicted", instance="a"}', value: 1}
          - {labels: '{alertname="LockLost", instance="a"}', value: 1}
          - {labels: '{alertname="LockQuorumUnavailable", instance="a"}', value: 1}
          - {labels: '{alertname="LockQuorumNoSpare", instance="a"}', value: 1}
          - {labels: '{alertname="LockLeaseTooShort", instance="a"}', value: 1}
          - {labels: '{alertname="LockLateWrites", instance="a"}', value: 1}
          - {labels: '{alertname="LockDeadlocks", instance="a"}', value: 1}
          - {labels: '{alertname="LockQueueFull", instance="a"}', value: 1}
          - {labels: '{alertname="LockHoldersGone", instance="a"}', value: 1}
          - {labels: '{alertname="LockQueueStuck", instance="c"}', value: 1}
          - {labels: '{alertname="LockGrantsRefused", instance="a"}', value: 1}
          - {labels: '{alertname="LockServerQuiet", instance="a"}', value: 1}
          - {labels: '{alertname="LockLeaseLost", instance="a"}', value: 1}
          - {labels: '{alertname="LockWaitsTimeOut", instance="a"}', value: 1}
          - {labels: '{alertname="LockServerDown", instance="d"}', value: 1}
