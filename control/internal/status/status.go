// Package status handles Status, which gathers what the other packages report about the cluster's
// health, and computes the cluster's statistics.
package status

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"warden"
	"warden/api"
	"warden/clusterhealth"
	"warden/control/internal/authority"
	"warden/control/internal/cluster"
	"warden/control/internal/core"
	"warden/control/internal/networks"
	"warden/control/internal/nodes"
	"warden/control/internal/renewal"
	"warden/control/internal/report"
	"warden/control/internal/secrets"
	"warden/control/internal/transfers"
	"warden/control/internal/volumes"
	"warden/control/internal/zones"
	"warden/store"
)

// Status answers from this replica. It asks the leader for information that only the leader holds,
// such as liveness. If no leader answers, the reply says so. An operator who is limited to zones
// gets the health of these zones, and learns whether the managers have a majority.
func Status(ctx context.Context, s *core.Call, _ *api.StatusRequest) (*api.StatusReply, error) {
	st := s.Store
	v := s.Seen()
	c := v.Cluster()
	r := &api.StatusReply{
		ClusterId: s.ClusterID, NodeId: s.NodeID, LeaderId: st.Leader(), AppliedIndex: st.AppliedIndex(), CommitIndex: st.CommitIndex(),
		Autolock: c.GetAutolock(), Services: uint32(len(v.Services())), Secrets: uint32(len(v.Secrets())),
		Networks: uint32(len(v.Networks())), AddressPools: c.GetAddressPools(),
		DataPathPort: c.GetDataPathPort(), AuditRetentionNs: int64(c.AuditRetention()), AutoUnlock: c.GetAutoUnlock(),
	}
	if v.ApplyVersion() >= warden.NetworksVersion {
		for _, sv := range v.Services() {
			switch t := sv.GetSpec().GetTask(); {
			case t.SharesHostNetwork():
				r.ServicesHostNetwork++
			case t.GetNetwork() == nil: // the task runs an image
				r.ServicesNetworkUnset++
			}
		}
	}
	r.LeaderHostname = v.Whole().Node(r.LeaderId).GetHostname()
	if v.Held() {
		r.Unwell = append([]string{report.HeldText + "; `wardenctl swarm resume --dry-run` shows what is left to do"}, cluster.Outdated(v)...)
	} else {
		r.Notes = cluster.Outdated(v)
	}
	visible, hidden := v.Nodes(), hiddenManagers(v)
	states, err := s.StatesOf(ctx, core.NodeIDs(slices.Concat(visible, hidden)))
	if err != nil {
		r.Unwell = append(r.Unwell, "no leader answers: "+err.Error())
		// Otherwise the daemon names the cause, and these guesses would mislead.
		if v.SeesAllZones() && (s.Obstacle == nil || s.Obstacle() == nil) {
			r.Notes = append(r.Notes, "a majority of the managers must run. "+clusterhealth.BringBack(r.Autolock || c == nil),
				"if all managers have new addresses, give one of them to `wardenctl swarm reconnect`",
				"if a majority of the managers is lost for good, stop this daemon and run `warden recover`, which loses the changes that this manager lacks")
		}
		r.Notes = append(r.Notes,
			fmt.Sprintf("only the leader knows which nodes are up; everything else here is this manager's copy of the state, at index %d",
				r.AppliedIndex))
	}
	r.Nodes = states[:len(visible)]
	if s.Facts != nil && v.SeesAllZones() {
		r.Facts = s.Facts()
	}
	now, out := time.Now(), report.Status{StatusReply: r}
	var silent, down []string
	for i, n := range hidden {
		if r.Managers++; states[len(visible)+i].Reachable {
			r.ManagersReachable++
		} else {
			silent = append(silent, n.Hostname)
		}
	}
	for i, n := range visible {
		state := states[i]
		if n.EffectiveRole() == api.Role_ROLE_MANAGER && !n.WasManager {
			r.Notes = append(r.Notes,
				fmt.Sprintf("%s (%s): joined as a manager, but has never connected. It does not count towards the majority. "+
					"If it will never connect, remove it for good with `wardenctl node rm`", n.Hostname, n.Id))
			continue
		}
		reportNode(out, n, state, now)
		zones.ReportGuard(out, v, n, now)
		reportDisks(out, v, n)
		nodes.ReportKept(out, v, n, state)
		switch manager := n.EffectiveRole() == api.Role_ROLE_MANAGER; {
		case manager && !state.Reachable:
			silent = append(silent, n.Hostname)
		case !manager && state.Liveness != api.Liveness_LIVENESS_READY:
			down = append(down, n.Hostname)
		}
	}
	r.Unwell, r.Notes, r.Certificates = report.AtMost(r.Unwell), report.AtMost(r.Notes), report.AtMost(r.Certificates)
	if len(silent) > 0 && err == nil {
		r.Unwell = append(r.Unwell, clusterhealth.AboutManagers(r)+"; unreachable: "+report.Some(silent)+". "+clusterhealth.BringBack(r.Autolock))
	}
	if len(down) > 0 && err == nil {
		r.Unwell = append(r.Unwell, clusterhealth.AboutWorkers(r)+"; not ready: "+report.Some(down))
	}
	r.Unwell = append(r.Unwell, cluster.Brakes(v, r.Nodes)...)
	if err == nil && v.SeesAllZones() {
		r.Notes = slices.Concat(r.Notes, cluster.Rotations(v, states), recovery(v, states))
	}
	r.Notes = append(r.Notes, oldManagers(v.Whole())...)
	reportTasks(out, v)
	if r.TasksWanted > r.TasksRunning {
		r.Unwell = append(r.Unwell, clusterhealth.AboutTasks(r))
	}
	r.Unwell = slices.Concat(r.Unwell, pausedUpdates(v), networks.UnansweredPorts(v), silentServers(v, visible, r.Nodes))
	r.Notes = slices.Concat(r.Notes, farFromWorkers(v), sharedRoots(v), cluster.TunnelNotes(c, visible), zones.CharterNotes(s, v),
		networks.WithheldPorts(v, v.Services()), networks.NodesInSubnets(v))
	r.Notes = append(r.Notes, zones.QuotaNotes(v)...)
	reportLogs(out, v, visible, r.Nodes)
	r.Unwell = append(r.Unwell, zones.EgressEscapes(v)...)
	secrets.ReportStolen(out, v, now)
	if v.SeesAllZones() {
		nodes.ReportStolen(out, v)
	}
	renewal.Describe(ctx, s, v).Report(out)
	volumes.Report(out, v)
	transfers.Report(out, v, states)
	authority.ReportIdentities(out, v, now)
	reportEngines(out, v)
	if !v.SeesAllZones() {
		return r, nil
	}
	if err == nil {
		r.Unwell = append(r.Unwell, cluster.KeyAlarms(ctx, s, v)...)
	}
	r.Unwell = append(r.Unwell, cluster.IssuerTroubles(s, c)...)
	r.Notes = append(r.Notes, cluster.WeakBindings(v, "")...)
	authority.Report(out, v, now)
	authority.ReportEarlyCA(out, v, now)
	r.Notes = slices.Concat(r.Notes, nearLimits(v, now), nodes.StaleFolders(v, now))
	authority.ReportOutsideHosts(out, c.GetWorkloadCa(), now)
	if r.Managers > 0 && r.Managers%2 == 0 {
		r.Notes = append(r.Notes, fmt.Sprintf("%d managers tolerate no more failures than %d: use an odd number", r.Managers, r.Managers-1))
	}
	r.Notes = append(r.Notes, cluster.DroppedShares(c)...)
	if !r.Autolock {
		r.Notes = append(r.Notes, clusterhealth.AboutAutolock+": a manager's disk can be read without a key")
	}
	return r, nil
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
	for _, n := range v.Managers() {
		if n.GetDescription().GetApplyVersion() < warden.ApplyVersion {
			old = append(old, n.Hostname)
		}
	}
	slices.Sort(old)
	return report.Line("an upgrade is under way: new features become available when all managers are upgraded; not upgraded yet: ", old, "")
}

