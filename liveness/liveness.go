package liveness

import (
	"fmt"
	"maps"
	"sync"
	"time"

	"warden"
	"warden/api"
	"warden/clusterhealth"
)

// Table is the leader's in-memory record of which manager has each node's session, and of the
// managers' last reports. Safe for concurrent use.
type Table struct {
	mu        sync.Mutex    // guards all below
	begun     time.Time     // the start of the term
	downAfter time.Duration // see api.Cluster.DownAfter
	brake     brake
	overload  overload
	offline   map[string]bool      // see pastOfflineLimit
	unclaimed patience             // deadlines for nodes without a claim
	heard     map[string]time.Time // when each manager last reported its sessions
	claims    map[string]Claim
	renewed   map[string]time.Time // when each node last asked for a renewal of its tasks' leases
	// lost holds when each replaced session lost its claim, by session ID. A node can add one entry
	// with each report.
	lost      map[string]time.Time
	swept     time.Time            // when old entries were last removed from lost
	takeovers map[string]*takeover // by the ID of the session that lost
	managers  map[string]Report
	waiting   map[string]waiting      // nodes that wait for an approval, by node ID
	last      map[string]api.Liveness // each node's liveness when notice last ran
	change    chan struct{}
	self      string // the node ID of this manager
}

// lostKept is how long a replaced session is remembered. By then, the session's manager has either
// been told to close it in the reply to a report, or has closed it on its own after LeaseHold.
const lostKept = 2 * warden.LeaseHold

// Claim describes the newest session of a node, which is its only valid one.
type Claim struct {
	Manager string        // ID of the manager that has the session
	Seen    time.Time     // when the node last answered, by the leader's clock
	Skew    time.Duration // how far the node's clock is ahead of that manager's

	RenewError string             // why the last renewal of the session failed
	Identity   *api.IdentityState // nil if no task of the node has an identity

	session, ip string
	patience
	leaving, left bool // as announced by the node
}

// waiting is a node whose renewal needs an approval.
type waiting struct {
	ip   string
	seen time.Time // when a manager last reported the node, by the leader's clock

	// newKey is kept for a while after its last report. Otherwise a thief with the node's old key
	// could hide the node's new key by taking the session over.
	newKey     []byte
	newKeySeen time.Time
}

// Report is a manager's latest report about itself.
type Report struct {
	At           time.Time        // time of arrival, by the leader's clock
	Applied      uint64           // the manager's applied index
	ApplyVersion uint32           // see warden.ApplyVersion
	AuditHeld    []*api.AuditSpan // the audit records that the manager has
	Next         <-chan struct{}  // closed by the next report

	lock       *api.ManagerLock
	protection *api.KeyProtection
	duties     *api.ManagerDuties
	alarms     []*api.Alarm
	next       chan struct{}
	woke       time.Time // when a silence ended, unless the manager has listed sessions since

	writeFailure  string // why the manager cannot write its log; empty while it can
	auditTrouble  string // what is wrong with the manager's copy of the audit log, or empty
	backupTrouble string // why the manager's scheduled backups fail, or empty
}

// newTable returns a table for a manager that does not lead yet.
func newTable() *Table {
	t := &Table{change: make(chan struct{}, 1), downAfter: warden.NodeDownAfter}
	t.Begin(time.Time{})
	return t
}

// Begin resets the table for a new term. Every node is unknown until a manager claims its session
// or its deadline has passed. managers are the IDs of the managers that are expected to report.
func (t *Table) Begin(now time.Time, managers ...string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.begun, t.brake, t.overload, t.offline = now, brake{}, overload{}, nil
	t.renewed = map[string]time.Time{}
	t.unclaimed, t.heard = patience{due: now.Add(t.firstPatience())}, map[string]time.Time{}
	for _, id := range managers {
		t.heard[id] = now
	}
	t.claims, t.lost, t.last = map[string]Claim{}, map[string]time.Time{}, map[string]api.Liveness{}
	t.managers, t.waiting, t.takeovers = map[string]Report{}, map[string]waiting{}, map[string]*takeover{}
}

// bounded returns a copy of a manager's report with few and short texts, or nil if p is nil.
func bounded(p *api.KeyProtection) *api.KeyProtection {
	const notesMax, textMax = 4, 1024
	if p == nil {
		return nil
	}
	short := &api.KeyProtection{AutoUnlock: p.AutoUnlock, ProgramFailure: warden.Cut(p.ProgramFailure, textMax)}
	for _, note := range p.Notes[:min(len(p.Notes), notesMax)] {
		short.Notes = append(short.Notes, warden.Cut(note, textMax))
	}
	return short
}

