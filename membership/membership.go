package membership

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"time"

	"warden"
	"warden/api"
	"warden/internal/chans"
	"warden/liveness"
	"warden/store"
)

// Reports gives access to the managers' reports, which the leader keeps in memory.
type Reports interface {
	Reported(id string) (liveness.Report, bool) // returns a manager's last report
	Forget(id string)                           // drops a manager's last report
	Describe(*api.NodeState)                    // adds the leader's knowledge of a node
}

// Config holds the dependencies of Members. All fields except Complete are required.
type Config struct {
	NodeID  string
	Store   *store.Store
	Reports Reports
	Near    func(id string) bool // reports whether a manager's clock agrees with this manager's
	// Removed is called after a node is removed from raft, to close the connections to that node.
	Removed func()
	// Complete adds to the cluster's record what its raised apply version requires. It may be nil.
	Complete func(*api.Cluster) error
	Logger   *slog.Logger
}

// Members manages the membership of the managers in raft. Safe for concurrent use.
type Members struct {
	cfg   Config
	due   chan struct{} // signals Run to check at once
	votes votes
}

// New returns the Members for the raft cluster of cfg.Store.
func New(cfg Config) *Members {
	return &Members{cfg: cfg, due: make(chan struct{}, 1), votes: votes{withheld: map[string]context.Context{}}}
}

// Ask makes Run check the membership soon. It does not block.
func (m *Members) Ask() { chans.Notify(m.due) }

// Run keeps raft's configuration in line with the records until ctx ends. A new manager becomes a
// non-voter, and then a voter once it has caught up. A demoted manager is removed from raft, and
// then its role is changed. Call Run only on the leader.
func (m *Members) Run(ctx context.Context) {
	tick := time.NewTicker(2 * warden.ReportPeriod)
	defer tick.Stop()
	for {
		if err := m.follow(ctx); err != nil && ctx.Err() == nil && warden.CodeOf(err) != warden.CodeNotLeader {
			m.cfg.Logger.Warn("failed to update the members of raft", "error", err)
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		case <-m.due:
		}
	}
}

// follow makes all changes of membership that are currently possible.
func (m *Members) follow(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	members, v, err := m.removeFormer(ctx)
	if err != nil {
		return err
	}
	// The raise must not reach a former manager, which may be old. It must come before the end of a
	// demotion, which a paused cluster refuses.
	raiseErr := m.raiseRules(ctx, v)
	in := map[string]store.Member{}
	for _, member := range members {
		in[member.ID] = member
	}
	for _, n := range v.Managers() {
		member, is := in[n.Id]
		switch {
		// The manager has joined, but has not had a session yet. Until then it can withdraw its
		// join.
		case !is && !n.WasManager:
		case n.EffectiveRole() == api.Role_ROLE_MANAGER && !is:
			m.cfg.Reports.Forget(n.Id) // A report from before an earlier demotion proves nothing.
			if err := m.cfg.Store.AddNonvoter(ctx, n.Id); err != nil {
				return warden.Wrap("adding "+n.Id+" to raft", err)
			}
			m.cfg.Logger.Info("added a manager to raft", "node_id", n.Id, "voter", false)
		case n.EffectiveRole() == api.Role_ROLE_MANAGER && !member.Voter:
			// A voter that cannot answer or has a wrong clock would count against the quorum. So
			// the manager's clock must agree, and a recent report must show that it has caught up.
			if !m.cfg.Near(n.Id) {
				continue
			}
			if r, ok := m.cfg.Reports.Reported(n.Id); ok && time.Since(r.At) < warden.LeasePush && r.Applied+promotionLag >= m.cfg.Store.CommitIndex() {
				if err := m.giveVote(ctx, n.Id); err != nil {
					return err
				}
			}
		case !is && n.Role == api.Role_ROLE_MANAGER && n.DesiredRole == api.Role_ROLE_WORKER:
			next := api.Clone(n)
			next.Role, next.Address = api.Role_ROLE_WORKER, ""
			if _, err := m.cfg.Store.Propose(ctx, m.command("finish demotion", store.Put(next, n.Meta.Version))); err != nil {
				return warden.Wrap("demoting "+n.Id, err)
			}
			m.cfg.Logger.Info("demoted a manager", "node_id", n.Id)
		}
	}
	return raiseErr
}

