package metrics

import "warden/api"

// families lists all of Warden's own metrics. docs/reference/metrics.md has a row for each.
var families = []family{
	{name: "warden_build_info", help: "Version of the daemon, always 1.", labels: []string{"version"},
		read: func(f *api.Facts, set func(float64, ...string)) { set(1, f.GetVersion()) }},

	// Metrics of the daemon, available in every state.
	{name: "warden_node_state", help: "State of the daemon: 1 for the current state, 0 for the others.", labels: []string{"state"},
		read: func(f *api.Facts, set func(float64, ...string)) { oneOf(nodeStates, f.GetNode().GetState(), set) }},
	{name: "warden_node_manager", help: "Whether this node has the key and leaf of a manager.",
		read: node(func(n *api.NodeFacts) bool { return n.Role == "manager" })},
	{name: "warden_lock_state", help: "State of this manager's own keys: 1 for the current state, 0 for the others.", labels: []string{"state"},
		read: func(f *api.Facts, set func(float64, ...string)) {
			if s := f.GetNode().GetLockState(); s != "" {
				oneOf(lockStates, s, set)
			}
		}},
	{name: "warden_lock_key_info", help: "ID of the unlock key that seals this manager's key file, always 1; no series while the file is not sealed.",
		labels: []string{"key_id"},
		read: func(f *api.Facts, set func(float64, ...string)) {
			if id := f.GetNode().GetUnlockKeyId(); id != "" {
				set(1, id)
			}
		}},
	{name: "warden_lock_dek_generation",
		help: "Generation of the DEK that seals this manager's state; 0 while it is unknown, for example while the manager is locked.",
		read: func(f *api.Facts, set func(float64, ...string)) {
			if f.GetNode().GetLockState() != "" {
				set(float64(f.GetNode().GetDekGeneration()))
			}
		}},
	{name: "warden_lock_auto_unlock", help: "Whether this node's key file has a host key, with which a manager unlocks itself.",
		read: node((*api.NodeFacts).GetAutoUnlock)},
	{name: "warden_lock_program_failing", help: "Whether the last use of this manager's unlock program failed.",
		read: node((*api.NodeFacts).GetUnlockProgramFailing)},
	{name: "warden_lock_program_success_timestamp_seconds", help: "When the unlock program last unwrapped this manager's host key.",
		read: at(func(f *api.Facts) int64 { return f.GetNode().GetUnlockProgramWorkedNs() })},
	{name: "warden_leaf_not_before_timestamp_seconds", help: "Start of the validity of this node's certificate.",
		read: at(func(f *api.Facts) int64 { return f.GetNode().GetLeafNotBeforeNs() })},
	{name: "warden_leaf_not_after_timestamp_seconds", help: "End of the validity of this node's certificate.",
		read: at(func(f *api.Facts) int64 { return f.GetNode().GetLeafNotAfterNs() })},
	{name: "warden_leaf_installs_total", help: "Certificates that this node received, by result: ok, or the error code.", labels: []string{"result"},
		read: func(f *api.Facts, set func(float64, ...string)) {
			for _, r := range f.GetNode().GetInstalls() {
				set(float64(r.Count), r.Result)
			}
		}},
	{name: "warden_session_open", help: "Whether this node has a session with a manager.", read: node((*api.NodeFacts).GetSession)},
	{name: "warden_session_start_timestamp_seconds", help: "Start of this node's session with a manager.",
		read: at(func(f *api.Facts) int64 { return f.GetNode().GetSessionSinceNs() })},
	{name: "warden_node_tasks", help: "Tasks on this node, by state.", labels: []string{"state"},
		read: func(f *api.Facts, set func(float64, ...string)) {
			for _, t := range f.GetNode().GetTasks() {
				set(float64(t.Count), t.State)
			}
		}},
	{name: "warden_node_disk_free_bytes", help: "Free space on the disk of this node's state directory.",
		read: node((*api.NodeFacts).GetDiskFreeBytes)},
	{name: "warden_node_disk_size_bytes", help: "Size of the disk of this node's state directory.",
		read: node((*api.NodeFacts).GetDiskSizeBytes)},
	{name: "warden_node_svid_not_after_timestamp_seconds", help: "Earliest expiry among the SVIDs of this node's tasks; no series if they have none.",
		read: at(func(f *api.Facts) int64 { return f.GetNode().GetIdentityExpiresNs() })},
	{name: "warden_network_connects", help: "Whether this node can connect tasks to networks.", read: node((*api.NodeFacts).GetConnects)},
	{name: "warden_network_trouble", help: "Whether something is wrong with this node's network; `wardenctl network check` says what.",
		read: node((*api.NodeFacts).GetNetworkTrouble)},

	// Metrics of a manager.
	{name: "warden_manager_ready",
		help: "Whether this manager has caught up with a leader since it started. Until then it accepts only raft connections.",
		read: manager((*api.ManagerFacts).GetReady)},
	{name: "warden_manager_lease", help: "Whether this manager has heard from the leader recently enough to send orders to nodes.",
		read: manager((*api.ManagerFacts).GetLease)},
	{name: "warden_manager_sessions", help: "Sessions of nodes with this manager.", read: manager((*api.ManagerFacts).GetSessions)},
	{name: "warden_manager_alarms",
		help: "Nodes and operators that presented a key other than the recorded one to this manager in the last 15 minutes.",
		read: manager((*api.ManagerFacts).GetAlarms)},
	{name: "warden_manager_backup_failing", help: "Whether this manager fails to write its scheduled backups.",
		read: manager((*api.ManagerFacts).GetBackupFailing)},
	{name: "warden_door_refusals_total",
		help:   "Refused connections and refused messages on connections, by door and error code. Door none: the client had not chosen a door yet.",
		labels: []string{"door", "code"},
		read: func(f *api.Facts, set func(float64, ...string)) {
			for _, r := range f.GetManager().GetRefusals() {
				set(float64(r.Count), r.Door, r.Code)
			}
		}},
	{name: "warden_door_handshakes", help: "TLS handshakes in progress.", read: manager((*api.ManagerFacts).GetHandshakes)},
	{name: "warden_door_connections", help: "Live authenticated connections of nodes.", read: manager((*api.ManagerFacts).GetConnections)},
	{name: "warden_door_operator_connections", help: "Live connections of operators.", read: manager((*api.ManagerFacts).GetOperatorConnections)},
	{name: "warden_leaf_renewals_total", help: "Renewals of nodes' certificates that this manager started, by reason and result.",
		labels: []string{"reason", "result"},
		read: func(f *api.Facts, set func(float64, ...string)) {
			for _, r := range f.GetManager().GetRenewals() {
				set(float64(r.Count), r.Reason, r.Result)
			}
		}},
	{name: "warden_dispatch_delay_seconds", help: "Time from the commit of a task's placement to its node's acknowledgement.",
		histogram: func(f *api.Facts) *api.Histogram { return f.GetManager().GetDispatch() }},
	{name: "warden_network_peers", help: "Nodes that have a tunnel key, by this manager's replica.",
		read: manager((*api.ManagerFacts).GetNetworkPeers)},
	{name: "warden_network_sets_total", help: "Updates of the network state that this manager sent and nodes applied.",
		read: manager((*api.ManagerFacts).GetNetworkSets)},
	{name: "warden_network_sent_bytes_total", help: "Size of the updates of the network state that nodes took from this manager.",
		read: manager((*api.ManagerFacts).GetNetworkBytes)},
	{name: "warden_network_lag_seconds", help: "Time from a change of the network state to its acknowledgement by a node.",
		histogram: func(f *api.Facts) *api.Histogram { return f.GetManager().GetNetworkLag() }},
	{name: "warden_orchestrator_round_seconds", help: "Duration of one pass over services and tasks, including its commits, while this manager led.",
		histogram: func(f *api.Facts) *api.Histogram { return f.GetManager().GetRounds() }},
	{name: "warden_orchestrator_placements_total", help: "Tasks that were placed on a node.", read: manager((*api.ManagerFacts).GetTasksPlaced)},
	{name: "warden_orchestrator_refused_placements_total",
		help: "Placements that were refused at their commit because the node or the task had changed meanwhile.",
		read: manager((*api.ManagerFacts).GetPlacementsRefused)},

	// Raft.
	{name: "warden_raft_term", help: "Current term.", read: raft((*api.RaftFacts).GetTerm)},
	{name: "warden_raft_leader", help: "Whether this manager leads.", read: raft((*api.RaftFacts).GetLeading)},
	{name: "warden_raft_leader_known", help: "Whether this manager knows a leader.", read: raft((*api.RaftFacts).GetLeaderKnown)},
	{name: "warden_raft_leader_changes_total", help: "Times that this manager learned of a new leader.",
		read: raft((*api.RaftFacts).GetLeaderChanges)},
	{name: "warden_raft_last_index", help: "Index of the last entry in this manager's log.", read: raft((*api.RaftFacts).GetLastIndex)},
	{name: "warden_raft_commit_index", help: "Index of the last entry that this manager knows to be committed.",
		read: raft((*api.RaftFacts).GetCommitIndex)},
	{name: "warden_raft_applied_index", help: "Index of the last entry that this manager has applied to its state.",
		read: raft((*api.RaftFacts).GetAppliedIndex)},
	{name: "warden_raft_voters", help: "Managers with a vote.", read: raft((*api.RaftFacts).GetVoters)},
	{name: "warden_raft_nonvoters", help: "Managers without a vote.", read: raft((*api.RaftFacts).GetNonvoters)},
	{name: "warden_raft_log_entries", help: "Entries in this manager's log.", read: raft((*api.RaftFacts).GetLogEntries)},
	{name: "warden_raft_disk_bytes", help: "Size of this manager's log and snapshots.", read: raft((*api.RaftFacts).GetDiskBytes)},
	{name: "warden_raft_snapshot_index", help: "Index of the last entry in the newest snapshot; 0 without a snapshot.",
		read: raft((*api.RaftFacts).GetSnapshotIndex)},
	{name: "warden_raft_snapshot_timestamp_seconds", help: "Time of the newest snapshot.",
		read: at(func(f *api.Facts) int64 { return f.GetManager().GetRaft().GetSnapshotNs() })},
	{name: "warden_raft_append_seconds", help: "Duration of a write of entries to this manager's log, including the sync to disk.",
		histogram: func(f *api.Facts) *api.Histogram { return f.GetManager().GetRaft().GetAppend() }},
	{name: "warden_raft_commit_seconds", help: "Time from a proposal on this manager to its result.",
		histogram: func(f *api.Facts) *api.Histogram { return f.GetManager().GetRaft().GetCommit() }},

	// This manager's copy of the audit log.
	{name: "warden_audit_records", help: "Number of the newest audit record that this manager has applied.",
		read: raft((*api.RaftFacts).GetAuditRecords)},
	{name: "warden_audit_disk_bytes", help: "Size of this manager's audit log.", read: raft((*api.RaftFacts).GetAuditBytes)},
	{name: "warden_audit_write_failing", help: "Whether this manager cannot write its audit log.", read: raft((*api.RaftFacts).GetAuditFailing)},
	{name: "warden_audit_unwritten_records", help: "Audit records that so far exist only in the raft log.",
		read: raft((*api.RaftFacts).GetAuditUnwritten)},
	{name: "warden_audit_missing_records", help: "Audit records within the retention that this manager lacks.",
		read: raft((*api.RaftFacts).GetAuditMissing)},

	// Metrics of the cluster, according to this manager's replica.
	{name: "warden_cluster_root_not_after_timestamp_seconds", help: "End of the validity of the root certificate.",
		read: at(func(f *api.Facts) int64 { return f.GetCluster().GetRootNotAfterNs() })},
	{name: "warden_cluster_issuing_not_after_timestamp_seconds", help: "End of the validity of the issuing CA's certificate.",
		read: at(func(f *api.Facts) int64 { return f.GetCluster().GetIssuingNotAfterNs() })},
	{name: "warden_cluster_company_not_after_timestamp_seconds",
		help: "Earliest expiry in the chain of the newest company CA; no series without such a CA.",
		read: at(func(f *api.Facts) int64 { return f.GetCluster().GetCompanyNotAfterNs() })},
	{name: "warden_cluster_last_backup_timestamp_seconds", help: "When the last backup was stored, by any manager or client; 0 if there is none.",
		read: cluster(func(c *api.ClusterFacts) int64 { return c.LastBackupNs / 1e9 })},
	{name: "warden_cluster_nodes_short_of_disk", help: "Nodes that report a disk that is short of space or inodes.",
		read: cluster((*api.ClusterFacts).GetNodesShortOfDisk)},
	{name: "warden_cluster_rounds_failing", help: "Jobs whose last round has failed.", read: cluster((*api.ClusterFacts).GetRoundsFailing)},
	{name: "warden_cluster_secret_renewed_timestamp_seconds", help: "When the oldest current value of a secret that renews itself was stored.",
		read: at(func(f *api.Facts) int64 { return f.GetCluster().GetRenewedNs() })},
	{name: "warden_cluster_secret_due_timestamp_seconds", help: "When the next renewal of a secret is due; in the past while one is late.",
		read: at(func(f *api.Facts) int64 { return f.GetCluster().GetRenewalDueNs() })},
	{name: "warden_cluster_secret_not_after_timestamp_seconds", help: "The earliest expiry of a certificate in a secret that a service uses.",
		read: at(func(f *api.Facts) int64 { return f.GetCluster().GetSecretNotAfterNs() })},
	{name: "warden_cluster_backup_recipients", help: "Keys to which backups are encrypted.", read: cluster((*api.ClusterFacts).GetBackupRecipients)},
	{name: "warden_cluster_generation",
		help:   "Generation of each thing that is rotated: issuing CA, keyset, lock (autolock and unlock key) and DEKs.",
		labels: []string{"of"},
		read: func(f *api.Facts, set func(float64, ...string)) {
			if c := f.GetCluster(); c != nil {
				set(float64(c.IssuingGeneration), "issuing")
				set(float64(c.KeysetGeneration), "keyset")
				set(float64(c.LockGeneration), "lock")
				set(float64(c.DekGeneration), "dek")
			}
		}},
	{name: "warden_cluster_outdated_leaves",
		help:   "Nodes whose newest certificate predates the last rotation of the issuing CA or, for managers, of the DEKs.",
		labels: []string{"of"},
		read: func(f *api.Facts, set func(float64, ...string)) {
			if c := f.GetCluster(); c != nil {
				set(float64(c.LeavesOldIssuer), "issuing")
				set(float64(c.LeavesOldDek), "dek")
			}
		}},
	{name: "warden_cluster_near_expiry_leaves", help: "Nodes whose certificate is past four fifths of its lifetime and was not renewed.",
		read: cluster((*api.ClusterFacts).GetLeavesNearExpiry)},
	{name: "warden_cluster_expired_leaves", help: "Nodes whose certificate has expired.", read: cluster((*api.ClusterFacts).GetLeavesExpired)},
	{name: "warden_cluster_distrusted_issuers", help: "Issuing CAs whose certificates are no longer accepted.",
		read: cluster((*api.ClusterFacts).GetDistrustedIssuers)},
	{name: "warden_cluster_autolock", help: "Whether autolock is on.", read: cluster((*api.ClusterFacts).GetAutolock)},
	{name: "warden_cluster_unlock_threshold", help: "Shares that make the unlock key: 1 for a whole key, 0 without autolock.",
		read: cluster((*api.ClusterFacts).GetUnlockThreshold)},
	{name: "warden_cluster_unlock_key_info", help: "ID of the cluster's unlock key, always 1; no series without autolock.",
		labels: []string{"key_id"},
		read: func(f *api.Facts, set func(float64, ...string)) {
			if id := f.GetCluster().GetUnlockKeyId(); id != "" {
				set(1, id)
			}
		}},
	{name: "warden_cluster_nodes", help: "Nodes, by effective role.", labels: []string{"role"},
		read: func(f *api.Facts, set func(float64, ...string)) {
			if c := f.GetCluster(); c != nil {
				set(float64(c.Managers), "manager")
				set(float64(c.Workers), "worker")
			}
		}},
	{name: "warden_cluster_evictions_total", help: "Nodes that were removed since the cluster was created.",
		read: cluster((*api.ClusterFacts).GetNodesRemoved)},
	{name: "warden_cluster_services", help: "Services.", read: cluster((*api.ClusterFacts).GetServices)},
	{name: "warden_cluster_secrets", help: "Secrets.", read: cluster((*api.ClusterFacts).GetSecrets)},
	{name: "warden_cluster_zones", help: "Zones.", read: cluster((*api.ClusterFacts).GetZones)},
	{name: "warden_cluster_wanted_tasks", help: "Replicas that all services ask for.", read: cluster((*api.ClusterFacts).GetTasksWanted)},
	{name: "warden_cluster_tasks", help: "Tasks in the replicated state, including ended tasks that are kept as history, by state.",
		labels: []string{"state"},
		read: func(f *api.Facts, set func(float64, ...string)) {
			for _, t := range f.GetCluster().GetTasks() {
				set(float64(t.Count), t.State)
			}
		}},
	{name: "warden_cluster_unplaced_tasks", help: "Tasks that fit no node, by the last filter that excluded a node.", labels: []string{"reason"},
		read: func(f *api.Facts, set func(float64, ...string)) {
			for _, r := range f.GetCluster().GetUnplaced() {
				set(float64(r.Count), r.Reason)
			}
		}},

	// Metrics that only the leader has.
	{name: "warden_leader_sessions", help: "Nodes that have a session with a manager and answered recently.",
		read: leader((*api.LeaderFacts).GetSessions)},
	{name: "warden_leader_nodes", help: "Nodes, by liveness.", labels: []string{"liveness"},
		read: func(f *api.Facts, set func(float64, ...string)) {
			if l := f.GetLeader(); l != nil {
				set(float64(l.NodesReady), "ready")
				set(float64(l.NodesDown), "down")
				set(float64(l.NodesUnknown), "unknown")
			}
		}},
	{name: "warden_leader_braked_nodes", help: "Nodes that are down, and whose tasks the brake keeps from being replaced.",
		read: leader((*api.LeaderFacts).GetNodesBraked)},
	{name: "warden_leader_down_nodes_with_secrets", help: "Nodes that are down, and have received a secret value that is still in use.",
		read: leader((*api.LeaderFacts).GetNodesDownWithSecrets)},
	{name: "warden_leader_reachable_managers", help: "Managers with a vote that report to the leader, including the leader.",
		read: leader((*api.LeaderFacts).GetManagersReachable)},
	{name: "warden_leader_alarms", help: "Nodes and operators' keys about which any manager has raised an alarm.",
		read: leader((*api.LeaderFacts).GetAlarms)},
	{name: "warden_leader_svid_not_after_timestamp_seconds",
		help: "Earliest expiry among the SVIDs that nodes have reported; no series if there is none.",
		read: at(func(f *api.Facts) int64 { return f.GetLeader().GetIdentityExpiresNs() })},
	{name: "warden_leader_manager_lock_state",
		help:   "State of each manager's own keys by its last report: 1 for the current state, 0 for the others.",
		labels: []string{"node_id", "state"},
		read: func(f *api.Facts, set func(float64, ...string)) {
			for _, m := range f.GetLeader().GetManagers() {
				if m.LockState != "" {
					oneOf(lockStates[1:], m.LockState, func(v float64, l ...string) { set(v, m.NodeId, l[0]) })
				}
			}
		}},
	{name: "warden_leader_manager_lock_key_info", help: "ID of the unlock key that seals each manager's key file, always 1.",
		labels: []string{"node_id", "key_id"},
		read: func(f *api.Facts, set func(float64, ...string)) {
			for _, m := range f.GetLeader().GetManagers() {
				if m.UnlockKeyId != "" {
					set(1, m.NodeId, m.UnlockKeyId)
				}
			}
		}},
	{name: "warden_leader_manager_dek_generation", help: "Generation of each manager's DEK by its last report.", labels: []string{"node_id"},
		read: func(f *api.Facts, set func(float64, ...string)) {
			for _, m := range f.GetLeader().GetManagers() {
				if m.LockState != "" {
					set(float64(m.DekGeneration), m.NodeId)
				}
			}
		}},
}

