# promtool test rules tests/shipped/monitoring/alerts_test.yml
rule_files: [../../../configs/monitoring/alerts.yml]
evaluation_interval: 5s

tests:
  - name: three nodes that are well
    interval: 5s
    input_series:
      - {series: 'up{job="minicloud", instance="node1:9001"}', values: '1x200'}
      - {series: 'up{job="minicloud", instance="node2:9001"}', values: '1x200'}
      - {series: 'up{job="minicloud", instance="node3:9001"}', values: '1x200'}
      - {series: 'raft_is_leader{job="minicloud", instance="node1:9001"}', values: '1x200'}
      - {series: 'raft_is_leader{job="minicloud", instance="node2:9001"}', values: '0x200'}
      - {series: 'raft_is_leader{job="minicloud", instance="node3:9001"}', values: '0x200'}
      - {series: 'raft_has_leader{job="minicloud", instance="node1:9001"}', values: '1x200'}
      - {series: 'raft_has_leader{job="minicloud", instance="node2:9001"}', values: '1x200'}
      - {series: 'raft_has_leader{job="minicloud", instance="node3:9001"}', values: '1x200'}
      - {series: 'raft_peer_up{job="minicloud", instance="node1:9001", peer="node2"}', values: '1x200'}
      - {series: 'raft_peer_up{job="minicloud", instance="node1:9001", peer="node3"}', values: '1x200'}
      - {series: 'raft_failure_tolerance{job="minicloud", instance="node1:9001"}', values: '1x200'}
      - {series: 'raft_commit_index{job="minicloud", instance="node1:9001"}', values: '100+50x200'}
      - {series: 'raft_peer_match_index{job="minicloud", instance="node1:9001", peer="node2"}', values: '100+50x200'}
      - {series: 'raft_leader_changes_total{job="minicloud", instance="node1:9001"}', values: '1x200'}
      - {series: 'raft_log_entries{job="minicloud", instance="node1:9001"}', values: '250000x200'}
      - {series: 'kv_keys{job="minicloud", instance="node1:9001"}', values: '1000000x200'}
    promql_expr_test:
      - {expr: 'ALERTS', eval_time: 15m, exp_samples: []}

  - name: the clock of one node is set back by an hour, and that of Prometheus is wrong all the time
    interval: 1m
    input_series:
      - {series: 'minicloud_time_seconds{job="minicloud", instance="node1:9001"}', values: '1800000000+60x15'}
      - {series: 'minicloud_time_seconds{job="minicloud", instance="node2:9001"}', values: '1800000100+60x15'}
      - {series: 'minicloud_time_seconds{job="minicloud", instance="node3:9001"}', values: '1800000000+60x5 1799996760+60x9'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="MinicloudWrongClock"}', eval_time: 5m30s, exp_samples: []}
      - expr: ALERTS{alertname="MinicloudWrongClock"}
        eval_time: 10m
        exp_samples:
          - {labels: 'ALERTS{alertname="MinicloudWrongClock", alertstate="firing", job="minicloud", severity="warning", instance="node3:9001"}', value: 1}

  - name: auth_reads is turned on, but late on one node
    interval: 1m
    input_series:
      - {series: 'auth_reads_enabled{job="minicloud", instance="node1:9001"}', values: '0x6 1x10'}
      - {series: 'auth_reads_enabled{job="minicloud", instance="node2:9001"}', values: '0x7 1x9'}
      - {series: 'auth_reads_enabled{job="minicloud", instance="node3:9001"}', values: '0x13 1x3'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="MinicloudOpenReads", alertstate="firing"}', eval_time: 6m, exp_samples: []}
      - expr: ALERTS{alertname="MinicloudOpenReads", alertstate="firing"}
        eval_time: 13m
        exp_samples:
          - {labels: 'ALERTS{alertname="MinicloudOpenReads", alertstate="firing", job="minicloud", severity="warning", instance="node3:9001"}', value: 1}
      - {expr: 'ALERTS{alertname="MinicloudOpenReads", alertstate="firing"}', eval_time: 15m, exp_samples: []}

  - name: a token is replaced, which a cut-off node does not learn
    interval: 1m
    input_series:
      - {series: 'raft_is_leader{job="minicloud", instance="node1:9001"}', values: '1x10'}
      - {series: 'raft_is_leader{job="minicloud", instance="node2:9001"}', values: '0x10'}
      - {series: 'auth_tokens_expiring{job="minicloud", instance="node1:9001"}', values: '0 1x6 0x2'}
      - {series: 'auth_tokens_expiring{job="minicloud", instance="node2:9001"}', values: '0 1x9'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="MinicloudTokenExpiring", alertstate="firing"}', eval_time: 3m, exp_samples: []}
      - expr: ALERTS{alertname="MinicloudTokenExpiring", alertstate="firing"}
        eval_time: 7m
        exp_samples:
          - {labels: 'ALERTS{alertname="MinicloudTokenExpiring", alertstate="firing", job="minicloud", severity="warning"}', value: 1}
      - {expr: 'ALERTS{alertname="MinicloudTokenExpiring", alertstate="firing"}', eval_time: 9m, exp_samples: []}

  - name: a node refuses watches for a moment
    interval: 1m
    input_series:
      - {series: 'kv_watches_refused_total{job="minicloud", instance="node1:9001"}', values: '0x2 9x7'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="MinicloudWatchesRefused", alertstate="firing"}', eval_time: 2m, exp_samples: []}
      - expr: ALERTS{alertname="MinicloudWatchesRefused", alertstate="firing"}
        eval_time: 4m
        exp_samples:
          - {labels: 'ALERTS{alertname="MinicloudWatchesRefused", alertstate="firing", job="minicloud", severity="warning", instance="node1:9001"}', value: 1}
      - {expr: 'ALERTS{alertname="MinicloudWatchesRefused", alertstate="firing"}', eval_time: 9m, exp_samples: []}

  - name: a node of three goes down, and comes back
    interval: 5s
    input_series:
      - {series: 'up{job="minicloud", instance="node1:9001"}', values: '1x60'}
      - {series: 'up{job="minicloud", instance="node2:9001"}', values: '1x60'}
      - {series: 'up{job="minicloud", instance="node3:9001"}', values: '1x5 0x12 1x20'}
      - {series: 'raft_has_leader{job="minicloud", instance="node1:9001"}', values: '1x60'}
      - {series: 'raft_is_leader{job="minicloud", instance="node1:9001"}', values: '1x60'}
      - {series: 'raft_is_leader{job="minicloud", instance="node2:9001"}', values: '0x60'}
      - {series: 'raft_peer_up{job="minicloud", instance="node1:9001", peer="node2"}', values: '1x60'}
      - {series: 'raft_peer_up{job="minicloud", instance="node1:9001", peer="node3"}', values: '1x5 0x12 1x20'}
      - {series: 'raft_failure_tolerance{job="minicloud", instance="node1:9001"}', values: '1x5 0x12 1x20'}
      - {series: 'raft_failure_tolerance{job="minicloud", instance="node2:9001"}', values: '0x60'}   # node2 does not lead, so this does not count
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 25s, exp_samples: []}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 50s
        exp_samples:
          - {labels: 'ALERTS{alertname="MinicloudNodeDown", alertstate="firing", severity="warning", job="minicloud", instance="node3:9001"}', value: 1}
          - {labels: 'ALERTS{alertname="MinicloudQuorumAtRisk", alertstate="firing", severity="critical", job="minicloud", instance="node1:9001"}', value: 1}
      - expr: ALERTS{alertstate="firing", alertname="MinicloudPeerUnreachable"}
        eval_time: 1m10s
        exp_samples:
          - {labels: 'ALERTS{alertname="MinicloudPeerUnreachable", alertstate="firing", severity="warning", job="minicloud", instance="node1:9001", peer="node3"}', value: 1}
      - {expr: 'ALERTS', eval_time: 2m, exp_samples: []}

  - name: a cluster of one
    interval: 5s
    input_series:
      - {series: 'up{job="minicloud", instance="node1:9001"}', values: '1x300'}
      - {series: 'raft_is_leader{job="minicloud", instance="node1:9001"}', values: '1x60'}
      - {series: 'raft_failure_tolerance{job="minicloud", instance="node1:9001"}', values: '0x60'}
    promql_expr_test:
      - {expr: 'ALERTS', eval_time: 2m, exp_samples: []}

  - name: the majority is lost, then everything
    interval: 5s
    input_series:
      - {series: 'up{job="minicloud", instance="node1:9001"}', values: '1x24 0x40'}
      - {series: 'raft_has_leader{job="minicloud", instance="node1:9001"}', values: '1x4 0x19 stale'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="MinicloudNoLeader", alertstate="firing"}', eval_time: 30s, exp_samples: []}
      - expr: ALERTS{alertname="MinicloudNoLeader", alertstate="firing"}
        eval_time: 45s
        exp_samples:
          - {labels: 'ALERTS{alertname="MinicloudNoLeader", alertstate="firing", severity="critical", job="minicloud"}', value: 1}
      - expr: ALERTS{alertname="MinicloudNoLeader", alertstate="firing"}
        eval_time: 4m
        exp_samples:
          - {labels: 'ALERTS{alertname="MinicloudNoLeader", alertstate="firing", severity="critical", job="minicloud"}', value: 1}

  - name: a node is cut off, and another one claims to lead, too
    interval: 5s
    input_series:
      - {series: 'up{job="minicloud", instance="node1:9001"}', values: '1x300'}
      - {series: 'raft_is_leader{job="minicloud", instance="node1:9001"}', values: '1x60'}
      - {series: 'raft_is_leader{job="minicloud", instance="node2:9001"}', values: '1x60'}
      - {series: 'raft_is_leader{job="minicloud", instance="node3:9001"}', values: '0x60'}
      - {series: 'raft_has_leader{job="minicloud", instance="node1:9001"}', values: '1x60'}
      - {series: 'raft_has_leader{job="minicloud", instance="node3:9001"}', values: '0x60'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 1m
        exp_samples:
          - {labels: 'ALERTS{alertname="MinicloudNodeWithoutLeader", alertstate="firing", severity="warning", job="minicloud", instance="node3:9001"}', value: 1}
          - {labels: 'ALERTS{alertname="MinicloudTwoLeaders", alertstate="firing", severity="critical", job="minicloud"}', value: 1}

  - name: a slow disk, a busy machine and what follows from it
    interval: 15s
    input_series:
      - {series: 'up{job="minicloud", instance="node1:9001"}', values: '1x300'}
      - {series: 'wal_fsync_duration_seconds_bucket{job="minicloud", instance="node1:9001", le="0.125"}', values: '0+10x60'}
      - {series: 'wal_fsync_duration_seconds_bucket{job="minicloud", instance="node1:9001", le="0.25"}', values: '0+100x60'}
      - {series: 'wal_fsync_duration_seconds_bucket{job="minicloud", instance="node1:9001", le="+Inf"}', values: '0+100x60'}
      - {series: 'wal_fsync_duration_seconds_bucket{job="minicloud", instance="node2:9001", le="0.064"}', values: '0+100x60'}
      - {series: 'wal_fsync_duration_seconds_bucket{job="minicloud", instance="node2:9001", le="+Inf"}', values: '0+100x60'}
      - {series: 'raft_commit_duration_seconds_bucket{job="minicloud", instance="node1:9001", le="0.25"}', values: '0+90x60'}
      - {series: 'raft_commit_duration_seconds_bucket{job="minicloud", instance="node1:9001", le="0.5"}', values: '0+100x60'}
      - {series: 'raft_commit_duration_seconds_bucket{job="minicloud", instance="node1:9001", le="+Inf"}', values: '0+100x60'}
      - {series: 'reactor_lag_seconds_bucket{job="minicloud", instance="node1:9001", le="0.1"}', values: '0+90x60'}
      - {series: 'reactor_lag_seconds_bucket{job="minicloud", instance="node1:9001", le="0.25"}', values: '0+100x60'}
      - {series: 'reactor_lag_seconds_bucket{job="minicloud", instance="node1:9001", le="+Inf"}', values: '0+100x60'}
      - {series: 'raft_leader_changes_total{job="minicloud", instance="node1:9001"}', values: '0+1x60'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing", alertname=~".*Slow"}', eval_time: 4m, exp_samples: []}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 12m
        exp_samples:
          - {labels: 'ALERTS{alertname="MinicloudFsyncSlow", alertstate="firing", severity="warning", job="minicloud", instance="node1:9001"}', value: 1}
          - {labels: 'ALERTS{alertname="MinicloudCommitSlow", alertstate="firing", severity="warning", job="minicloud", instance="node1:9001"}', value: 1}
          - {labels: 'ALERTS{alertname="MinicloudReactorLag", alertstate="firing", severity="warning", job="minicloud", instance="node1:9001"}', value: 1}
          - {labels: 'ALERTS{alertname="MinicloudFrequentElections", alertstate="firing", severity="warning", job="minicloud"}', value: 1}

  - name: no snapshots, a late replica, errors, restarts, refused connections
    interval: 15s
    input_series:
      - {series: 'up{job="minicloud", instance="node1:9001"}', values: '1x300'}
      - {series: 'raft_log_entries{job="minicloud", instance="node1:9001"}', values: '200000+1000x80'}
      - {series: 'kv_keys{job="minicloud", instance="node1:9001"}', values: '1000x80'}
      - {series: 'raft_is_leader{job="minicloud", instance="node1:9001"}', values: '1x80'}
      - {series: 'raft_commit_index{job="minicloud", instance="node1:9001"}', values: '20000+1000x80'}
      - {series: 'raft_peer_match_index{job="minicloud", instance="node1:9001", peer="node2"}', values: '20000+1000x80'}
      - {series: 'raft_peer_match_index{job="minicloud", instance="node1:9001", peer="node3"}', values: '20000x80'}
      - {series: 'http_requests_total{job="minicloud", instance="node1:9001", method="PUT", route="/kv/{key}", code="200"}', values: '0+90x80'}
      - {series: 'http_requests_total{job="minicloud", instance="node1:9001", method="PUT", route="/kv/{key}", code="503"}', values: '0+10x80'}
      - {series: 'http_requests_total{job="minicloud", instance="node2:9001", method="GET", route="/readyz", code="503"}', values: '0+10x80'}
      - {series: 'process_start_time_seconds{job="minicloud", instance="node3:9001"}', values: '1x60 2 3 4 4x20'}
      - {series: 'http_connections_refused_total{job="minicloud", instance="node1:9001"}', values: '0x50 7x30'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 16m
        exp_samples:
          - {labels: 'ALERTS{alertname="MinicloudLogGrowing", alertstate="firing", severity="warning", job="minicloud", instance="node1:9001"}', value: 1}
          - {labels: 'ALERTS{alertname="MinicloudReplicaLagging", alertstate="firing", severity="warning", job="minicloud", instance="node1:9001", peer="node3"}', value: 1}
          - {labels: 'ALERTS{alertname="MinicloudErrors", alertstate="firing", severity="warning", job="minicloud", instance="node1:9001"}', value: 1}
          - {labels: 'ALERTS{alertname="MinicloudRestarting", alertstate="firing", severity="warning", job="minicloud", instance="node3:9001"}', value: 1}
          - {labels: 'ALERTS{alertname="MinicloudConnectionsRefused", alertstate="firing", severity="warning", job="minicloud", instance="node1:9001"}', value: 1}

  - name: the store fills up, and keys are deleted
    interval: 1m
    input_series:
      - {series: 'up{job="minicloud", instance="node1:9001"}', values: '1x300'}
      - {series: 'kv_store_bytes{job="minicloud", instance="node1:9001"}', values: '790x4 800x4 500x4'}
      - {series: 'kv_store_bytes{job="minicloud", instance="node2:9001"}', values: '790x4 800x4 500x4'}
      - {series: 'kv_store_bytes{job="minicloud", instance="node3:9001"}', values: '790x4 800x4 500x4'}   # node3 knows no limit
      - {series: 'kv_max_store_bytes{job="minicloud", instance="node1:9001"}', values: '1000x14'}
      - {series: 'kv_max_store_bytes{job="minicloud", instance="node2:9001"}', values: '1000x14'}
    promql_expr_test:
      - {expr: 'ALERTS', eval_time: 4m, exp_samples: []}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 7m
        exp_samples:
          - {labels: 'ALERTS{alertname="MinicloudStoreNearlyFull", alertstate="firing", severity="warning", job="minicloud"}', value: 1}
      - {expr: 'ALERTS', eval_time: 11m, exp_samples: []}

  - name: the history is cut short once
    interval: 1m
    input_series:
      - {series: 'up{job="minicloud", instance="node1:9001"}', values: '1x300'}
      - {series: 'kv_history_cuts_total{job="minicloud", instance="node1:9001"}', values: '0x4 1x70'}
    promql_expr_test:
      - {expr: 'ALERTS', eval_time: 4m, exp_samples: []}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 7m
        exp_samples:
          - {labels: 'ALERTS{alertname="MinicloudHistoryCut", alertstate="firing", severity="warning", job="minicloud"}', value: 1}
      - {expr: 'ALERTS', eval_time: 70m, exp_samples: []}

  - name: an application leaks leases, and they are revoked
    interval: 1m
    input_series:
      - {series: 'up{job="minicloud", instance="node1:9001"}', values: '1x300'}
      - {series: 'kv_places_used_ratio{job="minicloud", instance="node1:9001", kind="leases"}', values: '0.79x4 stale _x3 0x4'}
      - {series: 'kv_places_used_ratio{job="minicloud", instance="node1:9001", kind="leases", owner="leaky"}', values: '_x5 0.8x3 stale'}
    promql_expr_test:
      - {expr: 'ALERTS', eval_time: 4m, exp_samples: []}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 7m
        exp_samples:
          - {labels: 'ALERTS{alertname="MinicloudPlacesNearlyTaken", alertstate="firing", severity="warning", job="minicloud", kind="leases", owner="leaky"}', value: 1}
      - {expr: 'ALERTS', eval_time: 11m, exp_samples: []}

  - name: with large values, the log is judged by its size
    interval: 15s
    input_series:
      - {series: 'up{job="minicloud", instance="node1:9001"}', values: '1x300'}
      # Healthy: many small writes since the last snapshot of 200 large values.
      - {series: 'raft_log_entries{job="minicloud", instance="node1:9001"}', values: '380000x80'}
      - {series: 'raft_log_bytes{job="minicloud", instance="node1:9001"}', values: '50000000x80'}
      - {series: 'kv_keys{job="minicloud", instance="node1:9001"}', values: '200x80'}
      - {series: 'kv_bytes{job="minicloud", instance="node1:9001"}', values: '200000000x80'}
      # Its snapshots fail: few entries, but large ones.
      - {series: 'raft_log_entries{job="minicloud", instance="node2:9001"}', values: '1000x80'}
      - {series: 'raft_log_bytes{job="minicloud", instance="node2:9001"}', values: '1000000000x80'}
      - {series: 'kv_keys{job="minicloud", instance="node2:9001"}', values: '200x80'}
      - {series: 'kv_bytes{job="minicloud", instance="node2:9001"}', values: '200000000x80'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 16m
        exp_samples:
          - {labels: 'ALERTS{alertname="MinicloudLogGrowing", alertstate="firing", severity="warning", job="minicloud", instance="node2:9001"}', value: 1}

  - name: a certificate expires within 30 days, and its renewal cannot be loaded at first
    interval: 1m
    input_series:
      - {series: 'up{job="minicloud", instance="node1:9001"}', values: '1x300'}
      - {series: 'tls_certificate_expires_in_seconds{job="minicloud", instance="node1:9001", setting="tls.cert"}', values: '2592090-60x9 7776000x5'}
      - {series: 'tls_certificate_expires_in_seconds{job="minicloud", instance="node1:9001", setting="tls.ca"}', values: '99000000-60x15'}
      - {series: 'tls_certificate_renew_in_seconds{job="minicloud", instance="node1:9001", setting="tls.cert"}', values: '90-60x9 5184000x5'}
      # A fresh one of seven days.
      - {series: 'tls_certificate_expires_in_seconds{job="minicloud", instance="node1:9001", setting="tls.peer_cert"}', values: '604800-60x15'}
      - {series: 'tls_certificate_renew_in_seconds{job="minicloud", instance="node1:9001", setting="tls.peer_cert"}', values: '403200-60x15'}
      - {series: 'credentials_reload_failed{job="minicloud", instance="node1:9001", setting="tls.cert"}', values: '0x1 1x7 0x5'}
    promql_expr_test:
      - {expr: 'ALERTS', eval_time: 1m, exp_samples: []}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 8m
        exp_samples:
          - {labels: 'ALERTS{alertname="MinicloudCertificateExpiring", alertstate="firing", severity="warning", job="minicloud", instance="node1:9001", setting="tls.cert"}', value: 1}
          - {labels: 'ALERTS{alertname="MinicloudReloadFailed", alertstate="firing", severity="warning", job="minicloud", instance="node1:9001", setting="tls.cert"}', value: 1}
      - {expr: 'ALERTS', eval_time: 12m, exp_samples: []}

  - name: a node cannot write its audit log for three minutes
    interval: 1m
    input_series:
      - {series: 'up{job="minicloud", instance="node1:9001"}', values: '1x9'}
      - {series: 'audit_log_failing{job="minicloud", instance="node1:9001"}', values: '0x1 1x3 0x3'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 4m
        exp_samples:
          - {labels: 'ALERTS{alertname="MinicloudAuditLogFailing", alertstate="firing", severity="warning", job="minicloud", instance="node1:9001"}', value: 1}
      - {expr: 'ALERTS', eval_time: 7m, exp_samples: []}

  - name: a node cannot get the keys of an issuer for seven minutes
    interval: 1m
    input_series:
      - {series: 'up{job="minicloud", instance="node1:9001"}', values: '1x12'}
      - {series: 'auth_issuers_failing{job="minicloud", instance="node1:9001"}', values: '0x1 1x6 0x3'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 5m, exp_samples: []}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 8m
        exp_samples:
          - {labels: 'ALERTS{alertname="MinicloudIssuerFailing", alertstate="firing", severity="warning", job="minicloud", instance="node1:9001"}', value: 1}
      - {expr: 'ALERTS', eval_time: 11m, exp_samples: []}

  - name: the job has no targets
    interval: 1m
    input_series:
      - {series: 'up{job="another", instance="web:80"}', values: '1x5'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 3m
        exp_samples:
          - {labels: 'ALERTS{alertname="MinicloudNoTargets", alertstate="firing", severity="critical", job="minicloud"}', value: 1}

  - name: troubles that nodes see themselves, a broken link, and a member that is no target
    interval: 1m
    input_series:
      - {series: 'up{job="minicloud", instance="node1:9001"}', values: '1x40'}
      - {series: 'up{job="minicloud", instance="node2:9001"}', values: '1x40'}
      - {series: 'raft_is_leader{job="minicloud", instance="node1:9001"}', values: '1x40'}
      - {series: 'raft_has_leader{job="minicloud", instance="node2:9001"}', values: '1x40'}
      - {series: 'raft_peer_up{job="minicloud", instance="node1:9001", peer="node2"}', values: '1x40'}
      - {series: 'raft_peer_up{job="minicloud", instance="node1:9001", peer="node3"}', values: '1x40'}
      - {series: 'raft_peer_linked{job="minicloud", instance="node2:9001", peer="node1"}', values: '1x40'}
      - {series: 'raft_peer_linked{job="minicloud", instance="node2:9001", peer="node3"}', values: '0x5 1x35'}
      - {series: 'minicloud_trouble{job="minicloud", instance="node1:9001", code="disk_full"}', values: '1x5 0x35'}
      - {series: 'minicloud_trouble{job="minicloud", instance="node2:9001", code="disk_full"}', values: '0x40'}
      - {series: 'minicloud_trouble{job="minicloud", instance="node2:9001", code="cannot_forward"}', values: '1x5'}
      - {series: 'raft_commit_index{job="minicloud", instance="node2:9001"}', values: '9000x40'}
      - {series: 'raft_applied_index{job="minicloud", instance="node2:9001"}', values: '1000x5 9000x35'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 3m
        exp_samples:
          - {labels: 'ALERTS{alertname="MinicloudDiskNearlyFull", alertstate="firing", severity="warning", job="minicloud", instance="node1:9001", code="disk_full"}', value: 1}
          - {labels: 'ALERTS{alertname="MinicloudNodeTrouble", alertstate="firing", severity="warning", job="minicloud", instance="node2:9001", code="cannot_forward"}', value: 1}
          - {labels: 'ALERTS{alertname="MinicloudBrokenLink", alertstate="firing", severity="warning", job="minicloud", instance="node2:9001", peer="node3"}', value: 1}
          - {labels: 'ALERTS{alertname="MinicloudApplyLagging", alertstate="firing", severity="warning", job="minicloud", instance="node2:9001"}', value: 1}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 12m
        exp_samples:
          - {labels: 'ALERTS{alertname="MinicloudTargetMissing", alertstate="firing", severity="warning", job="minicloud"}', value: 1}

  - name: an upgrade is not finished
    interval: 1m
    input_series:
      - {series: 'up{job="minicloud", instance="node1:9001"}', values: '1x2'}
      - {series: 'minicloud_build_info{job="minicloud", instance="node1:9001", version="0.5.0"}', values: '1x2'}
      - {series: 'minicloud_build_info{job="minicloud", instance="node2:9001", version="0.6.0"}', values: '1x2'}
    promql_expr_test:
      - expr: ALERTS
        eval_time: 1m
        exp_samples:
          - {labels: 'ALERTS{alertname="MinicloudMixedVersions", alertstate="pending", severity="warning", job="minicloud"}', value: 1}

  - name: hashes of another entry, version or cluster are not compared
    interval: 1m
    input_series:
      - {series: 'kv_data_hash{job="minicloud", instance="node1:9001", cluster_id="c", version="0.12.0", verification="a"}', values: '7x5'}
      - {series: 'kv_data_hash{job="minicloud", instance="node2:9001", cluster_id="c", version="0.12.0", verification="a"}', values: '7x5'}
      - {series: 'kv_data_hash{job="minicloud", instance="node3:9001", cluster_id="c", version="0.12.0", verification="b"}', values: '8x5'}
      - {series: 'kv_data_hash{job="minicloud", instance="node4:9001", cluster_id="c", version="0.13.0", verification="a"}', values: '9x5'}
      - {series: 'kv_data_hash{job="minicloud", instance="node5:9001", cluster_id="d", version="0.12.0", verification="a"}', values: '6x5'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname=~"MinicloudDifferentData"}', eval_time: 3m, exp_samples: []}

  - name: a node differs, finishes the next verification late, and is then repaired
    interval: 1m
    input_series:
      - {series: 'kv_data_hash{job="minicloud", instance="node1:9001", cluster_id="c", version="0.12.0", verification="a"}', values: '7x2 stale'}
      - {series: 'kv_data_hash{job="minicloud", instance="node2:9001", cluster_id="c", version="0.12.0", verification="a"}', values: '8x4 stale'}
      - {series: 'kv_data_hash{job="minicloud", instance="node1:9001", cluster_id="c", version="0.12.0", verification="b"}', values: '_x3 5x6 stale'}
      - {series: 'kv_data_hash{job="minicloud", instance="node2:9001", cluster_id="c", version="0.12.0", verification="b"}', values: '_x5 6x4 stale'}
      - {series: 'kv_data_hash{job="minicloud", instance="node1:9001", cluster_id="c", version="0.12.0", verification="c"}', values: '_x10 4x9'}
      - {series: 'kv_data_hash{job="minicloud", instance="node2:9001", cluster_id="c", version="0.12.0", verification="c"}', values: '_x10 4x9'}
    promql_expr_test:
      - expr: ALERTS{alertname=~"MinicloudDifferentData"}
        eval_time: 1m
        exp_samples:
          - {labels: 'ALERTS{alertname="MinicloudDifferentData", alertstate="firing", job="minicloud", severity="critical"}', value: 1}
      - expr: ALERTS{alertname=~"MinicloudDifferentData"}
        eval_time: 4m
        exp_samples:
          - {labels: 'ALERTS{alertname="MinicloudDifferentData", alertstate="firing", job="minicloud", severity="critical"}', value: 1}
      - expr: ALERTS{alertname=~"MinicloudDifferentData"}
        eval_time: 9m
        exp_samples:
          - {labels: 'ALERTS{alertname="MinicloudDifferentData", alertstate="firing", job="minicloud", severity="critical"}', value: 1}
      - {expr: 'ALERTS{alertname=~"MinicloudDifferentData"}', eval_time: 15m, exp_samples: []}

  - name: one node replaces a damaged file at once, and another cannot
    interval: 1m
    input_series:
      - {series: 'storage_damaged_files_total{job="minicloud", instance="node1:9001"}', values: '0x4 1x70'}
      - {series: 'storage_damaged_files_total{job="minicloud", instance="node2:9001"}', values: '0x4 1x70'}
      - {series: 'minicloud_trouble{job="minicloud", instance="node2:9001", code="damaged_file"}', values: '_x5 1x70'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname=~"MinicloudDamagedFile|MinicloudNodeTrouble"}', eval_time: 3m, exp_samples: []}
      - expr: ALERTS{alertname=~"MinicloudDamagedFile|MinicloudNodeTrouble"}
        eval_time: 10m
        exp_samples:
          - {labels: 'ALERTS{alertname="MinicloudDamagedFile", alertstate="firing", job="minicloud", severity="warning", instance="node1:9001"}', value: 1}
          - {labels: 'ALERTS{alertname="MinicloudDamagedFile", alertstate="firing", job="minicloud", severity="warning", instance="node2:9001"}', value: 1}
      - expr: ALERTS{alertname=~"MinicloudDamagedFile|MinicloudNodeTrouble"}
        eval_time: 70m
        exp_samples:
          - {labels: 'ALERTS{alertname="MinicloudDamagedFile", alertstate="firing", job="minicloud", severity="warning", instance="node2:9001"}', value: 1}
