// Package liveness knows which nodes and managers are alive, and what time it is.
//
// Every manager has a Reporter, which tells the leader what it sees: its sessions with nodes, what nodes say of themselves, alarms. By the
// answers it keeps its Lease, the proof that its replica is fresh. The leader has a Leader, which takes those reports: it keeps short-lived
// facts in memory (Table) and writes the rest to the log. Clocks compares the clocks of managers, and gives commands their time.
//
// It leaves to others what follows: who may connect (manager), which tasks move (orchestrator), who is a member of raft (manager).
//
// What must always hold: a node has one valid session, the newest. A manager without a lease sends nothing to nodes. With more than one voter, a
// command has the time that a majority of the managers has.
package liveness

import (
	"fmt"
	"maps"
	"sync"
	"time"

	"warden"
	"warden/api"
)

// Table is what the leader knows in memory: which manager holds which node's session, and which managers report. Safe for concurrent use.
type Table struct {
	mu        sync.Mutex           // guards all below
	unclaimed patience             // for nodes without a claim
	heard     map[string]time.Time // when each manager last reported its sessions
	claims    map[string]Claim
	lost      map[string]time.Time // session IDs that lost their claim, and when; a node may make one with each report
	takeovers map[string]*takeover // by the ID of the session that lost
	managers  map[string]Report
	waiting   map[string]waiting      // by node ID
	last      map[string]api.Liveness // as of told last
	change    chan struct{}
	self      string // the node ID of this manager
}

// lostKept is how long a session that lost its claim is known by that: a manager that still holds it is told so with its next report, or
// has closed it by itself after LeaseHold.
const lostKept = 2 * warden.LeaseHold

// Claim is the one valid session of a node: the newest.
type Claim struct {
	Manager string        // that has it
	Seen    time.Time     // when the node last answered; the leader's clock
	Skew    time.Duration // how far the node's clock is ahead of that manager's

	RenewError string // why the last renewal of the session failed

	session, ip string
	patience
	leaving, left bool // the node's own word
}

// waiting is a node whose renewal needs an approval.
type waiting struct {
	ip   string
	seen time.Time // when a manager last reported it; the leader's clock
}

// Report is the last that a manager said of itself.
type Report struct {
	At           time.Time       // the leader's clock
	Applied      uint64          // index
	ApplyVersion uint32          // see warden.ApplyVersion
	Next         <-chan struct{} // closed by the next report

	lock   *api.ManagerLock
	alarms []*api.Alarm
	next   chan struct{}

	writeFailure string // why the manager cannot write its log; empty while it can
}

// newTable returns a table for a manager that does not lead yet.
func newTable() *Table {
	t := &Table{change: make(chan struct{}, 1)}
	t.Begin(time.Time{})
	return t
}

// Begin forgets what an earlier term knew: every node is unknown until its session is claimed, or NodeDownAfter is over. managers are
// those whose reports are awaited.
func (t *Table) Begin(now time.Time, managers ...string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.unclaimed, t.heard = patience{due: now.Add(warden.NodeDownAfter)}, map[string]time.Time{}
	for _, id := range managers {
		t.heard[id] = now
	}
	t.claims, t.lost, t.last = map[string]Claim{}, map[string]time.Time{}, map[string]api.Liveness{}
	t.managers, t.waiting, t.takeovers = map[string]Report{}, map[string]waiting{}, map[string]*takeover{}
}