// recovery names the nodes that have not connected since the cluster was recovered from the loss of
// its managers. Pure.
func recovery(v *store.View, states []*api.NodeState) []string {
	ready := map[string]bool{}
	for _, s := range states {
		ready[s.GetNodeId()] = s.GetLiveness() == api.Liveness_LIVENESS_READY || s.GetLeader()
	}
	var names []string
	for _, n := range Missing(v, func(id string) bool { return ready[id] }) {
		names = append(names, n.Hostname)
	}
	if len(names) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("the cluster was recovered or restored: "+
		"keep its old managers switched off until these nodes have reconnected or are removed: %s", strings.Join(names, ", "))}
}

// pausedUpdates names the services whose update is paused. For the first one, it gives the reason
// and says what to do.
func pausedUpdates(v *store.View) []string {
	var names []string
	var first *api.Service
	for _, s := range v.Services() {
		if s.GetUpdateStatus().GetState().Paused() {
			names, first = append(names, s.Spec.Name), cmp.Or(first, s)
		}
	}
	if first == nil {
		return nil
	}
	hint := first.PauseHint(v.Zone(first.Spec.GetTask().GetZone()).GetGuard() != nil)
	return []string{clusterhealth.AboutUpdates + report.Some(names) + " is paused: " + first.UpdateStatus.Message + "; " + hint}
}