type reader = func(*api.Facts, func(float64, ...string))

func node[V scalar](value func(*api.NodeFacts) V) reader {
	return part((*api.Facts).GetNode, value)
}

func manager[V scalar](value func(*api.ManagerFacts) V) reader {
	return part((*api.Facts).GetManager, value)
}

func raft[V scalar](value func(*api.RaftFacts) V) reader {
	return part(func(f *api.Facts) *api.RaftFacts { return f.GetManager().GetRaft() }, value)
}

func cluster[V scalar](value func(*api.ClusterFacts) V) reader {
	return part((*api.Facts).GetCluster, value)
}

func leader[V scalar](value func(*api.LeaderFacts) V) reader {
	return part((*api.Facts).GetLeader, value)
}

// part returns a reader for one value in a part of the facts. If that part is nil, the metric has
// no series.
func part[T any, V scalar](of func(*api.Facts) *T, value func(*T) V) reader {
	return func(f *api.Facts, set func(float64, ...string)) {
		if p := of(f); p != nil {
			set(number(value(p)))
		}
	}
}

// at returns a reader for a timestamp, in seconds. If the timestamp is zero, the metric has no
// series.
func at(ns func(*api.Facts) int64) reader {
	return func(f *api.Facts, set func(float64, ...string)) {
		if t := ns(f); t != 0 {
			set(float64(t) / 1e9)
		}
	}
}

// oneOf emits one series for each word, with 1 for present and 0 for the others. If present is not
// among the words, it gets an additional series.
func oneOf(words []string, present string, set func(float64, ...string)) {
	known := false
	for _, w := range words {
		known = known || w == present
		set(number(w == present), w)
	}
	if !known {
		set(1, present)
	}
}

// scalar is the type of a field that is a metric's value.
type scalar interface {
	bool | uint64 | int64
}

// number converts a field to a metric's value. True is 1, and false is 0.
func number[V scalar](field V) float64 {
	switch v := any(field).(type) {
	case uint64:
		return float64(v)
	case int64:
		return float64(v)
	case bool:
		if v {
			return 1
		}
	}
	return 0
}
