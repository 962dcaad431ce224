package manager

import (
	"time"

	"warden"
	"warden/api"
	"warden/control"
	"warden/internal/state/tally"
	"warden/orchestrator"
)

// counts holds the manager's own counters for Facts. Components such as the dispatcher have theirs.
type counts struct {
	refusals tally.Pairs // keyed by door and error code
	rounds   orchestrator.Counts
}

// doorWords maps each door to its label in metrics.
var doorWords = map[string]string{
	warden.DoorJoin: "join", warden.DoorNode: "node", warden.DoorPeer: "peer", warden.DoorRaft: "raft", warden.DoorControl: "control",
}

// refusal counts a connection or request that a door refused. A connection that had not chosen a
// door yet is counted under "none".
func (c *counts) refusal(name string, err error) {
	word, known := doorWords[name]
	if !known {
		word = "none"
	}
	if code := warden.CodeOf(err); code != "" {
		c.refusals.Add(word, string(code))
	}
}

// Facts adds this manager's counters and status to f, and the leader's facts if this manager leads.
// With 10,000 tasks it takes a few milliseconds, mostly without holding a lock.
func (m *Manager) Facts(f *api.Facts) {
	now, v := time.Now(), m.store.View()
	mf := &api.ManagerFacts{Ready: m.lease.Ready(), Lease: m.lease.MayPush(), Alarms: uint64(len(m.alarms.Recent(now))), Raft: m.store.Facts()}
	for _, p := range m.counts.refusals.Read() {
		mf.Refusals = append(mf.Refusals, &api.RefusalCount{Door: p.A, Code: p.B, Count: p.Count})
	}
	if s := m.serving.Load(); s != nil {
		mf.Handshakes, mf.Connections = uint64(s.Handshakes()), uint64(s.Live())
		mf.OperatorConnections = uint64(s.Operators())
	}
	m.dispatcher.Facts(mf)
	m.counts.rounds.Facts(mf)
	mf.BackupFailing = m.backups.Trouble() != ""
	f.Manager = mf
	f.Cluster = control.ClusterFacts(v, now)
	if m.store.IsLeader() {
		f.Leader = m.leaderFacts(v.Nodes(), now)
		if f.Leader.NodesDown > 0 {
			f.Leader.NodesDownWithSecrets = control.DownWithSecrets(v, m.members.NodeStates)
		}
	}
}

func (m *Manager) leaderFacts(nodes []*api.Node, now time.Time) *api.LeaderFacts {
	f := m.leader.Facts(nodes, now)
	var managers []string
	for _, n := range nodes {
		if n.EffectiveRole() == api.Role_ROLE_MANAGER {
			managers = append(managers, n.Id)
		}
	}
	for _, s := range m.members.NodeStates(managers) {
		if s.Reachable && s.Raft == "voter" {
			f.ManagersReachable++
		}
		f.Managers = append(f.Managers, &api.ManagerLock{NodeId: s.NodeId, LockState: s.LockState, UnlockKeyId: s.UnlockKeyId, DekGeneration: s.DekGeneration})
	}
	return f
}

// duties returns what `wardenctl status --production` checks on this manager.
func (m *Manager) duties() *api.ManagerDuties {
	d := &api.ManagerDuties{}
	if m.cfg.Duties != nil {
		d = m.cfg.Duties()
	}
	d.SchedulesBackups, d.LackedBackupKey = m.backups.Dir != "", m.backups.LackedKey()
	return d
}
