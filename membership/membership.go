// Package membership lets raft's configuration follow the records of nodes, and knows what the loss of a manager costs.
//
// A manager is added as a non-voter after its first session, and gets its vote when it has caught up. A manager that was demoted or removed is
// removed from raft, and its record becomes a worker's. The package also raises the apply version to the newest one that every manager supports.
//
// It leaves to others who becomes or stops being a manager (control), and what is known of managers at the moment (liveness).
//
// What must always hold: a new leader continues from the records alone. No manager gets a vote if that would cost the quorum.
package membership

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"time"

	"warden"
	"warden/api"
	"warden/liveness"
	"warden/store"
)

// Reports is what the leader knows of managers in memory.
type Reports interface {
	Reported(id string) (liveness.Report, bool) // the last one
	Forget(id string)                           // drops it
	Describe(*api.NodeState)                    // adds what is known of a node
}

// Config is what Members need of their manager. All fields are required.
type Config struct {
	NodeID  string
	Store   *store.Store
	Reports Reports
	Near    func(id string) bool // whether a manager's clock is known to agree with this one's
	Removed func()               // called when a node was taken out of raft: ends what is open to it
	Logger  *slog.Logger
}

// Members are the managers as members of raft. Safe for concurrent use.
type Members struct {
	cfg Config
	due chan struct{} // asks for a look now
}

// New returns the members of a store's raft.
func New(cfg Config) *Members { return &Members{cfg: cfg, due: make(chan struct{}, 1)} }

// Ask has Run look soon. It does not wait.
func (m *Members) Ask() {
	select {
	case m.due <- struct{}{}:
	default:
	}
}

// Run follows the records until ctx ends: non-voter, then voter once it has applied the commit index; out, then the role, for a demoted one. On
// the leader only.
func (m *Members) Run(ctx context.Context) {
	tick := time.NewTicker(2 * warden.ReportPeriod)
	defer tick.Stop()
	for {
		if err := m.follow(ctx); err != nil && ctx.Err() == nil {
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

// follow takes every step that is due now.
func (m *Members) follow(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	members, err := m.cfg.Store.Configuration()
	if err != nil {
		return err
	}
	v := m.cfg.Store.View()
	in := map[string]store.Member{}
	for _, member := range members {
		in[member.ID] = member
		n := v.Node(member.ID)
		if n != nil && n.EffectiveRole() == api.Role_ROLE_MANAGER {
			continue
		}
		if n == nil && v.Tombstone(member.ID) == nil {
			continue // no record yet: a bootstrap in progress
		}
		if member.ID == m.cfg.NodeID {
			m.cfg.Logger.Info("handing leadership over: this node was demoted or removed")
			return m.cfg.Store.TransferLeadership(ctx)
		}
		if err := m.remove(ctx, member.ID); err != nil {
			return err
		}
		delete(in, member.ID)
		m.cfg.Logger.Info("removed a manager from raft", "node_id", member.ID)
	}
	for _, n := range v.Managers() {
		member, is := in[n.Id]
		switch {
		case !is && !n.WasManager: // it has joined, but has not had a session yet: until then its join can be taken back
		case n.EffectiveRole() == api.Role_ROLE_MANAGER && !is:
			m.cfg.Reports.Forget(n.Id) // a report from an earlier time as a manager proves nothing
			if err := m.cfg.Store.AddNonvoter(ctx, n.Id); err != nil {
				return warden.Wrap("adding "+n.Id+" to raft", err)
			}
			m.cfg.Logger.Info("added a manager to raft", "node_id", n.Id, "voter", false)
		case n.EffectiveRole() == api.Role_ROLE_MANAGER && !member.Voter:
			// A voter that can't answer, or has another time, would count against the quorum: it must have caught up, and just now.
			if !m.cfg.Near(n.Id) {
				continue
			}
			if r, ok := m.cfg.Reports.Reported(n.Id); ok && time.Since(r.At) < warden.LeasePush && r.Applied+promotionLag >= m.cfg.Store.CommitIndex() {
				if err := m.cfg.Store.AddVoter(ctx, n.Id); err != nil {
					return warden.Wrap("making "+n.Id+" a voter", err)
				}
				m.cfg.Logger.Info("made a manager a voter", "node_id", n.Id)
			}
		case !is && n.Role == api.Role_ROLE_MANAGER && n.DesiredRole == api.Role_ROLE_WORKER:
			next := api.Clone(n)
			next.Role, next.Address = api.Role_ROLE_WORKER, ""
			if _, err := m.cfg.Store.Propose(ctx, m.command(store.Put(next, n.Meta.Version))); err != nil {
				return warden.Wrap("demoting "+n.Id, err)
			}
			m.cfg.Logger.Info("demoted a manager", "node_id", n.Id)
		}
	}
	return m.raiseRules(ctx)
}

// Expel takes every evicted node out of raft's configuration: from then on the leader sends it no entry.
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

// promotionLag is how many entries a non-voter may be behind the commit index when it becomes a voter: what a busy cluster
// commits between two reports.
const promotionLag = 1000

// CanRemoveManager refuses a step that would lose quorum, with the arithmetic. Only managers that report after the call
// began count as reachable: one that died a second ago looks alive until its next report is missed. So it takes up to a
// second, or LeasePush before it refuses. Errors: CodeNoQuorum.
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
		case view.Node(member.ID).EffectiveRole() != api.Role_ROLE_MANAGER: // on its way out
		case member.Voter:
			voters = append(voters, member.ID)
		}
	}
	if !isVoter {
		return nil
	}
	start := time.Now()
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
		if err == nil || time.Since(start) > warden.LeasePush {
			return err
		}
		<-tick.C
	}
}

// quorumWithout refuses where the voters that would remain without a manager, less the silent among them, are no majority.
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
			"first start these managers again, or replace them: "+strings.Join(silent, ", "))
	}
	return nil
}

// StepDown hands leadership over, so that a call about this manager itself can run on another leader.
func (m *Members) StepDown(ctx context.Context) error { return m.cfg.Store.TransferLeadership(ctx) }

// AwaitManagers waits until every manager has acknowledged the index, or its lease is over, and returns the hostnames of
// those that were silent. On the leader only.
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
			retry := time.NewTimer(warden.ReportPeriod / 2)
			select {
			case <-next:
			case <-retry.C:
			case <-ctx.Done():
			}
			retry.Stop()
			if ctx.Err() != nil {
				silent = append(silent, n.Hostname)
				break
			}
		}
	}
	return silent
}

// NodeStates returns what this manager knows in memory of nodes: all of it only on the leader.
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

func (m *Members) command(op *api.Operation) *api.Command {
	return store.Command(store.System("membership", m.cfg.NodeID), op)
}
