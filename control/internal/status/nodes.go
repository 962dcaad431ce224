package status

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"warden"
	"warden/api"
	"warden/clusterhealth"
	"warden/control/internal/core"
	"warden/control/internal/nodes"
	"warden/control/internal/report"
	"warden/control/internal/zones"
	"warden/internal/clients/browse"
	"warden/internal/clients/finding"
	"warden/internal/state/reinstall"
	"warden/store"
)

// reportNodes counts the nodes, and reports their problems. r.Nodes holds the states of v.Nodes().
// If no leader has answered, isLed is false, and nobody knows which nodes are up.
func reportNodes(r report.Status, v *store.View, hidden []*api.NodeState, isLed bool, now time.Time) {
	var replaced []reinstall.Pair
	if isLed {
		replaced = reinstall.Find(v.Nodes(), browse.StatesByID(r.Nodes))
	}
	var silent, down []string
	var lastDown *api.NodeState
	countManager := func(n *api.Node, state *api.NodeState) {
		// No unlock brings back the manager of a reinstalled host.
		isGone := slices.ContainsFunc(replaced, func(p reinstall.Pair) bool { return p.Old.Id == state.NodeId && p.IsStrong() })
		if r.Managers++; state.Reachable {
			r.ManagersReachable++
		} else if !isGone {
			silent = append(silent, n.GetHostname())
		}
	}
	for _, state := range hidden {
		countManager(v.Whole().Node(state.NodeId), state)
	}
	for i, n := range v.Nodes() {
		state := r.Nodes[i]
		switch isManager := n.EffectiveRole() == api.Role_ROLE_MANAGER; {
		case isManager && !n.WasManager:
			r.Add(finding.NeverConnected, n)
			continue
		case isManager:
			countManager(n, state)
		case state.Liveness == api.Liveness_LIVENESS_READY:
			r.WorkersReady++
		default:
			down, lastDown = append(down, n.Hostname), state
		}
		r.Join(leadersFindings(n, state), nodeFindings(n, state, now))
		zones.ReportGuard(r, v, n, now)
		// The last report of a node that is down still counts, because the disk may be the reason.
		if d := n.GetDescription().WorstDisk(); d != nil {
			r.Add(finding.DiskShort, n, clusterhealth.AboutDisk(d))
		}
		nodes.ReportKept(r, v, n, state)
	}
	r.Workers = r.WorkersReady + uint32(len(down))
	var oldRecords finding.List
	for _, p := range replaced {
		oldRecords = append(oldRecords, p.Finding(r.StatusReply))
	}
	if *r.List = report.PerNode(*r.List); isLed {
		r.Add(finding.ManagersUnreachable, clusterhealth.AboutManagers(r.StatusReply), silent, clusterhealth.BringBack(r.Autolock))
		r.Join(report.PerNode(oldRecords))
		found := r.Add(finding.WorkersNotReady, clusterhealth.AboutWorkers(r.StatusReply), down)
		// If only one worker is down, the remedies can name it.
		if len(down) == 1 && lastDown.Liveness == api.Liveness_LIVENESS_DOWN {
			found.About[finding.Node] = lastDown.NodeId
		}
		r.Join(missedManagers(v, r.Nodes, replaced))
	}
}

// leadersFindings returns what the leader says about a node.
func leadersFindings(n *api.Node, state *api.NodeState) (found finding.List) {
	for _, cause := range state.Causes {
		kind := finding.KindOf(cause)
		if kind.Code != cause.Code { // The leader is newer.
			kind = finding.NodeTrouble
		}
		found.Add(kind, n, cause.Text).Advice = cause.Advice
	}
	return found
}

