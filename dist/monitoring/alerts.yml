# Prometheus's alert rules for a Warden cluster. settings.yml has the numbers that depend on your cluster.
#
# Every manager reports the cluster's figures, and one may lag behind, so the rules take the maximum
# over the instances. Some rules have two halves. The first half uses metrics that name the object.
# The second half uses the cluster's totals, for objects that Prometheus cannot see. All other
# labels stay, such as one for the cluster.
groups:
  - name: warden-status
    rules:
      # This rule fires for each problem and warning of `wardenctl status`, unless the alert that its
      # label "alert" names is pending or firing. The two alerts about a service stand in for
      # WardenTasksMissing. A pending alert may never fire, so it counts only for 20 minutes.
      - alert: WardenFinding
        expr: |
          (warden_findings{level!="note",code=~"daemon-.*"}
           or max without (job, instance, shard) (warden_findings{level!="note",code!~"daemon-.*"}))
          unless ignoring (code, level, alertname, severity, job, instance, shard, zone, service, stack, mode, secret, state, liveness,
            alertstate)
          (label_replace(label_replace(ALERTS{alertname!="WardenFinding"}, "alert", "$1", "alertname", "(.+)"),
             "alert", "WardenTasksMissing", "alertname", "WardenService(Down|Degraded)")
           unless ignoring (code, level, alertname, severity, job, instance, shard, zone, service, stack, mode, secret, state, liveness)
           label_replace(warden_findings offset 20m, "alertstate", "pending", "code", ".*"))
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '`wardenctl status` on {{ or $labels.instance "a manager" }} reports a {{ $labels.level }} with the code {{ $labels.code }}.'

  - name: warden-services
    rules:
      # A job has no ready task while it waits, so these two rules leave jobs out.
      - alert: WardenServiceDown
        expr: |
          max without (instance) (warden_service_ready_tasks{mode!~".*job"}) == 0
          and max without (instance) (warden_service_wanted_tasks) > 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: 'Service {{ $labels.service }} has no ready task. Run `wardenctl service ps {{ $labels.service }}`.'}
      - alert: WardenServiceDegraded
        expr: |
          0 < max without (instance) (warden_service_ready_tasks{mode!~".*job"})
          < max without (instance) (warden_service_wanted_tasks)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'Service {{ $labels.service }} has only {{ $value }} ready tasks. Run `wardenctl service ps {{ $labels.service }}`.'
      - alert: WardenServiceRestarts
        expr: max without (instance) (increase(warden_service_restarts_total[15m])) > 3
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'The tasks of service {{ $labels.service }} keep ending. Run `wardenctl service logs {{ $labels.service }}`.'
      - alert: WardenServiceOutOfMemory
        expr: |
          max without (instance) (increase(warden_service_memory_kills_total[15m])) > 0
          or ignoring (stack, mode, shard)
          max without (instance, shard, node, task, task_id) (increase(warden_task_memory_kills_total[15m])) > 0
        labels: {severity: warning}
        annotations: {summary: 'The kernel has killed a process of service {{ $labels.service }} for lack of memory.'}
      - alert: WardenUpdatePaused
        expr: max without (instance) (warden_service_update_paused) == 1
        for: 1m
        labels: {severity: warning}
        annotations: {summary: 'The update of service {{ $labels.service }} is paused. Run `wardenctl service ps {{ $labels.service }}`.'}
      # This rule applies only while the metrics with names are missing. It cannot tell a completed
      # job from a missing task.
      - alert: WardenTasksMissing
        expr: |
          (sum without (state) (max without (instance) (warden_cluster_tasks{state="running"}))
           or 0 * max without (instance) (warden_cluster_wanted_tasks))
          < max without (instance) (warden_cluster_wanted_tasks)
          unless ignoring (job, zone, service, stack, mode, shard) max without (instance) (warden_service_wanted_tasks)
        for: 15m
        labels: {severity: warning}
        annotations: {summary: 'Fewer tasks run than the services ask for. Run `wardenctl service ls`.'}
      - alert: WardenTasksUnplaced
        expr: max without (instance) (warden_cluster_unplaced_tasks) > 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: '{{ $value }} tasks fit no node ({{ $labels.reason }}).'}
      - alert: WardenQuotaNearlyUsed
        expr: |
          0 < max without (instance) (warden_zone_quota_used)
          >= 0.9 * max without (instance) (warden_zone_quota_limit)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ with $labels.zone }}Zone {{ . }} uses{{ else }}The secrets and configs without zones use{{ end }}
            nine tenths or more of the quota {{ $labels.quota }}. Run `wardenctl status`.
      - alert: WardenUsageMissing
        expr: max without (instance) (warden_usage_missing) == 1
        for: 10m
        labels: {severity: warning}
        annotations: {summary: 'Node {{ $labels.node }} does not report its usage. Run `wardenctl node stats`.'}

  - name: warden-secrets
    rules:
      - alert: WardenRoundFailing
        expr: |
          max without (instance) (warden_service_failed_rounds) > 0
          or ignoring (job, zone, service, stack, mode, shard)
          max without (instance) (warden_cluster_rounds_failing) > 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: 'The last round of {{ or $labels.service "a job" }} has failed. Run `wardenctl status`.'}
      - alert: WardenRenewalLate
        expr: |
          time() - max without (instance) (warden_secret_due_timestamp_seconds) > 5 * 60
          or ignoring (job, secret, shard)
          time() - max without (instance) (warden_cluster_secret_due_timestamp_seconds) > 5 * 60
        for: 1m
        labels: {severity: warning}
        annotations: {summary: 'The renewal of {{ or $labels.secret "a secret" }} is held up. Run `wardenctl status`.'}
      - alert: WardenSecretStale
        expr: |
          time() - max without (instance) (warden_cluster_secret_renewed_timestamp_seconds)
          > scalar(warden:longest_renewal_period_seconds)
        for: 1h
        labels: {severity: warning}
        annotations: {summary: 'A secret that renews itself is older than your longest period. Run `wardenctl secret ls`.'}
      # The alert fires in the last quarter of the time between a certificate's renewal and its
      # expiry, but at most 14 days before the expiry. The second half covers a secret that the
      # scraping operator does not see, and an old version that is still in use.
      - alert: WardenSecretExpires
        expr: |
          max without (instance) (
            warden_secret_not_after_timestamp_seconds - time()
            < clamp_max((warden_secret_not_after_timestamp_seconds - warden_secret_renewed_timestamp_seconds) / 4, 14 * 86400)
            and warden_secret_services > 0)
          or (max without (instance) (warden_cluster_secret_not_after_timestamp_seconds) - time() < 14 * 86400
            unless ignoring (job, secret, shard) max without (instance) (warden_secret_not_after_timestamp_seconds)
              == ignoring (job, secret, shard) group_left max without (instance) (warden_cluster_secret_not_after_timestamp_seconds))
        for: 5m
        labels: {severity: warning}
        annotations: {summary: 'The certificate in {{ or $labels.secret "a secret" }} expires within 14 days. Run `wardenctl status`.'}

  - name: warden-daemons
    rules:
      - alert: WardenScrapeFailing
        expr: up{job=~"warden-.*"} == 0
        for: 2m
        labels: {severity: critical}
        annotations: {summary: 'Prometheus cannot read the metrics at {{ $labels.instance }}, so their alerts are silent.'}
      - alert: WardenManagerLocked
        expr: warden_lock_state{state="locked"} == 1
        for: 1m
        labels: {severity: critical}
        annotations: {summary: 'Manager {{ $labels.instance }} is locked. Run `wardenctl swarm unlock` there.'}
      - alert: WardenNodeNotInCluster
        expr: warden_node_state{state=~"uninitialized|evicted"} == 1
        for: 5m
        labels: {severity: warning}
        annotations: {summary: 'Node {{ $labels.instance }} is {{ $labels.state }}.'}
      - alert: WardenNoSession
        expr: warden_session_open == 0 and ignoring (state) warden_node_state{state="running"} == 1
        for: 1m
        labels: {severity: critical}
        annotations: {summary: 'Node {{ $labels.instance }} has no session with a manager.'}
      - alert: WardenDiskShort
        expr: |
          warden_node_disk_free_bytes < clamp_max(warden_node_disk_size_bytes / 10, 4 * 2^30)
          or ignoring (instance) max without (instance) (warden_cluster_nodes_short_of_disk) > 0
        for: 1m
        labels: {severity: warning}
        annotations: {summary: 'A disk of {{ or $labels.instance "a node" }} is short of space. `wardenctl status` names it.'}
      - alert: WardenDiskFillsUp
        expr: predict_linear(warden_node_disk_free_bytes[1h], 4 * 3600) < 0
        for: 30m
        labels: {severity: warning}
        annotations: {summary: 'The disk of {{ $labels.instance }} will be full within four hours.'}
      - alert: WardenNetworkUnavailable
        expr: >-
          warden_network_connects == 0 and ignoring (state) warden_node_state{state="running"} == 1
          unless ignoring (code, level, alert) warden_findings{code="daemon-without-root"}
        for: 5m
        labels: {severity: warning}
        annotations: {summary: 'Node {{ $labels.instance }} gets no tasks that need a network. Run `wardenctl network check`.'}
      - alert: WardenNetworkTrouble
        expr: warden_network_trouble == 1
        for: 1m
        labels: {severity: warning}
        annotations: {summary: 'The network of node {{ $labels.instance }} has a problem. Run `wardenctl network check`.'}
      - alert: WardenCertificateExpires
        expr: |
          warden_leaf_not_after_timestamp_seconds - time()
          < (warden_leaf_not_after_timestamp_seconds - warden_leaf_not_before_timestamp_seconds) / 5
        for: 5m
        labels: {severity: warning}
        annotations: {summary: 'The certificate of node {{ $labels.instance }} has less than a fifth of its lifetime left.'}
      # These counters have no series before their first event, so a new series counts as growth.
      - alert: WardenCertificateRefused
        expr: |
          increase(warden_leaf_installs_total{result!="ok"}[15m]) > 0
          or (warden_leaf_installs_total{result!="ok"} unless warden_leaf_installs_total offset 15m)
            and ignoring (result) warden_node_manager offset 15m
        labels: {severity: warning}
        annotations: {summary: 'Node {{ $labels.instance }} refuses new certificates ({{ $labels.result }}).'}
      - alert: WardenSVIDExpires
        expr: |
          warden_node_svid_not_after_timestamp_seconds - time() < scalar(warden:svid_lifetime_seconds) / 3
          or ignoring (instance)
          max without (instance) (warden_leader_svid_not_after_timestamp_seconds) - time() < scalar(warden:svid_lifetime_seconds) / 3
        for: 1m
        labels: {severity: warning}
        annotations: {summary: 'An SVID on {{ or $labels.instance "a node" }} has less than a third of its lifetime left.'}
      - alert: WardenVersionsDiffer
        expr: count without (version) (count without (instance) (warden_build_info)) > 1
        for: 2h
        labels: {severity: warning}
        annotations: {summary: 'The nodes run different versions. Finish the upgrade.'}

  - name: warden-security
    rules:
      - alert: WardenKeyCopied
        expr: max without (instance) (warden_leader_alarms) > 0 or max without (instance) (warden_manager_alarms) > 0
        labels: {severity: critical}
        annotations: {summary: 'Somebody has, or had, a copy of a node''s or an operator''s key. Run `wardenctl status`.'}
      - alert: WardenStrangeKey
        expr: |
          increase(warden_door_refusals_total{code=~"wrong-key|evicted|wrong-role"}[15m]) > 0
          or (warden_door_refusals_total{code=~"wrong-key|evicted|wrong-role"} unless warden_door_refusals_total offset 15m)
            and ignoring (door, code) warden_node_manager offset 15m
        labels: {severity: warning}
        annotations:
          summary: 'A copied or removed node, or a copy of an operator''s context, tries to connect to {{ $labels.instance }}.'
      - alert: WardenTokensTried
        expr: sum without (code) (increase(warden_door_refusals_total{door="join",code!~"timeout|unavailable"}[15m])) > 10
        labels: {severity: warning}
        annotations: {summary: 'Somebody tries tokens at {{ $labels.instance }}.'}
      - alert: WardenNodeMisbehaves
        expr: |
          increase(warden_door_refusals_total{door="node",code=~"limited|denied"}[15m]) > 0
          or (warden_door_refusals_total{door="node",code=~"limited|denied"} unless warden_door_refusals_total offset 15m)
            and ignoring (door, code) warden_node_manager offset 15m
        labels: {severity: warning}
        annotations: {summary: 'A node misbehaves. The log of {{ $labels.instance }} names it.'}
      - alert: WardenPortFlooded
        expr: warden_door_handshakes > 900
        for: 1m
        labels: {severity: warning}
        annotations: {summary: 'The port of {{ $labels.instance }} is flooded. It keeps 1,024 unfinished handshakes.'}
      - alert: WardenSilentNodeHasSecrets
        expr: max without (instance) (warden_leader_down_nodes_with_secrets) > 0
        for: 15m
        labels: {severity: warning}
        annotations: {summary: 'A node that is down may still have secrets. Run `wardenctl status`.'}
      - alert: WardenNodeRemoved
        expr: max without (instance) (warden_cluster_evictions_total) > max without (instance) (warden_cluster_evictions_total offset 15m)
        labels: {severity: info}
        annotations: {summary: 'A node was removed. Check that one of your operators did that.'}
      - alert: WardenBackupRecipientAdded
        expr: |
          max without (instance) (warden_cluster_backup_recipients)
          > max without (instance) (warden_cluster_backup_recipients offset 15m)
        labels: {severity: warning}
        annotations: {summary: 'Backups have a new recipient, who can read every secret. Check that an admin meant that.'}
      - alert: WardenLockWeakened
        expr: max without (instance) (warden_cluster_unlock_threshold) < scalar(warden:unlock_threshold)
        for: 5m
        labels: {severity: warning}
        annotations: {summary: 'Autolock is off, or fewer shares make the unlock key than settings.yml says.'}
      - alert: WardenOldUnlockKey
        expr: |
          warden_lock_state{state="old-key"} == 1
          or ignoring (instance, node_id) max without (instance) (warden_leader_manager_lock_state{state="old-key"}) == 1
        for: 10m
        labels: {severity: warning}
        annotations: {summary: 'A restart of manager {{ or $labels.instance $labels.node_id }} would need the old unlock key.'}
      - alert: WardenRotationStuck
        expr: |
          warden_lock_state{state="resealing"} == 1
          or max without (instance) (warden_leader_manager_dek_generation)
            < ignoring (node_id, of) group_left max without (instance) (warden_cluster_generation{of="dek"})
        for: 1h
        labels: {severity: warning}
        annotations: {summary: 'Manager {{ or $labels.instance $labels.node_id }} has not followed the rotation of its disk key.'}
      - alert: WardenAutoUnlockLost
        expr: warden_lock_auto_unlock == 0 and max_over_time(warden_lock_auto_unlock[1d]) == 1
        for: 10m
        labels: {severity: warning}
        annotations: {summary: 'Manager {{ $labels.instance }} has stopped being able to unlock itself.'}
      - alert: WardenUnlockProgramFailing
        expr: |
          warden_lock_program_failing == 1
          or (time() - warden_lock_program_success_timestamp_seconds > 3600 and warden_lock_auto_unlock == 1)
        for: 10m
        labels: {severity: warning}
        annotations: {summary: 'The unlock program of {{ $labels.instance }} fails, or has not worked for an hour.'}
      - alert: WardenRootExpires
        expr: 0 < max without (instance) (warden_cluster_root_not_after_timestamp_seconds) < time() + 365 * 86400
        for: 5m
        labels: {severity: warning}
        annotations: {summary: 'The root CA has less than a year left. Replace it.'}
      - alert: WardenIssuingCAExpires
        expr: 0 < max without (instance) (warden_cluster_issuing_not_after_timestamp_seconds) < time() + 120 * 86400
        for: 5m
        labels: {severity: warning}
        annotations: {summary: 'The issuing CA has less than 120 days left. Replace it.'}
      - alert: WardenManyDistrustedIssuers
        expr: max without (instance) (warden_cluster_distrusted_issuers) > 500
        for: 5m
        labels: {severity: warning}
        annotations: {summary: 'The cluster distrusts {{ $value }} of at most 1,024 issuing CAs. Replace the root.'}
      - alert: WardenNodeCertificatesExpire
        expr: max without (instance) (warden_cluster_near_expiry_leaves + warden_cluster_expired_leaves) > 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: 'The certificates of {{ $value }} nodes expire soon, or have expired. Run `wardenctl status`.'}
      - alert: WardenNodesMissedRotation
        expr: max without (instance) (warden_cluster_outdated_leaves) > 0
        for: 1h
        labels: {severity: warning}
        annotations: {summary: '{{ $value }} nodes have missed a rotation ({{ $labels.of }}).'}
      - alert: WardenCertificateRenewalFailing
        expr: increase(warden_leaf_renewals_total{result!="ok"}[30m]) > 0
        for: 1h
        labels: {severity: warning}
        annotations: {summary: 'Manager {{ $labels.instance }} fails to renew the certificates of nodes ({{ $labels.result }}).'}

  - name: warden-cluster
    rules:
      - alert: WardenNodeDown
        expr: max without (instance) (warden_leader_nodes{liveness="down"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations: {summary: '{{ $value }} nodes are down. Run `wardenctl node ls`.'}
      - alert: WardenBrakeHolds
        expr: max without (instance) (warden_leader_braked_nodes) > 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: 'The brake keeps the tasks of {{ $value }} nodes from being replaced. Run `wardenctl status`.'}
      # The cluster trusts a client's report that a backup is stored. A backup with --local does not
      # count.
      - alert: WardenBackupOld
        expr: |
          time() - max without (instance) (warden_cluster_last_backup_timestamp_seconds)
          > 2 * scalar(warden:backup_interval_seconds)
        for: 1m
        labels: {severity: critical}
        annotations: {summary: 'The last backup is older than two intervals, or there is none.'}
      - alert: WardenBackupFailing
        expr: warden_manager_backup_failing == 1
        for: 5m
        labels: {severity: warning}
        annotations: {summary: 'The scheduled backups of {{ $labels.instance }} fail. Run `wardenctl status` there.'}
      - alert: WardenManagerNotReady
        expr: warden_manager_ready == 0
        for: 1m
        labels: {severity: warning}
        annotations: {summary: 'Manager {{ $labels.instance }} has not caught up since its start.'}
      - alert: WardenManagerCutOff
        expr: warden_manager_lease == 0 and warden_manager_ready == 1
        for: 1m
        labels: {severity: warning}
        annotations: {summary: 'Manager {{ $labels.instance }} is cut off from the leader.'}
      - alert: WardenManagerUnreachable
        expr: max without (instance) (warden_leader_reachable_managers < warden_raft_voters)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: 'The leader reaches only {{ $value }} managers. The others may be locked. Run `wardenctl node ls`.'
      - alert: WardenFewVoters
        expr: |
          max without (instance) (warden_raft_voters) % 2 == 0
          or max without (instance) (warden_raft_voters) < max without (instance) (max_over_time(warden_raft_voters[1d]))
        for: 15m
        labels: {severity: warning}
        annotations: {summary: 'The number of voting managers is even, or lower than in the last day.'}
      - alert: WardenManagerWithoutVote
        expr: max without (instance) (warden_raft_nonvoters) > 0
        for: 10m
        labels: {severity: warning}
        annotations: {summary: 'A new manager does not catch up, or its clock is wrong.'}
      - alert: WardenNoLeader
        expr: |
          sum without (instance) (warden_raft_leader) != 1
          or ignoring (instance) warden_raft_leader_known == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: '{{ or $labels.instance "The cluster" }} has no single leader, so no change is possible. Start or unlock the managers.'
      - alert: WardenLeaderChanges
        expr: max without (instance) (increase(warden_raft_leader_changes_total[1h])) > 5
        labels: {severity: warning}
        annotations: {summary: 'The leader changes often. Disks or the network stall.'}
      - alert: WardenApplyLags
        expr: warden_raft_commit_index - warden_raft_applied_index > 500
        for: 1m
        labels: {severity: warning}
        annotations: {summary: 'Manager {{ $labels.instance }} is {{ $value }} entries behind its log.'}
      - alert: WardenSnapshotsFailing
        expr: warden_raft_log_entries > 20000 unless time() - warden_raft_snapshot_timestamp_seconds < 3600
        for: 15m
        labels: {severity: warning}
        annotations: {summary: 'The log of {{ $labels.instance }} grows without a new snapshot.'}
      - alert: WardenLogsFillDisk
        expr: warden_raft_disk_bytes + warden_audit_disk_bytes > warden_node_disk_free_bytes
        for: 15m
        labels: {severity: warning}
        annotations: {summary: 'The raft log and the audit log of {{ $labels.instance }} are larger than the free space on its disk.'}
      - alert: WardenAuditFailing
        expr: |
          warden_audit_write_failing == 1
          or min_over_time(warden_audit_unwritten_records[1m]) > 0 and delta(warden_audit_unwritten_records[2m]) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: 'Manager {{ $labels.instance }} does not write its audit log. It takes no snapshots, and its raft log grows.'
      - alert: WardenAuditRecordsMissing
        expr: warden_audit_missing_records > 0 and delta(warden_audit_missing_records[10m]) >= 0
        for: 10m
        labels: {severity: warning}
        annotations: {summary: 'Manager {{ $labels.instance }} lacks {{ $value }} audit records, and does not catch up.'}
      - alert: WardenManyOperatorConnections
        expr: warden_door_operator_connections > 1800
        for: 5m
        labels: {severity: warning}
        annotations: {summary: 'Manager {{ $labels.instance }} refuses operators beyond 2,048 connections.'}
      - alert: WardenTunnelKeysMissing
        expr: max without (instance) (warden_network_peers) < sum without (instance) (warden_network_connects)
        for: 10m
        labels: {severity: warning}
        annotations: {summary: 'Some nodes that can connect tasks lack a tunnel key. Run `wardenctl network check`.'}
      - alert: WardenPlacementsRefused
        expr: rate(warden_orchestrator_refused_placements_total[5m]) > 0
        for: 30m
        labels: {severity: warning}
        annotations: {summary: 'Placements keep being refused. See the log of {{ $labels.instance }}.'}

  - name: warden-latency
    rules:
      - alert: WardenDiskSlow
        expr: histogram_quantile(0.99, rate(warden_raft_append_seconds_bucket[10m])) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations: {summary: 'The disk of {{ $labels.instance }} is too slow for the raft log.'}
      - alert: WardenCommitsSlow
        expr: histogram_quantile(0.99, rate(warden_raft_commit_seconds_bucket[10m])) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations: {summary: 'Changes at {{ $labels.instance }} take more than half a second.'}
      - alert: WardenOrchestratorSlow
        expr: histogram_quantile(0.99, rate(warden_orchestrator_round_seconds_bucket[10m])) > 1
        for: 10m
        labels: {severity: warning}
        annotations: {summary: 'A pass over all services and tasks takes {{ $labels.instance }} more than a second.'}
      - alert: WardenDispatchSlow
        expr: histogram_quantile(0.99, rate(warden_dispatch_delay_seconds_bucket[10m])) > 5
        for: 10m
        labels: {severity: warning}
        annotations: {summary: 'Nodes take more than 5 s to acknowledge their tasks to {{ $labels.instance }}.'}
      - alert: WardenNetworkLags
        expr: histogram_quantile(0.99, rate(warden_network_lag_seconds_bucket[10m])) > 0.4
        for: 10m
        labels: {severity: warning}
        annotations: {summary: 'Nodes learn of network changes late, so a stopping task may get new connections.'}
