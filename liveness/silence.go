package liveness

import (
	"time"

	"warden"
	"warden/api"
	"warden/internal/chans"
)

const (
	// ownPatience is how long the leader's own node may be silent before it counts as down. Its
	// daemon is certainly running, so the node is only slow on a busy host, or is still adopting
	// its tasks.
	ownPatience = 2 * time.Minute
	// movePatience is the extra time that nodes get when their manager stops reporting. A node
	// abandons a silent session after 15 s, and its next dial may time out too.
	movePatience = 2 * warden.HandshakeTimeout
	// queuePatience is the extra time that a new leader gives the missing nodes for each node that
	// is back. It is several times the cost of opening a session.
	queuePatience = 10 * time.Millisecond
)

// firstPatience returns how long a node has for its first session in a term. A short heartbeat does
// not make a node dial faster. t.mu is held.
func (t *Table) firstPatience() time.Duration { return max(t.downAfter, warden.NodeDownAfter) }

// setHeartbeat follows the cluster's setting. The deadlines that have not passed move by the
// difference. t.mu is held.
func (t *Table) setHeartbeat(c *api.Cluster, now time.Time) {
	by, before := c.DownAfter()-t.downAfter, t.firstPatience()
	if by == 0 {
		return
	}
	t.downAfter = c.DownAfter()
	// Under a shorter period, a node still gets the time for one answer.
	move := func(p patience, by time.Duration) patience {
		if p.due.After(now) {
			p.due = later(p.due.Add(by), now.Add(min(p.due.Sub(now), 2*warden.HeartbeatPeriod)))
		}
		return p
	}
	t.unclaimed = move(t.unclaimed, t.firstPatience()-before)
	for id, c := range t.claims {
		c.patience = move(c.patience, by)
		t.claims[id] = c
	}
}

// awaitOthers is called for the first session of a node in this term. It extends the deadline of
// the nodes that have none yet, because thousands of nodes cannot all dial within NodeDownAfter.
// Each node adds time only once, and a deadline that has passed stays. t.mu is held.
func (t *Table) awaitOthers(now time.Time) {
	if left := t.unclaimed.due.Sub(now); left > 0 && left < t.firstPatience()+movePatience && len(t.claims) >= crowd {
		t.unclaimed.due = t.unclaimed.due.Add(queuePatience)
	}
}

// of returns the liveness of the node with the record n. It differs from t.at in one case: a node
// that has just joined is unknown instead of down. t.mu is held.
func (t *Table) of(nodeID string, n *api.Node, now time.Time) api.Liveness {
	s := t.at(nodeID, now)
	if s == api.Liveness_LIVENESS_DOWN && !t.claims[nodeID].left && now.Sub(time.Unix(0, n.GetMeta().GetCreatedNs())) < t.firstPatience() {
		return api.Liveness_LIVENESS_UNKNOWN
	}
	return s
}

// at returns the liveness of a node. A node whose liveness is unknown keeps its tasks, but gets no
// new ones. t.mu is held.
func (t *Table) at(nodeID string, now time.Time) api.Liveness {
	switch c := t.claims[nodeID]; {
	case c.left:
	case now.Sub(c.Seen) < min(t.downAfter, warden.NodeDownAfter) && !c.leaving:
		return api.Liveness_LIVENESS_READY
	case t.offline[nodeID]:
	case now.Before(t.deadline(nodeID, now)):
		return api.Liveness_LIVENESS_UNKNOWN
	}
	return api.Liveness_LIVENESS_DOWN
}

// patience holds the deadlines after which a silent node counts as down.
type patience struct {
	due   time.Time // the normal deadline
	grace time.Time // a later deadline, set if the node's manager stopped reporting
}

// deadline returns the time at which a node will count as down, unless it answers before. t.mu is
// held.
func (t *Table) deadline(nodeID string, now time.Time) time.Time {
	c, claimed := t.claims[nodeID]
	if !claimed {
		c.patience = t.unclaimed
	}
	p := t.afterStall(t.withGrace(c.patience, c.Manager, now), now)
	if nodeID == t.self {
		return p.due.Add(ownPatience - warden.NodeDownAfter)
	}
	// The node is a manager whose reports are missing too, so it gets no grace.
	if _, silent := t.missed(nodeID, now); silent {
		return p.due
	}
	return later(p.due, p.grace)
}

// missed reports whether a manager's report is overdue, and since when. t.mu is held.
func (t *Table) missed(manager string, now time.Time) (since time.Time, overdue bool) {
	heard, known := t.heard[manager]
	since = heard.Add(warden.LeasePush)
	return since, known && now.After(since)
}

// withGrace extends p by movePatience if the manager that has the node's session stopped reporting
// before p.due. If manager is "", any manager that stopped reporting counts. t.mu is held.
func (t *Table) withGrace(p patience, manager string, now time.Time) patience {
	for id := range t.heard {
		if id == t.self || manager != "" && id != manager {
			continue
		}
		if since, silent := t.missed(id, now); silent && p.due.After(since) {
			p.grace = p.due.Add(movePatience)
		}
	}
	return p
}

// afterStall extends p by the time for which this leader has been stalled, which shows in the
// absence of its own reports. t.mu is held.
func (t *Table) afterStall(p patience, now time.Time) patience {
	since, stalled := t.missed(t.self, now)
	for _, end := range []*time.Time{&p.due, &p.grace} {
		if stalled && end.After(since) {
			*end = end.Add(now.Sub(t.heard[t.self]) - warden.ReportPeriod)
		}
	}
	return p
}

// hear records that a manager has reported about itself. If the manager was overdue, nodes keep the
// extra time that they got because of that. t.mu is held.
func (t *Table) hear(manager string, now time.Time) {
	if _, silent := t.missed(manager, now); silent {
		keep := func(p patience, holder string) patience {
			if p = t.withGrace(p, holder, now); manager == t.self {
				return t.afterStall(p, now)
			}
			return p
		}
		t.unclaimed = keep(t.unclaimed, "")
		for id, c := range t.claims {
			c.patience = keep(c.patience, c.Manager)
			t.claims[id] = c
		}
	}
	t.heard[manager] = later(t.heard[manager], now)
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// notice signals on t.change if the node's liveness has changed since the last call. t.mu is held.
func (t *Table) notice(nodeID string, now time.Time) {
	if s := t.at(nodeID, now); t.last[nodeID] != s {
		t.last[nodeID] = s
		chans.Notify(t.change)
	}
}

// Changed returns a channel that receives when the liveness of some node has changed.
func (t *Table) Changed() <-chan struct{} { return t.change }

// noticeAll calls notice for every node. t.mu is held.
func (t *Table) noticeAll(now time.Time) {
	for id := range t.claims {
		t.notice(id, now)
	}
	for id := range t.heard {
		t.notice(id, now)
	}
	t.notice("any worker without a claim", now)
}
