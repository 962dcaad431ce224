// Package status handles Status, which gathers what the other packages report about the cluster's
// health, and computes the cluster's statistics.
package status

import (
	"context"
	"slices"
	"time"

	"warden/api"
	"warden/clusterhealth"
	"warden/control/internal/authority"
	"warden/control/internal/cluster"
	"warden/control/internal/core"
	"warden/control/internal/fenced"
	"warden/control/internal/networks"
	"warden/control/internal/nodes"
	"warden/control/internal/renewal"
	"warden/control/internal/report"
	"warden/control/internal/secrets"
	"warden/control/internal/transfers"
	"warden/control/internal/volumes"
	"warden/control/internal/zones"
	"warden/internal/clients/finding"
	"warden/store"
)

// Status answers from this replica. It asks the leader for information that only the leader holds,
// such as liveness. If no leader answers, the reply says so. An operator who is limited to zones
// gets the health of these zones, and learns whether the managers have a majority.
func Status(ctx context.Context, s *core.Call, _ *api.StatusRequest) (*api.StatusReply, error) {
	st := s.Store
	v, in := askLeader(ctx, s)
	c := v.Cluster()
	r := &api.StatusReply{
		ClusterId: s.ClusterID, NodeId: s.NodeID, LeaderId: st.Leader(), AppliedIndex: st.AppliedIndex(), CommitIndex: st.CommitIndex(),
		Autolock: c.GetAutolock(), Services: uint32(len(v.Services())), Secrets: uint32(len(v.Secrets())),
		Networks: uint32(len(v.Networks())), AddressPools: c.GetAddressPools(),
		DataPathPort: c.GetDataPathPort(), AuditRetentionNs: int64(c.AuditRetention()), AutoUnlock: c.GetAutoUnlock(),
	}
	for _, sv := range v.Services() {
		switch t := sv.GetSpec().GetTask(); {
		case t.SharesHostNetwork():
			r.ServicesHostNetwork++
		case t.GetNetwork() == nil: // the task runs an image
			r.ServicesNetworkUnset++
		}
	}
	r.LeaderHostname = v.Whole().Node(r.LeaderId).GetHostname()
	if s.Facts != nil && v.SeesAllZones() {
		r.Facts = s.Facts()
	}
	in.hasObstacle = in.leaderErr != nil && s.Obstacle != nil && s.Obstacle() != nil
	r.Nodes, in.now = in.states[:len(in.visible)], time.Now()
	in.charters, in.renewals = zones.CharterNotes(s, v), renewal.Describe(ctx, s, v).Findings()
	if v.SeesAllZones() && in.leaderErr == nil {
		in.logins = cluster.KeyAlarms(ctx, s, v)
	}
	in.logins.Join(cluster.IssuerTroubles(s, c))
	in.gapsOf = gapsIn(s, v, r.Nodes)
	out := report.Status{StatusReply: r, List: new(finding.List)}
	find(out, v, in)
	return out.Reply(v.SeesAllZones()), nil
}

// catchUpFor is how long a follower waits for the leader's latest changes.
const catchUpFor = time.Second

// askLeader returns a view, and the leader's answer about the nodes in that view. The caller may
// have just made a change, so a follower briefly waits until it has the leader's state. It asks
// again only if the leader or the set of nodes has changed meanwhile.
func askLeader(ctx context.Context, s *core.Call) (v *store.View, in inputs) {
	takeView := func() (nodeIDs []string) {
		v = s.Seen()
		in.visible = v.Nodes()
		return core.NodeIDs(slices.Concat(in.visible, hiddenManagers(v)))
	}
	ask := func(ids []string) (index uint64) {
		leader := s.Store.Leader()
		in.states, index, in.leaderErr = s.StatesAndIndex(ctx, ids)
		if next := s.Store.Leader(); in.leaderErr != nil && next != "" && next != leader {
			in.states, index, in.leaderErr = s.StatesAndIndex(ctx, ids)
		}
		return index
	}
	asked := takeView()
	latest := ask(asked)
	if v.Index() >= latest {
		return v, in
	}
	brief, cancel := context.WithTimeout(ctx, catchUpFor)
	defer cancel()
	_ = s.Store.WaitApplied(brief, latest) // A failure shows as lag.
	in.lag = latest - min(latest, s.Store.AppliedIndex())
	if ids := takeView(); !slices.Equal(ids, asked) {
		ask(ids)
	}
	return v, in
}

