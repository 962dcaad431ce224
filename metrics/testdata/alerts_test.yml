# The label "case" keeps the series of each case apart. A case is named after the alert that it must
# raise. Its series are healthy for the first two hours. A case whose name begins with "quiet"
# raises nothing.
rule_files: [../../dist/monitoring/settings.yml, ../../dist/monitoring/alerts.yml]
evaluation_interval: 1m
tests:
  - interval: 1m
    promql_expr_test:
      # No alert is even pending while all is well.
      - {eval_time: 119m, expr: 'max_over_time(ALERTS[2h])', exp_samples: []}
      # Each case raises its alert.
      - eval_time: 270m
        expr: count by (case) ({case=~"Warden.*"}) unless on (case) ALERTS{alertstate="firing"}
        exp_samples: []
      # No case raises another alert, or two.
      - eval_time: 270m
        expr: ALERTS unless label_replace(ALERTS, "alertname", "$1", "case", "([A-Za-z]+).*")
        exp_samples: []
      - {eval_time: 270m, expr: 'count by (case) (ALERTS) > 1', exp_samples: []}
    alert_rule_test:
      - {eval_time: 120m, alertname: WardenServiceDown, exp_alerts: []}
      - eval_time: 121m
        alertname: WardenServiceDown
        exp_alerts:
          - exp_labels: {case: WardenServiceDown, service: web, mode: replicated, severity: critical}
            exp_annotations: {summary: 'Service web has no ready task. Run `wardenctl service ps web`.'}
      - eval_time: 121m
        alertname: WardenDiskShort
        exp_alerts:
          - exp_labels: {case: WardenDiskShort, instance: w1, severity: warning}
            exp_annotations: {summary: 'A disk of w1 is short of space. `wardenctl status` names it.'}
          - exp_labels: {case: WardenDiskShort 2, severity: warning}
            exp_annotations: {summary: 'A disk of a node is short of space. `wardenctl status` names it.'}
    input_series:
      - series: 'warden_service_ready_tasks{service="web",mode="replicated",instance="m1",case="WardenServiceDown"}'
        values: 2x119 0x150
      - {series: 'warden_service_wanted_tasks{service="web",mode="replicated",instance="m1",case="WardenServiceDown"}', values: 2x270}
      - series: 'warden_service_ready_tasks{service="web",mode="replicated",instance="m2",case="WardenServiceDown"}'
        values: 2x119 0x150
      - {series: 'warden_service_wanted_tasks{service="web",mode="replicated",instance="m2",case="WardenServiceDown"}', values: 2x270}
      - {series: 'warden_service_ready_tasks{case="WardenServiceDegraded"}', values: 3x119 2x150}
      - {series: 'warden_service_wanted_tasks{case="WardenServiceDegraded"}', values: 3x270}
      - {series: 'warden_service_restarts_total{case="WardenServiceRestarts"}', values: 0x119 1+1x150}
      - {series: 'warden_service_memory_kills_total{case="WardenServiceOutOfMemory"}', values: 0x119 1+1x150}
      - {series: 'warden_task_memory_kills_total{task="web.1",case="WardenServiceOutOfMemory 2"}', values: 0x119 1+1x150}
      - {series: 'warden_service_update_paused{case="WardenUpdatePaused"}', values: 0x119 1x150}
      - {series: 'warden_cluster_tasks{state="running",case="WardenTasksMissing"}', values: 3x119 2x150}
      - {series: 'warden_cluster_wanted_tasks{case="WardenTasksMissing"}', values: 3x270}
      - {series: 'warden_cluster_wanted_tasks{case="WardenTasksMissing 2"}', values: 0x119 1x150}
      - {series: 'warden_cluster_unplaced_tasks{case="WardenTasksUnplaced"}', values: 0x119 1x150}
      - {series: 'warden_zone_quota_used{case="WardenQuotaNearlyUsed"}', values: 89x119 90x150}
      - {series: 'warden_zone_quota_limit{case="WardenQuotaNearlyUsed"}', values: 100x270}
      - {series: 'warden_zone_quota_used{case="quiet: a quota of 0"}', values: 0x270}
      - {series: 'warden_zone_quota_limit{case="quiet: a quota of 0"}', values: 0x270}
      - {series: 'warden_usage_missing{case="WardenUsageMissing"}', values: 0x119 1x150}
      - {series: 'warden_service_failed_rounds{service="maker",case="WardenRoundFailing"}', values: 0x119 1x150}
      - {series: 'warden_cluster_rounds_failing{case="WardenRoundFailing"}', values: 0x119 1x150}
      - {series: 'warden_cluster_rounds_failing{case="WardenRoundFailing 2"}', values: 0x119 1x150}
      - {series: 'warden_secret_due_timestamp_seconds{case="WardenRenewalLate"}', values: 0+60x119 7140x150}
      - {series: 'warden_cluster_secret_due_timestamp_seconds{case="WardenRenewalLate 2"}', values: 0+60x119 7140x150}
      - {series: 'warden_cluster_secret_renewed_timestamp_seconds{case="WardenSecretStale"}', values: -7768800x270}
      - {series: 'warden_secret_not_after_timestamp_seconds{case="WardenSecretExpires"}', values: 1216800x270}
      - {series: 'warden_secret_renewed_timestamp_seconds{case="WardenSecretExpires"}', values: -6566400x270}
      - {series: 'warden_secret_services{case="WardenSecretExpires"}', values: 1x270}
      - {series: 'warden_cluster_secret_not_after_timestamp_seconds{case="WardenSecretExpires 2"}', values: 1216800x270}
      - {series: 'up{job="warden-names",case="WardenScrapeFailing"}', values: 1x119 0x150}
      - {series: 'warden_lock_state{state="locked",instance="m1",case="WardenManagerLocked"}', values: 0x119 1x150}
      - {series: 'warden_node_state{state="evicted",case="WardenNodeNotInCluster"}', values: 0x119 1x150}
      - {series: 'warden_session_open{case="WardenNoSession"}', values: 1x119 0x150}
      - {series: 'warden_node_state{state="running",case="WardenNoSession"}', values: 1x270}
      - {series: 'warden_node_disk_free_bytes{instance="w1",case="WardenDiskShort"}', values: 101x119 99x150}
      - {series: 'warden_node_disk_size_bytes{instance="w1",case="WardenDiskShort"}', values: 1000x270}
      - {series: 'warden_cluster_nodes_short_of_disk{instance="m1",case="WardenDiskShort"}', values: 0x119 1x150}
      - {series: 'warden_cluster_nodes_short_of_disk{case="WardenDiskShort 2"}', values: 0x119 1x150}
      - {series: 'warden_node_disk_free_bytes{case="WardenDiskFillsUp"}', values: 200x119 200-1x150}
      - {series: 'warden_network_connects{case="WardenNetworkUnavailable"}', values: 1x119 0x150}
      - {series: 'warden_node_state{state="running",case="WardenNetworkUnavailable"}', values: 1x270}
      - {series: 'warden_network_connects{case="quiet without root"}', values: 0x270}
      - {series: 'warden_node_state{state="running",case="quiet without root"}', values: 1x270}
      - {series: 'warden_findings{code="daemon-without-root",level="note",case="quiet without root"}', values: 1x270}
      - {series: 'warden_network_trouble{case="WardenNetworkTrouble"}', values: 0x119 1x150}
      - {series: 'warden_leaf_not_after_timestamp_seconds{case="WardenCertificateExpires"}', values: 10000x270}
      - {series: 'warden_leaf_not_before_timestamp_seconds{case="WardenCertificateExpires"}', values: 0x270}
      - {series: 'warden_leaf_installs_total{result="invalid",case="WardenCertificateRefused"}', values: 0x119 1+1x150}
      - {series: 'warden_node_svid_not_after_timestamp_seconds{case="WardenSVIDExpires"}', values: 93600x270}
      - {series: 'warden_leader_svid_not_after_timestamp_seconds{case="WardenSVIDExpires 2"}', values: 93600x270}
      - {series: 'warden_build_info{instance="m1",version="1",case="WardenVersionsDiffer"}', values: 1x270}
      - {series: 'warden_build_info{instance="m2",version="2",case="WardenVersionsDiffer"}', values: _x120 1x150}
      - {series: 'warden_leader_alarms{case="WardenKeyCopied"}', values: 0x119 1x150}
      - {series: 'warden_manager_alarms{case="WardenKeyCopied 2"}', values: 0x119 1x150}
      - {series: 'warden_door_refusals_total{door="node",code="wrong-key",case="WardenStrangeKey"}', values: 0x119 1+1x150}
      - {series: 'warden_door_refusals_total{door="node",code="evicted",case="WardenStrangeKey 2"}', values: _x265 1x5}
      - {series: 'warden_node_manager{case="WardenStrangeKey 2"}', values: 1x270}
      - {series: 'warden_door_refusals_total{door="join",code="unknown-token",case="WardenTokensTried"}', values: 0x119 1+1x150}
      - {series: 'warden_door_refusals_total{door="node",code="limited",case="WardenNodeMisbehaves"}', values: 0x119 1+1x150}
      - {series: 'warden_door_handshakes{case="WardenPortFlooded"}', values: 900x119 1024x150}
      - {series: 'warden_leader_down_nodes_with_secrets{case="WardenSilentNodeHasSecrets"}', values: 0x119 1x150}
      - {series: 'warden_cluster_evictions_total{case="WardenNodeRemoved"}', values: 0x119 1+1x150}
      - {series: 'warden_cluster_backup_recipients{case="WardenBackupRecipientAdded"}', values: 1x265 2x5}
      - {series: 'warden_cluster_unlock_threshold{case="WardenLockWeakened"}', values: 1x119 0x150}
      - {series: 'warden_lock_state{state="old-key",case="WardenOldUnlockKey"}', values: 0x119 1x150}
      - {series: 'warden_leader_manager_lock_state{state="old-key",case="WardenOldUnlockKey 2"}', values: 0x119 1x150}
      - {series: 'warden_lock_state{state="resealing",case="WardenRotationStuck"}', values: 0x119 1x150}
      - {series: 'warden_leader_manager_dek_generation{node_id="a",case="WardenRotationStuck 2"}', values: 1x270}
      - {series: 'warden_cluster_generation{of="dek",case="WardenRotationStuck 2"}', values: 1x119 2x150}
      - {series: 'warden_lock_auto_unlock{case="WardenAutoUnlockLost"}', values: 1x119 0x150}
      - {series: 'warden_lock_program_failing{case="WardenUnlockProgramFailing"}', values: 0x119 1x150}
      - {series: 'warden_lock_program_success_timestamp_seconds{case="WardenUnlockProgramFailing 2"}', values: 0+60x119 7140x150}
      - {series: 'warden_lock_auto_unlock{case="WardenUnlockProgramFailing 2"}', values: 1x270}
      - {series: 'warden_cluster_root_not_after_timestamp_seconds{case="WardenRootExpires"}', values: 31543200x270}
      - {series: 'warden_cluster_issuing_not_after_timestamp_seconds{case="WardenIssuingCAExpires"}', values: 10375200x270}
      - {series: 'warden_cluster_distrusted_issuers{case="WardenManyDistrustedIssuers"}', values: 500x119 501x150}
      - {series: 'warden_cluster_near_expiry_leaves{case="WardenNodeCertificatesExpire"}', values: 0x119 1x150}
      - {series: 'warden_cluster_expired_leaves{case="WardenNodeCertificatesExpire"}', values: 0x270}
      - {series: 'warden_cluster_near_expiry_leaves{case="WardenNodeCertificatesExpire 2"}', values: 0x270}
      - {series: 'warden_cluster_expired_leaves{case="WardenNodeCertificatesExpire 2"}', values: 0x119 1x150}
      - {series: 'warden_cluster_outdated_leaves{case="WardenNodesMissedRotation"}', values: 0x119 1x150}
      - {series: 'warden_leaf_renewals_total{result="timeout",case="WardenCertificateRenewalFailing"}', values: 0x119 1+1x150}
      - {series: 'warden_leader_nodes{liveness="down",case="WardenNodeDown"}', values: 0x119 1x150}
      - {series: 'warden_leader_braked_nodes{case="WardenBrakeHolds"}', values: 0x119 1x150}
      - {series: 'warden_cluster_last_backup_timestamp_seconds{instance="m1",case="WardenBackupOld"}', values: 0+60x119 7140x150}
      - {series: 'warden_cluster_last_backup_timestamp_seconds{instance="lagging",case="WardenBackupOld"}', values: -86400x270}
      - {series: 'warden_manager_backup_failing{case="WardenBackupFailing"}', values: 0x119 1x150}
      - {series: 'warden_manager_ready{case="WardenManagerNotReady"}', values: 1x119 0x150}
      - {series: 'warden_manager_lease{case="WardenManagerCutOff"}', values: 1x119 0x150}
      - {series: 'warden_manager_ready{case="WardenManagerCutOff"}', values: 1x270}
      - {series: 'warden_leader_reachable_managers{case="WardenManagerUnreachable"}', values: 3x119 2x150}
      - {series: 'warden_raft_voters{case="WardenManagerUnreachable"}', values: 3x270}
      - {series: 'warden_raft_voters{case="WardenFewVoters"}', values: 3x119 4x150}
      - {series: 'warden_raft_voters{case="WardenFewVoters 2"}', values: 3x119 1x150}
      - {series: 'warden_raft_nonvoters{case="WardenManagerWithoutVote"}', values: 0x119 1x150}
      - {series: 'warden_raft_leader{instance="m1",case="WardenNoLeader"}', values: 1x119 0x150}
      - {series: 'warden_raft_leader{instance="m2",case="WardenNoLeader"}', values: 0x270}
      - {series: 'warden_raft_leader_known{case="WardenNoLeader 2"}', values: 1x119 0x150}
      - {series: 'warden_raft_leader_changes_total{case="WardenLeaderChanges"}', values: 0x119 1+1x150}
      - {series: 'warden_raft_commit_index{case="WardenApplyLags"}', values: 1500x119 1501x150}
      - {series: 'warden_raft_applied_index{case="WardenApplyLags"}', values: 1000x270}
      - {series: 'warden_raft_log_entries{case="WardenSnapshotsFailing"}', values: 30000x270}
      - {series: 'warden_raft_snapshot_timestamp_seconds{case="WardenSnapshotsFailing"}', values: 0+60x119 7140x150}
      - {series: 'warden_raft_disk_bytes{case="WardenLogsFillDisk"}', values: 40x270}
      - {series: 'warden_audit_disk_bytes{case="WardenLogsFillDisk"}', values: 40x119 70x150}
      - {series: 'warden_node_disk_free_bytes{case="WardenLogsFillDisk"}', values: 100x270}
      - {series: 'warden_audit_write_failing{case="WardenAuditFailing"}', values: 0x119 1x150}
      - {series: 'warden_audit_unwritten_records{case="WardenAuditFailing 2"}', values: 0x119 1+1x150}
      - {series: 'warden_audit_missing_records{case="WardenAuditRecordsMissing"}', values: 0x119 1x150}
      - {series: 'warden_door_operator_connections{case="WardenManyOperatorConnections"}', values: 1800x119 1801x150}
      - {series: 'warden_network_peers{instance="m1",case="WardenTunnelKeysMissing"}', values: 1x119 0x150}
      - {series: 'warden_network_connects{instance="w1",case="WardenTunnelKeysMissing"}', values: 1x270}
      - {series: 'warden_orchestrator_refused_placements_total{case="WardenPlacementsRefused"}', values: 0x119 1+1x150}
      - {series: 'warden_raft_append_seconds_bucket{le="0.1",case="WardenDiskSlow"}', values: 0+10x119 1190x150}
      - {series: 'warden_raft_append_seconds_bucket{le="1",case="WardenDiskSlow"}', values: 0+10x270}
      - {series: 'warden_raft_append_seconds_bucket{le="+Inf",case="WardenDiskSlow"}', values: 0+10x270}
      - {series: 'warden_raft_commit_seconds_bucket{le="0.5",case="WardenCommitsSlow"}', values: 0+10x119 1190x150}
      - {series: 'warden_raft_commit_seconds_bucket{le="1",case="WardenCommitsSlow"}', values: 0+10x270}
      - {series: 'warden_raft_commit_seconds_bucket{le="+Inf",case="WardenCommitsSlow"}', values: 0+10x270}
      - {series: 'warden_orchestrator_round_seconds_bucket{le="1",case="WardenOrchestratorSlow"}', values: 0+10x119 1190x150}
      - {series: 'warden_orchestrator_round_seconds_bucket{le="10",case="WardenOrchestratorSlow"}', values: 0+10x270}
      - {series: 'warden_orchestrator_round_seconds_bucket{le="+Inf",case="WardenOrchestratorSlow"}', values: 0+10x270}
      - {series: 'warden_dispatch_delay_seconds_bucket{le="5",case="WardenDispatchSlow"}', values: 0+10x119 1190x150}
      - {series: 'warden_dispatch_delay_seconds_bucket{le="10",case="WardenDispatchSlow"}', values: 0+10x270}
      - {series: 'warden_dispatch_delay_seconds_bucket{le="+Inf",case="WardenDispatchSlow"}', values: 0+10x270}
      - {series: 'warden_network_lag_seconds_bucket{le="0.4",case="WardenNetworkLags"}', values: 0+10x119 1190x150}
      - {series: 'warden_network_lag_seconds_bucket{le="1",case="WardenNetworkLags"}', values: 0+10x270}
      - {series: 'warden_network_lag_seconds_bucket{le="+Inf",case="WardenNetworkLags"}', values: 0+10x270}
      - {series: 'warden_service_ready_tasks{case="quiet: a service that is scaled to 0"}', values: 0x270}
      - {series: 'warden_service_wanted_tasks{case="quiet: a service that is scaled to 0"}', values: 0x270}
      - {series: 'warden_service_ready_tasks{mode="replicated-job",case="quiet: a job that waits"}', values: 0x270}
      - {series: 'warden_service_wanted_tasks{mode="replicated-job",case="quiet: a job that waits"}', values: 3x270}
      - {series: 'warden_cluster_wanted_tasks{job="d",case="quiet: a job that has completed"}', values: 1x270}
      - {series: 'warden_service_wanted_tasks{job="n",service="job",case="quiet: a job that has completed"}', values: 0x270}
      - {series: 'warden_service_restarts_total{case="quiet: restarts long ago"}', values: 900x270}
      - {series: 'warden_secret_not_after_timestamp_seconds{case="quiet: an unused certificate"}', values: 86400x270}
      - {series: 'warden_secret_renewed_timestamp_seconds{case="quiet: an unused certificate"}', values: -7689600x270}
      - {series: 'warden_secret_services{case="quiet: an unused certificate"}', values: 0x270}
      - series: 'warden_secret_not_after_timestamp_seconds{job="n",secret="tls",case="quiet: a fresh certificate for six days"}'
        values: 518400x270
      - series: 'warden_secret_renewed_timestamp_seconds{job="n",secret="tls",case="quiet: a fresh certificate for six days"}'
        values: 0x270
      - {series: 'warden_secret_services{job="n",secret="tls",case="quiet: a fresh certificate for six days"}', values: 1x270}
      - series: 'warden_cluster_secret_not_after_timestamp_seconds{job="d",case="quiet: a fresh certificate for six days"}'
        values: 518400x270
      - {series: 'warden_node_disk_free_bytes{case="quiet: a large disk with 5 GiB left"}', values: 5368709120x270}
      - {series: 'warden_node_disk_size_bytes{case="quiet: a large disk with 5 GiB left"}', values: 1099511627776x270}
      - {series: 'warden_door_refusals_total{door="join",code="timeout",case="quiet: clients that hang up"}', values: 0x119 1+1x150}
      - {series: 'warden_lock_auto_unlock{case="quiet: a manager that never unlocked itself"}', values: 0x270}
      # Two managers raise one alert, and an alert of another cluster does not stand in for it.
      - series: 'warden_findings{code="tasks-missing",level="problem",alert="WardenTasksMissing",instance="m1",case="WardenFinding"}'
        values: _x120 1x150
      - series: 'warden_findings{code="tasks-missing",level="problem",alert="WardenTasksMissing",instance="m2",case="WardenFinding"}'
        values: _x120 1x150
      # A finding whose own alert fires raises no second one.
      - series: 'warden_findings{code="tasks-missing",level="problem",alert="WardenTasksMissing",case="WardenServiceDown"}'
        values: _x120 1x150
      - series: 'warden_findings{code="daemon-locked",level="problem",alert="WardenManagerLocked",case="WardenManagerLocked"}'
        values: _x120 1x150
      - series: 'warden_findings{code="workers-not-ready",level="problem",alert="WardenNodeDown",case="WardenNodeDown"}'
        values: _x120 1x150
      - series: 'warden_findings{code="disk-short",level="problem",alert="WardenDiskShort",case="WardenDiskShort"}'
        values: _x120 1x150
  # Tasks stay missing in a zone that Prometheus cannot see, while a visible service is degraded for
  # moments. Its pending alert delays WardenFinding, but not for good.
  - interval: 1m
    input_series:
      - {series: 'warden_findings{code="tasks-missing",level="problem",alert="WardenTasksMissing"}', values: 1x30}
      - {series: 'warden_service_wanted_tasks{service="web"}', values: 2x30}
      - {series: 'warden_service_ready_tasks{service="web"}', values: 1x6 2 1x6 2 1x6 2 1x6}
    promql_expr_test:
      - {eval_time: 19m, expr: 'ALERTS{alertstate="firing"}', exp_samples: []}
      - eval_time: 26m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples: [{labels: '{alertname="WardenFinding"}', value: 1}]