// removeFormer takes demoted and evicted nodes out of raft. It returns the remaining members, and
// the view by which it judged them. If this manager is such a node, it hands leadership over and
// returns CodeNotLeader.
func (m *Members) removeFormer(ctx context.Context) (remaining []store.Member, v *store.View, err error) {
	members, err := m.cfg.Store.Configuration()
	if err != nil {
		return nil, nil, err
	}
	// Read the view after raft's configuration. Otherwise a node that has just been removed would
	// look like a manager that has to be added.
	v = m.cfg.Store.View()
	for _, member := range members {
		switch n := v.Node(member.ID); {
		// During the bootstrap, a member has neither a record nor a tombstone.
		case n.EffectiveRole() == api.Role_ROLE_MANAGER, n == nil && v.Tombstone(member.ID) == nil:
			remaining = append(remaining, member)
		case member.ID == m.cfg.NodeID:
			m.cfg.Logger.Info("handing leadership over: this node was demoted or removed")
			return nil, nil, store.HandedOver("updating the members of raft", m.StepDown(ctx))
		default:
			if err := m.remove(ctx, member.ID); err != nil {
				return nil, nil, err
			}
			m.cfg.Logger.Info("removed a manager from raft", "node_id", member.ID)
		}
	}
	return remaining, v, nil
}

// Expel removes every evicted node from raft's configuration, so that the leader sends these nodes
// no further entries.
func (m *Members) Expel(ctx context.Context) error {
	members, err := m.cfg.Store.Configuration()
	if err != nil {
		return err
	}
	v := m.cfg.Store.View()
	for _, member := range members {
		if v.Tombstone(member.ID) == nil {
			continue
		}
		if err := m.remove(ctx, member.ID); err != nil {
			return err
		}
	}
	return nil
}

// remove takes a node out of raft's configuration.
func (m *Members) remove(ctx context.Context, id string) error {
	if err := m.cfg.Store.RemoveServer(ctx, id); err != nil {
		return warden.Wrap("removing "+id+" from raft", err)
	}
	m.cfg.Removed()
	return nil
}

// promotionLag is how many entries a non-voter may be behind the commit index when it becomes a
// voter. A busy cluster commits about this many entries between two reports.
const promotionLag = 1000

// CanRemoveManager returns CodeNoQuorum if the remaining managers would have no quorum without the
// manager id. The error states the numbers. It returns CodeNotLeader if this manager stops
// leading before enough managers have reported.
//
// Only managers that report after the call began count as reachable, because a manager that has
// just died looks alive until it misses a report. The call therefore takes up to a second if it
// succeeds, and LeasePush if it refuses.
func (m *Members) CanRemoveManager(id string) error {
	members, err := m.cfg.Store.Configuration()
	if err != nil {
		return err
	}
	view := m.cfg.Store.View()
	var voters []string
	isVoter := false
	for _, member := range members {
		switch {
		case member.ID == id:
			isVoter = member.Voter
		// This member is about to be removed, so it does not count.
		case view.Node(member.ID).EffectiveRole() != api.Role_ROLE_MANAGER:
		case member.Voter:
			voters = append(voters, member.ID)
		}
	}
	if !isVoter {
		return nil
	}
	start, term := time.Now(), m.cfg.Store.Term()
	tick := time.NewTicker(warden.ReportPeriod / 20)
	defer tick.Stop()
	for {
		var silent []string
		for _, v := range voters {
			if r, ok := m.cfg.Reports.Reported(v); v != m.cfg.NodeID && (!ok || r.At.Before(start)) {
				silent = append(silent, v)
			}
		}
		err := quorumWithout(id, voters, silent)
		if err == nil {
			return nil
		}
		// Managers report only to the leader, so their silence proves nothing after an election.
		if !m.cfg.Store.IsLeader() || m.cfg.Store.Term() != term {
			return warden.Errorf(warden.CodeNotLeader, "removing manager "+id, "the leader changed meanwhile")
		}
		if time.Since(start) > warden.LeasePush {
			return err
		}
		<-tick.C
	}
}