// nodeFindings returns what is wrong with a node's role, keys and certificate.
func nodeFindings(n *api.Node, state *api.NodeState, now time.Time) (found finding.List) {
	if m := n.Moving(state); m != "" {
		found.Add(finding.NodeMoving, n, m)
	}
	if state.GetRaft() == "nonvoter" {
		found.Add(finding.NoVote, n)
	}
	if state.GetLockState() == "old-key" {
		under := "without an unlock key: anyone who has its disk can read it"
		if id := state.GetUnlockKeyId(); id != "" {
			under = "under the old unlock key " + id + ", which it needs after a restart"
		}
		found.Add(finding.OldUnlockKey, n, under)
	}
	if failure := state.GetProtection().GetProgramFailure(); failure != "" {
		found.Add(finding.UnlockProgramFailing, n, failure)
	}
	for _, note := range state.GetProtection().GetNotes() {
		found.Add(finding.ManagerHostNote, n, note)
	}
	if n.GetDescription().GetSecretMounts() == "bind" {
		found.Add(finding.OldKernel, n)
	}
	switch expired, near, left := expiry(n, now); {
	case expired:
		next := "the node renews it when it comes back"
		if -left > warden.ExpiredKept && !n.RenewsAlone() {
			next = "when the node comes back, its renewal needs `wardenctl node approve`"
		}
		found.Add(finding.LeafExpired, n, warden.FormatTime(time.Unix(0, n.LeafNotAfterNs)), next)
	case near:
		found.Add(finding.LeafExpiring, n, left.Round(time.Second))
	}
	return found
}

// hiddenManagers returns the managers that count towards the majority and that the view hides.
func hiddenManagers(v *store.View) []*api.Node {
	return slices.DeleteFunc(v.Whole().Managers(), func(n *api.Node) bool {
		return v.Node(n.Id) != nil || n.EffectiveRole() != api.Role_ROLE_MANAGER || !n.WasManager
	})
}

// oldManagers names the managers that an upgrade has not reached yet.
func oldManagers(v *store.View) []string {
	if v.ApplyVersion() >= warden.ApplyVersion {
		return nil
	}
	var old []string
	for _, n := range v.Whole().Managers() {
		if n.GetDescription().GetApplyVersion() < warden.ApplyVersion {
			old = append(old, n.Hostname)
		}
	}
	slices.Sort(old)
	return old
}

// oldWorkers names the workers that wait for an upgrade, each with its release.
func oldWorkers(nodes []*api.Node) (old []string) {
	for _, n := range nodes {
		if n.NeedsUpgrade() && n.EffectiveRole() != api.Role_ROLE_MANAGER {
			old = append(old, n.Hostname+" (release "+core.ReleaseOf(n)+")")
		}
	}
	slices.Sort(old)
	return old
}

// recovery names the nodes that have not connected since the cluster was recovered from the loss of
// its managers. Pure.
func recovery(v *store.View, states []*api.NodeState) (found finding.List) {
	ready := map[string]bool{}
	for _, s := range states {
		ready[s.GetNodeId()] = s.GetLiveness() == api.Liveness_LIVENESS_READY || s.GetLeader()
	}
	var names []string
	for _, n := range Missing(v, func(id string) bool { return ready[id] }) {
		names = append(names, n.Hostname)
	}
	if len(names) > 0 {
		found.Add(finding.Recovered, strings.Join(names, ", "))
	}
	return found
}

// Missing returns the nodes that have not connected since the cluster was recovered, sorted by host
// name. Until they connect and get a leaf from a newer issuing CA, a former manager could still
// take them over. ready reports whether a node has a session now. Pure.
func Missing(v *store.View, ready func(id string) bool) []*api.Node {
	since := v.Cluster().GetRecoveredGeneration()
	if since == 0 {
		return nil
	}
	missing := slices.DeleteFunc(slices.Clone(v.Nodes()), func(n *api.Node) bool { return n.LeafGeneration > since || ready(n.Id) })
	slices.SortStableFunc(missing, func(a, b *api.Node) int { return cmp.Compare(a.Hostname, b.Hostname) })
	return missing
}
