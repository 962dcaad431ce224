package control

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/clusterhealth"
	"warden/internal/namelist"
	"warden/store"
)

// status answers from this replica. It asks the leader for information that only the leader holds,
// such as liveness. If no leader answers, the reply says so. An operator who is limited to zones
// gets the health of these zones, and learns whether the managers have a majority.
func (s *call) status(ctx context.Context, _ *api.StatusRequest) (*api.StatusReply, error) {
	st := s.cfg.Store
	v := s.view()
	c := v.Cluster()
	r := &api.StatusReply{
		ClusterId: s.cfg.ClusterID, NodeId: s.cfg.NodeID, LeaderId: st.Leader(), AppliedIndex: st.AppliedIndex(), CommitIndex: st.CommitIndex(),
		Autolock: c.GetAutolock(), Services: uint32(len(v.Services())), Secrets: uint32(len(v.Secrets())), Networks: uint32(len(v.Networks())), AddressPools: c.GetAddressPools(),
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
	if n := v.Whole().Node(r.LeaderId); n != nil {
		r.LeaderHostname = n.Hostname
	}
	if v.Held() {
		r.Unwell = append([]string{heldText + "; `wardenctl swarm resume --dry-run` shows what is left to do"}, outdated(v)...)
	} else {
		r.Notes = outdated(v)
	}
	nodes, hidden := v.Nodes(), hiddenManagers(v)
	states, err := s.statesOf(ctx, slices.Concat(nodes, hidden))
	if err != nil {
		r.Unwell = append(r.Unwell, "no leader answers: "+err.Error())
		// Otherwise the daemon names the cause, and these guesses would mislead.
		if v.SeesAllZones() && (s.cfg.Obstacle == nil || s.cfg.Obstacle() == nil) {
			r.Notes = append(r.Notes, "if all managers have new addresses, give one of them to `wardenctl swarm reconnect`",
				"if a majority of the managers is lost for good, stop this daemon and run `warden recover`")
		}
		r.Notes = append(r.Notes, fmt.Sprintf("only the leader knows which nodes are up; everything else here is this manager's copy of the state, at index %d", r.AppliedIndex))
	}
	r.Nodes = states[:len(nodes)]
	if s.cfg.Facts != nil && v.SeesAllZones() {
		r.Facts = s.cfg.Facts()
	}
	now := time.Now()
	var silent, down []string
	for i, n := range hidden {
		if r.Managers++; states[len(nodes)+i].Reachable {
			r.ManagersReachable++
		} else {
			silent = append(silent, n.Hostname)
		}
	}
	for i, n := range nodes {
		state := states[i]
		if n.EffectiveRole() == api.Role_ROLE_MANAGER && !n.WasManager {
			r.Notes = append(r.Notes, fmt.Sprintf("%s (%s): joined as a manager, but has never connected. It does not count towards the majority. If it will never connect, remove it with `wardenctl node rm`", n.Hostname, n.Id))
			continue
		}
		report{r}.node(n, state, now)
		report{r}.guard(v, n, now)
		report{r}.disks(v, n)
		report{r}.kept(v, n, state)
		switch manager := n.EffectiveRole() == api.Role_ROLE_MANAGER; {
		case manager && !state.Reachable:
			silent = append(silent, n.Hostname)
		case !manager && state.Liveness != api.Liveness_LIVENESS_READY:
			down = append(down, n.Hostname)
		}
	}
	r.Unwell, r.Notes, r.Certificates = atMost(r.Unwell), atMost(r.Notes), atMost(r.Certificates)
	if len(silent) > 0 && err == nil {
		r.Unwell = append(r.Unwell, clusterhealth.AboutManagers(r)+"; unreachable: "+some(silent))
	}
	if len(down) > 0 && err == nil {
		r.Unwell = append(r.Unwell, clusterhealth.AboutWorkers(r)+"; not ready: "+some(down))
	}
	r.Unwell = append(r.Unwell, brakes(v, r.Nodes)...)
	if err == nil && v.SeesAllZones() {
		r.Notes = append(r.Notes, rotations(v, states)...)
		r.Notes = append(r.Notes, recovery(v, states)...)
	}
	r.Notes = append(r.Notes, oldManagers(v.Whole())...)
	report{r}.tasks(v)
	if r.TasksWanted > r.TasksRunning {
		r.Unwell = append(r.Unwell, clusterhealth.AboutTasks(r))
	}
	r.Unwell = append(r.Unwell, pausedUpdates(v)...)
	r.Unwell = append(r.Unwell, unansweredPorts(v)...)
	r.Notes = append(r.Notes, sharedRoots(v)...)
	r.Notes = append(r.Notes, tunnelNotes(c, v.Nodes())...)
	r.Notes = append(r.Notes, s.charterNotes(v)...)
	r.Notes = append(r.Notes, slices.Concat(withheldPorts(v, v.Services()), nodesInSubnets(v))...)
	report{r}.stolen(v)
	report{r}.volumes(v)
	report{r}.identities(v, now)
	report{r}.engines(v)
	if !v.SeesAllZones() {
		return r, nil
	}
	if err == nil {
		r.Unwell = append(r.Unwell, s.keyAlarms(ctx, v)...)
	}
	report{r}.authority(v, now)
	report{r}.earlyCA(v, now)
	r.Notes = append(r.Notes, nearLimits(v, now)...)
	r.Notes = append(r.Notes, staleFolders(v, now)...)
	report{r}.outsideHosts(c.GetWorkloadCa(), now)
	if r.Managers > 0 && r.Managers%2 == 0 {
		r.Notes = append(r.Notes, fmt.Sprintf("%d managers tolerate no more failures than %d: use an odd number", r.Managers, r.Managers-1))
	}
	r.Notes = append(r.Notes, droppedShares(c)...)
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
	var old []string
	for _, n := range v.Managers() {
		if max(1, n.GetDescription().GetApplyVersion()) < warden.ApplyVersion {
			old = append(old, n.Hostname)
		}
	}
	if len(old) == 0 || v.ApplyVersion() >= warden.ApplyVersion {
		return nil
	}
	slices.Sort(old)
	return []string{fmt.Sprintf("an upgrade is under way: new features become available when all managers are upgraded; not upgraded yet: %s", some(old))}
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
	return []string{fmt.Sprintf("the cluster was recovered or restored: keep its old managers switched off until these nodes have reconnected or are removed: %s", strings.Join(names, ", "))}
}

// pausedUpdates names the services whose update is paused, and gives the reason for the first one.
func pausedUpdates(v *store.View) []string {
	var names []string
	var why string
	for _, s := range v.Services() {
		if st := s.GetUpdateStatus(); st.GetState().Paused() {
			names, why = append(names, s.Spec.Name), cmp.Or(why, st.GetMessage())
		}
	}
	if len(names) == 0 {
		return nil
	}
	return []string{clusterhealth.AboutUpdates + some(names) + " is paused: " + why}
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
		if t := s.GetSpec().GetTask(); t.GetContainer().GetConfinement() != api.Confinement_CONFINEMENT_ORDINARY || warden.KindOf(t.GetImage()) == warden.KindHost {
			continue
		}
		if slices.ContainsFunc(v.TasksByService(s.Id), func(t *api.Task) bool { return t.Holds() && shares[t.NodeId] }) {
			names = append(names, s.Spec.Name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("root of a container is root of its node for service %s: the Docker Engine does not remap users (userns-remap). `wardenctl service update --confinement strict` takes root away", some(names))}
}

// some joins the first few names and counts the rest.
func some(names []string) string { return namelist.Some(names, 5) }

// atMost truncates the per-node lines, so that they stay readable and fit into one message.
func atMost(lines []string) []string {
	const shown = 100
	if len(lines) <= shown {
		return lines
	}
	return append(lines[:shown:shown], fmt.Sprintf("and %d more such lines: see `wardenctl node ls`", len(lines)-shown))
}

// nodeStates asks the leader for the states of the nodes. If no leader answers, it returns this
// manager's own view together with the error.
func (s *call) nodeStates(ctx context.Context, v *store.View) ([]*api.NodeState, error) {
	return s.statesOf(ctx, v.Nodes())
}

func nodeIDs(nodes []*api.Node) []string {
	ids := make([]string, len(nodes))
	for i, n := range nodes {
		ids[i] = n.Id
	}
	return ids
}

// statesOf is like nodeStates, for some of the nodes.
func (s *call) statesOf(ctx context.Context, nodes []*api.Node) ([]*api.NodeState, error) {
	ids := nodeIDs(nodes)
	local := s.cfg.Cluster.NodeStates(ids)
	if s.cfg.Store.IsLeader() {
		_, err := s.fresh(ctx)
		return local, err
	}
	// After a start, the replica is empty until a leader is elected, so there are no IDs to ask
	// for.
	if len(ids) == 0 && s.cfg.Store.Leader() == "" {
		return local, warden.Errorf(warden.CodeNoLeader, "asking the leader", "the managers have no leader")
	}
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	// Try only once, because a status request should return quickly.
	known, err := statesAt(ctx, ids, func(ctx context.Context, r *api.ListRequest) (*api.ListReply, error) {
		raw, err := proto.Marshal(r)
		if err != nil {
			return nil, err
		}
		f, err := s.cfg.Forward(ctx, &api.ForwardRequest{Method: api.Control_List_FullMethodName, Request: raw, Caller: s.actor, RequestId: warden.NewID()})
		if err != nil {
			return nil, err
		}
		reply := new(api.ListReply)
		return reply, proto.Unmarshal(f.Reply, reply)
	})
	if err != nil {
		return local, err
	}
	for i, id := range ids {
		if n := known[id]; n != nil {
			local[i] = n
		}
	}
	return local, nil
}

// report gathers a StatusReply.
type report struct{ *api.StatusReply }

// node counts one node and reports its problems. state is nil if it is unknown.
func (r report) node(n *api.Node, state *api.NodeState, now time.Time) {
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
		r.Notes = append(r.Notes, name+": its kernel does not support detached mounts; secrets are bind-mounted from a tmpfs that only root can read")
	}
	switch expired, near, left := expiry(n, now); {
	case expired && -left > warden.ExpiredKept && !n.RenewsAlone():
		r.expiring(name, "certificate expired at "+warden.FormatTime(time.Unix(0, n.LeafNotAfterNs))+"; when the node comes back, its renewal needs `wardenctl node approve`")
	case expired:
		r.expiring(name, "certificate expired at "+warden.FormatTime(time.Unix(0, n.LeafNotAfterNs))+"; the node renews it when it comes back")
	case near:
		r.expiring(name, "certificate ends in "+left.Round(time.Second).String()+" and was not renewed")
	}
}

func (r report) expiring(name, what string) {
	r.Certificates = append(r.Certificates, name+": "+what)
	r.Unwell = append(r.Unwell, name+": "+what)
}

// tasks counts the running and the desired tasks, and reports why the others do not run.
func (r report) tasks(v *store.View) {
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
			default:
				r.problem(t)
			}
		}
		wanted = max(wanted, 0)
		r.TasksWanted += uint32(wanted)
		r.TasksRunning += uint32(min(running, wanted))
	}
}

func (r report) problem(t *api.Task) {
	if len(r.Problems) >= problemsMax {
		return
	}
	why := t.GetStatus().GetError()
	if t.Absent() {
		why = t.Reason()
	} else if why == "" {
		why = t.GetStatus().GetMessage()
	}
	r.Problems = append(r.Problems, &api.TaskProblem{
		TaskId: t.Id, ServiceName: t.ServiceName, Slot: t.Slot, State: t.ShownState(), Reason: why,
	})
}

// problemsMax keeps status to one screen.
const problemsMax = 20