// quorumWithout returns CodeNoQuorum unless a majority of voters is reachable. voters are the
// voters that would remain without the manager id, and silent are the unreachable ones among them.
// Pure.
func quorumWithout(id string, voters, silent []string) error {
	op := "removing manager " + id
	if len(voters) == 0 {
		return warden.Hint(warden.Errorf(warden.CodeNoQuorum, op, "it is the only manager with a vote"),
			"promote another node first and wait until `wardenctl node ls` shows it as reachable")
	}
	if reachable, need := len(voters)-len(silent), len(voters)/2+1; reachable < need {
		return warden.Hint(warden.Errorf(warden.CodeNoQuorum, op,
			"of the %d managers that would remain, %d can be reached; a majority needs %d", len(voters), reachable, need),
			"first start or unlock these managers, or replace them: "+strings.Join(silent, ", "))
	}
	return nil
}

// StepDown hands leadership over, so that a call about this manager itself can run on another
// leader.
func (m *Members) StepDown(ctx context.Context) error { return m.cfg.Store.TransferLeadership(ctx) }

// AwaitManagers waits until every manager has reported that it has applied index, but at most for
// LeaseHold, after which a silent manager has lost its lease. It returns the host names of the
// silent managers. Call it only on the leader.
func (m *Members) AwaitManagers(ctx context.Context, index uint64) (silent []string) {
	ctx, cancel := context.WithTimeout(ctx, warden.LeaseHold)
	defer cancel()
	for _, n := range m.cfg.Store.View().Managers() {
		if n.EffectiveRole() != api.Role_ROLE_MANAGER || !n.WasManager || n.Id == m.cfg.NodeID {
			continue
		}
		for {
			r, ok := m.cfg.Reports.Reported(n.Id)
			if ok && r.Applied >= index {
				break
			}
			next := r.Next
			if !ok {
				next = nil
			}
			select {
			case <-next:
			case <-time.After(warden.ReportPeriod / 2):
			case <-ctx.Done():
			}
			if ctx.Err() != nil {
				silent = append(silent, n.Hostname)
				break
			}
		}
	}
	return silent
}

// NodeStates returns this manager's in-memory knowledge of the given nodes. The result is complete
// only on the leader.
func (m *Members) NodeStates(ids []string) []*api.NodeState {
	members, _ := m.cfg.Store.Configuration()
	v, leader, leads := m.cfg.Store.View(), m.cfg.Store.Leader(), m.cfg.Store.IsLeader()
	out := make([]*api.NodeState, len(ids))
	for i, id := range ids {
		s := &api.NodeState{NodeId: id, Leader: id == leader}
		out[i] = s
		if k := slices.IndexFunc(members, func(x store.Member) bool { return x.ID == id }); k >= 0 {
			s.Raft = "nonvoter"
			if members[k].Voter {
				s.Raft = "voter"
			}
		}
		if n := v.Node(id); n.GetNextZone() != "" {
			for _, t := range v.TasksByNode(id) {
				if t.Holds() {
					s.ZoneTasks++
				}
			}
			s.ZoneStep = n.ZoneStep(int(s.ZoneTasks))
		}
		if leads {
			m.cfg.Reports.Describe(s)
		}
	}
	return out
}

func (m *Members) command(action string, op *api.Operation) *api.Command {
	return store.NamedCommand(action, store.System("membership", m.cfg.NodeID), op)
}