// Take stores a manager's report and returns its sessions that lost their claim to a newer one.
func (t *Table) Take(from string, req *api.ReportRequest, now time.Time) (closes []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if old, ok := t.managers[from]; ok {
		close(old.next)
	}
	next := make(chan struct{})
	r := Report{At: now, Applied: req.AppliedIndex, ApplyVersion: max(1, req.ApplyVersion), Next: next, next: next, alarms: req.Alarms[:min(len(req.Alarms), alarmsMax)],
		lock: &api.ManagerLock{NodeId: from, LockState: req.LockState, UnlockKeyId: req.UnlockKeyId, DekGeneration: req.DekGeneration}}
	if len(req.Tasks) > 0 && req.LockState == "" { // a report of tasks only
		r.lock, r.alarms = t.managers[from].lock, t.managers[from].alarms // nil where it has not reported yet
		r.writeFailure = t.managers[from].writeFailure
	} else {
		r.writeFailure = warden.Cut(req.WriteFailure, 512)
		t.hear(from, now)
	}
	t.managers[from] = r
	maps.DeleteFunc(t.waiting, func(_ string, w waiting) bool { return now.Sub(w.seen) > warden.NodeDownAfter })
	for id, ip := range req.Waiting {
		t.waiting[id] = waiting{ip, now}
	}
	for _, c := range req.Claims {
		delete(t.waiting, c.NodeId)
		old, held := t.claims[c.NodeId]
		switch {
		case held && old.session == c.SessionId:
		case !t.lost[c.SessionId].IsZero():
			closes = append(closes, c.SessionId)
			continue
		default: // a new session: the newest wins
			if held {
				t.lost[old.session] = now
				t.takeovers[old.session] = &takeover{nodeID: c.NodeId, at: now, winner: c.SessionId, loserIP: old.ip, winnerIP: c.Ip}
			}
			old = Claim{Manager: from, session: c.SessionId, ip: c.Ip, patience: patience{due: t.unclaimed.due}}
		}
		age := time.Duration(max(0, req.TimeNs-c.SeenNs))
		old.Seen, old.Skew, old.RenewError = now.Add(-age), time.Duration(c.SkewNs), c.RenewError
		old.leaving, old.left = c.Leaving, c.SeenNs == 0
		old.due = later(old.due, old.Seen.Add(warden.NodeDownAfter))
		t.claims[c.NodeId] = old
		t.notice(c.NodeId, now)
	}
	maps.DeleteFunc(t.lost, func(_ string, at time.Time) bool { return now.Sub(at) > lostKept })
	return closes
}

// Claim returns the valid session of a node.
func (t *Table) Claim(nodeID string) (Claim, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	c, ok := t.claims[nodeID]
	return c, ok
}

// waitsAt returns the IP address that a node connects from which needs an approval; "" where it does not wait for one.
func (t *Table) waitsAt(nodeID string, now time.Time) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	if w := t.waiting[nodeID]; now.Sub(w.seen) <= warden.NodeDownAfter { // which bridges the time between two of its sessions
		return w.ip
	}
	return ""
}

// Forget drops what a manager reported before: what it says from here on is proof that it runs now.
func (t *Table) Forget(id string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.managers, id)
}

// Reported returns the last report of a manager, and a channel that is closed by the next one.
func (t *Table) Reported(id string) (Report, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	r, ok := t.managers[id]
	return r, ok
}

// alarm returns what was raised about a node, by whichever manager, in words; "" where nothing was.
func (t *Table) alarm(nodeID string) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	var newest *api.Alarm
	for _, r := range t.managers {
		for _, a := range r.alarms {
			if a.NodeId == nodeID && a.TimeNs > newest.GetTimeNs() {
				newest = a
			}
		}
	}
	if newest == nil {
		return ""
	}
	return fmt.Sprintf("ALARM: %s at %s. Remove the node with `wardenctl node rm --force --compromised %s`", newest.What, warden.FormatTime(time.Unix(0, newest.TimeNs)), nodeID)
}

// Facts counts nodes by liveness, sessions and alarms. The lock is held for one pass over the nodes.
func (t *Table) Facts(nodes []*api.Node, now time.Time) *api.LeaderFacts {
	f := &api.LeaderFacts{}
	alarmed := map[string]bool{}
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, n := range nodes {
		switch t.of(n.Id, n, now) {
		case api.Liveness_LIVENESS_READY:
			f.NodesReady++
			f.Sessions++
		case api.Liveness_LIVENESS_DOWN:
			f.NodesDown++
		default:
			f.NodesUnknown++
		}
	}
	for _, r := range t.managers {
		for _, a := range r.alarms {
			alarmed[a.NodeId] = true
		}
	}
	f.Alarms = uint64(len(alarmed))
	return f
}