// sharedRoots names the services with tasks whose root user is also root on their node. Pure.
func sharedRoots(v *store.View) []string {
	shares := map[string]bool{}
	for _, n := range v.Nodes() {
		if slices.ContainsFunc(n.GetDescription().GetAbilities(), (*api.Ability).GetSharesRoot) {
			shares[n.Id] = true
		}
	}
	if len(shares) == 0 {
		return nil
	}
	var names []string
	for _, s := range v.Services() {
		if t := s.GetSpec().GetTask(); t.GetContainer().GetConfinement() != api.Confinement_CONFINEMENT_ORDINARY ||
			warden.KindOf(t.GetImage()) == warden.KindHost {
			continue
		}
		if slices.ContainsFunc(v.TasksByService(s.Id), func(t *api.Task) bool { return t.Holds() && shares[t.NodeId] }) {
			names = append(names, s.Spec.Name)
		}
	}
	return report.Line("root of a container is root of its node for service ", names,
		": the Docker Engine does not remap users (userns-remap). `wardenctl service update --confinement strict` takes root away")
}

// reportNode counts one node and reports its problems. state is nil if it is unknown.
func reportNode(r report.Status, n *api.Node, state *api.NodeState, now time.Time) {
	name := clusterhealth.AboutNode(n)
	if n.EffectiveRole() == api.Role_ROLE_MANAGER {
		r.Managers++
		if state.GetReachable() {
			r.ManagersReachable++
		}
	} else {
		r.Workers++
		if state.GetLiveness() == api.Liveness_LIVENESS_READY {
			r.WorkersReady++
		}
	}
	if m := state.GetMessage(); m != "" {
		r.Unwell = append(r.Unwell, name+": "+m)
	}
	if m := n.Moving(state); m != "" {
		r.Notes = append(r.Notes, name+": "+m)
	}
	if state.GetRaft() == "nonvoter" {
		r.Notes = append(r.Notes, name+": has no vote yet, so it does not count towards a majority")
	}
	if state.GetLockState() == "old-key" {
		under := "without an unlock key: anyone who has its disk can read it"
		if id := state.GetUnlockKeyId(); id != "" {
			under = "under the old unlock key " + id + ", which it needs after a restart"
		}
		r.Notes = append(r.Notes, name+": still sealed "+under)
	}
	if failure := state.GetProtection().GetProgramFailure(); failure != "" {
		r.Unwell = append(r.Unwell, name+": may stay locked after a restart: "+failure)
	}
	for _, note := range state.GetProtection().GetNotes() {
		r.Notes = append(r.Notes, name+": "+note)
	}
	if n.GetDescription().GetSecretMounts() == "bind" {
		r.Notes = append(r.Notes,
			name+": its kernel does not support detached mounts; secrets are bind-mounted from a tmpfs that only root can read")
	}
	switch expired, near, left := expiry(n, now); {
	case expired && -left > warden.ExpiredKept && !n.RenewsAlone():
		r.Expiring(name, "certificate expired at "+warden.FormatTime(time.Unix(0, n.LeafNotAfterNs))+
			"; when the node comes back, its renewal needs `wardenctl node approve`")
	case expired:
		r.Expiring(name, "certificate expired at "+warden.FormatTime(time.Unix(0, n.LeafNotAfterNs))+"; the node renews it when it comes back")
	case near:
		r.Expiring(name, "certificate ends in "+left.Round(time.Second).String()+" and was not renewed")
	}
}

// roundStart is how long the tasks of a round may take to start before they count as missing.
// Otherwise the status would be unwell at the beginning of each round.
const roundStart = time.Minute

// reportTasks counts the running and the desired tasks, and reports why the others do not run.
func reportTasks(r report.Status, v *store.View) {
	paused := volumes.Paused(v, time.Now())
	for _, sv := range v.Services() {
		wanted, running := int(sv.Wanted()), 0
		for t := range v.BySlot(sv.Id, 0) {
			if sv.Exited(t) {
				wanted = 0
			}
			if t.DesiredState != api.TaskState_TASK_RUNNING || sv.Exited(t) {
				continue
			}
			switch state := t.GetStatus().GetState(); {
			case state == api.TaskState_TASK_RUNNING && !t.Absent():
				running++
			case state == api.TaskState_TASK_COMPLETE:
				// The task completed. If it is to run again, its replacement is counted.
				wanted--
			case paused[t.Id] != nil:
				wanted--
			default:
				reportProblem(r, t)
			}
		}
		if r := sv.GetRounds(); r.GetOpen() != 0 && time.Since(time.Unix(0, r.BegunNs)) < roundStart {
			wanted = min(wanted, running)
		}
		wanted = max(wanted, 0)
		r.TasksWanted += uint32(wanted)
		r.TasksRunning += uint32(min(running, wanted))
	}
}

func reportProblem(r report.Status, t *api.Task) {
	if len(r.Problems) >= report.ProblemsMax {
		return
	}
	why := cmp.Or(t.GetStatus().GetError(), t.GetStatus().GetMessage())
	if t.Absent() {
		why = t.Reason()
	}
	r.Problems = append(r.Problems, &api.TaskProblem{
		TaskId: t.Id, ServiceName: t.ServiceName, Slot: t.Slot, State: t.ShownState(), Reason: why,
	})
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