// Take records a manager's report. It returns the IDs of that manager's sessions that newer
// sessions have replaced, which the manager must close.
func (t *Table) Take(from string, req *api.ReportRequest, now time.Time) (closes []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	last, ok := t.managers[from]
	if ok {
		close(last.next)
	}
	_, wasSilent := t.missed(from, now)
	// The first report after a silence may leave the sessions out. They follow within LeasePush.
	woke := last.woke
	if wasSilent {
		woke = now
	}
	if wasSilent = now.Sub(woke) < warden.LeasePush; len(req.Claims) > 0 {
		woke = time.Time{}
	}
	next := make(chan struct{})
	r := Report{At: now, Applied: req.AppliedIndex, ApplyVersion: max(1, req.ApplyVersion), Next: next, next: next, woke: woke, alarms: req.Alarms[:min(len(req.Alarms), alarmsMax)],
		lock: &api.ManagerLock{NodeId: from, LockState: req.LockState, UnlockKeyId: req.UnlockKeyId, DekGeneration: req.DekGeneration}, protection: bounded(req.Protection)}
	if len(req.Tasks) > 0 && req.LockState == "" { // a report of tasks only
		// Keep the values of the previous report. They are nil if there was none.
		r.lock, r.protection, r.alarms, r.AuditHeld = last.lock, last.protection, last.alarms, last.AuditHeld
		r.writeFailure, r.backupTrouble, r.auditTrouble, r.duties = last.writeFailure, last.backupTrouble, last.auditTrouble, last.duties
	} else {
		r.writeFailure = warden.Cut(req.WriteFailure, 512)
		r.backupTrouble, r.duties = warden.Cut(req.BackupTrouble, 1024), req.Duties
		r.auditTrouble, r.AuditHeld = warden.Cut(req.AuditTrouble, 1024), req.AuditHeld
		t.hear(from, now)
	}
	t.managers[from] = r
	maps.DeleteFunc(t.waiting, func(_ string, w waiting) bool { return now.Sub(w.seen) > warden.NodeDownAfter })
	for id, ip := range req.Waiting {
		w := t.waiting[id]
		w.ip, w.seen = ip, now
		if key := req.NewKeys[id]; key != nil || now.Sub(w.newKeySeen) > newKeyKept {
			w.newKey, w.newKeySeen = key, now
		}
		t.waiting[id] = w
	}
	for _, c := range req.Claims {
		delete(t.waiting, c.NodeId)
		old, held := t.claims[c.NodeId]
		switch {
		case held && old.session == c.SessionId:
		case !t.lost[c.SessionId].IsZero():
			closes = append(closes, c.SessionId)
			continue
		default: // A new session replaces the node's previous one.
			before := t.unclaimed
			if held {
				before = old.patience
				t.lost[old.session] = now
				t.takeovers[old.session] = &takeover{nodeID: c.NodeId, at: now, winner: c.SessionId, loserIP: old.ip, winnerIP: c.Ip}
			} else {
				t.awaitOthers(now)
			}
			old = Claim{Manager: from, session: c.SessionId, ip: c.Ip, patience: patience{due: t.unclaimed.due}}
			// The time that awaitOthers adds is only for nodes that are still missing.
			if most := now.Add(t.downAfter); old.due.After(most) {
				old.due = most
			}
			// A manager that wakes from a hang reports sessions from before the hang. The node
			// could not answer on such a session, so the node keeps its deadlines.
			if wasSilent {
				old.patience = before
			}
		}
		age := time.Duration(max(0, req.TimeNs-c.SeenNs))
		old.Seen, old.Skew, old.RenewError = now.Add(-age), time.Duration(c.SkewNs), c.RenewError
		old.leaving, old.left, old.Identity = c.Leaving, c.SeenNs == 0, c.Identity
		old.due = later(old.due, old.Seen.Add(t.downAfter))
		t.claims[c.NodeId] = old
		t.notice(c.NodeId, now)
	}
	if now.Sub(t.swept) >= warden.ReportPeriod {
		t.swept = now
		maps.DeleteFunc(t.lost, func(_ string, at time.Time) bool { return now.Sub(at) > lostKept })
	}
	return closes
}

// Claim returns the valid session of a node.
func (t *Table) Claim(nodeID string) (Claim, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	c, ok := t.claims[nodeID]
	return c, ok
}

// waitsAt returns the IP address of a node that waits for an approval, or "" if the node is not
// waiting.
func (t *Table) waitsAt(nodeID string, now time.Time) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	// The entry lasts for NodeDownAfter, to bridge the gap between two sessions of the node.
	if w := t.waiting[nodeID]; now.Sub(w.seen) <= warden.NodeDownAfter {
		return w.ip
	}
	return ""
}

// newKeyKept is how long the new key of a waiting node is shown after its last report.
const newKeyKept = 5 * time.Minute

// newKey returns the key with which a node waits although its record lacks the key, or nil.
func (t *Table) newKey(nodeID string) []byte {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.waiting[nodeID].newKey
}

// Forget drops a manager's last report, so that any later report proves that the manager is
// running.
func (t *Table) Forget(id string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.managers, id)
}

// Reported returns the last report of a manager, and whether there is one.
func (t *Table) Reported(id string) (Report, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	r, ok := t.managers[id]
	return r, ok
}

// alarm returns a message for the newest alarm that any manager has raised about the node, or "".
// The ID of an operator's key can take the place of nodeID.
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
	return fmt.Sprintf("ALARM: %s at %s", newest.What, warden.FormatTime(time.Unix(0, newest.TimeNs)))
}

// Facts counts nodes by liveness, sessions and alarms, and finds the earliest expiry of an SVID.
// The lock is held for one pass over the nodes.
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
			f.IdentityExpiresNs = clusterhealth.Earlier(f.IdentityExpiresNs, t.claims[n.Id].Identity.GetExpiresNs())
		case api.Liveness_LIVENESS_DOWN:
			f.NodesDown++
			mayBeSlow := t.overload.held[n.Id] && t.overload.silent[n.Id].hasTasks
			if c := t.brake.caught[n.Id]; (c.hasTasks && c.absence.Held() || mayBeSlow) && !t.offline[n.Id] {
				f.NodesBraked++
			}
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