// inputs holds what the status needs beside the view: the answers of the leader, and what this
// manager keeps in memory.
type inputs struct {
	now                        time.Time
	visible                    []*api.Node      // the nodes of the view
	states                     []*api.NodeState // of the visible nodes, then of the hidden managers
	leaderErr                  error
	lag                        uint64 // how many of the leader's log entries the view lacks
	hasObstacle                bool   // the daemon knows why this manager has no leader
	charters, renewals, logins finding.List
	gapsOf                     gapsFunc
}

// find adds the counts and the findings to r. Causes come before what follows from them. Pure.
func find(r report.Status, v *store.View, in inputs) {
	c, visible, now := v.Cluster(), in.visible, in.now
	outdated := finding.Outdated
	if v.Held() {
		r.Add(finding.Held, report.HeldText)
		outdated = finding.OutdatedWhileHeld
	}
	r.Join(outdated.Each(cluster.Outdated(v)))
	if in.leaderErr != nil {
		r.Add(finding.NoLeader, in.leaderErr)
		if !in.hasObstacle { // Otherwise these guesses would mislead.
			r.Add(finding.MajorityNeeded, clusterhealth.BringBack(r.Autolock || c == nil))
			r.Add(finding.ManagersMoved)
			r.Add(finding.MajorityLost)
		}
		r.Add(finding.LocalCopy, r.AppliedIndex)
	}
	if in.lag > 0 {
		r.Add(finding.ManagerBehind, in.lag)
	}
	reportNodes(r, v, in.states[len(visible):], in.leaderErr == nil, now)
	r.Join(cluster.Brakes(v, r.Nodes))
	if in.leaderErr == nil {
		r.Join(cluster.Rotations(v, in.states), recovery(v, in.states))
	}
	r.Add(finding.Upgrading, oldManagers(v))
	r.Add(finding.WorkersTooOld, oldWorkers(visible))
	r.Join(networks.Faults(v, r.Nodes, now), networks.Families(v, r.Nodes), networks.MissingBridges(v))
	r.Join(fenced.Findings(v, r.Nodes, now))
	r.Join(failureLoops(v, now), blockedServices(v, in.gapsOf))
	reportTasks(r, v, now)
	r.Join(failingPulls(v))
	r.Join(pausedUpdates(v), networks.UnansweredPorts(v), silentServers(v, visible, r.Nodes), farFromWorkers(v))
	r.Add(finding.SharedRoot, sharedRoots(v))
	r.Join(cluster.TunnelNotes(c, visible), in.charters, finding.PortWithheld.Each(networks.WithheldPorts(v, v.Services())),
		networks.NodesInSubnets(v), zones.QuotaNotes(v), logTroubles(v, visible, r.Nodes), finding.EgressEscape.Each(zones.EgressEscapes(v)))
	secrets.ReportStolen(r, v, now)
	r.Join(secrets.LeftBehind(v))
	if v.SeesAllZones() {
		nodes.ReportStolen(r, v)
	}
	r.Join(in.renewals, volumes.Findings(v, r.Nodes), twoWriters(v), transfers.Findings(v, in.states))
	authority.ReportIdentities(r, v, now)
	authority.ReportServiceFiles(r, v, now)
	authority.ReportCompany(r, v, now)
	r.Join(brokenEngines(v), idleNodes(visible), droppedProtections(visible), sealFindings(visible, now))
	if !v.SeesAllZones() { // The reply would drop the other findings.
		return
	}
	r.Join(in.logins, cluster.ExpiringKeys(v.Operators(), now), finding.WeakBinding.Each(cluster.WeakBindings(v, "")),
		cluster.BindingPatterns(v), authority.Findings(v, now), nearLimits(v, now))
	r.Join(managerAccess(v.Zones(), v.Managers()))
	r.Add(finding.StaleFolders, nodes.StaleFolders(v, now))
	r.Join(authority.OutsideHosts(c.GetWorkloadCa(), now))
	if r.Managers > 0 && r.Managers%2 == 0 && !r.Has(finding.ManagerReplaced) {
		r.Add(finding.EvenManagers, r.Managers, r.Managers-1)
	}
	r.Join(cluster.DroppedShares(c))
	if !r.Autolock {
		r.Add(finding.AutolockOff)
	}
}
