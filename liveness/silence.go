package liveness

import (
	"context"
	"time"

	"warden"
	"warden/api"
)

const (
	// ownPatience is how long the leader's own node may be silent. Its daemon runs, since it leads: on a busy host it is only slow, or still adopts its tasks.
	ownPatience = 2 * time.Minute
	// movePatience is how much longer the nodes of a silent manager have. A node leaves such a session after 15 s, and its next dial may time out, too.
	movePatience = 2 * warden.HandshakeTimeout
)

// of is at for a node with this record, which may have joined just now. t.mu is held.
func (t *Table) of(nodeID string, n *api.Node, now time.Time) api.Liveness {
	s := t.at(nodeID, now)
	if s == api.Liveness_LIVENESS_DOWN && !t.claims[nodeID].left && now.Sub(time.Unix(0, n.GetMeta().GetCreatedNs())) < warden.NodeDownAfter {
		return api.Liveness_LIVENESS_UNKNOWN
	}
	return s
}

// at returns the liveness of a node. One that is unknown gets no new tasks and keeps those that it has. t.mu is held.
func (t *Table) at(nodeID string, now time.Time) api.Liveness {
	switch c := t.claims[nodeID]; {
	case c.left:
	case now.Sub(c.Seen) < warden.NodeDownAfter && !c.leaving:
		return api.Liveness_LIVENESS_READY
	case now.Before(t.deadline(nodeID, now)):
		return api.Liveness_LIVENESS_UNKNOWN
	}
	return api.Liveness_LIVENESS_DOWN
}

// patience is how long a node is waited for.
type patience struct {
	due   time.Time // if managers listened all the time
	grace time.Time // if one that may have its session did not
}

// deadline returns when a node is down unless it is heard of. t.mu is held.
func (t *Table) deadline(nodeID string, now time.Time) time.Time {
	c, claimed := t.claims[nodeID]
	if !claimed {
		c.patience = t.unclaimed
	}
	p := t.afterStall(t.withGrace(c.patience, c.Manager, now), now)
	if nodeID == t.self {
		return p.due.Add(ownPatience - warden.NodeDownAfter)
	}
	if _, silent := t.missed(nodeID, now); silent { // it is a manager, and its daemon does not report either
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

// withGrace gives a node more time if the manager that has its session fell silent before the node was due; with "", if any did. t.mu is held.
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

// afterStall adds the time for which this leader has not even heard itself. t.mu is held.
func (t *Table) afterStall(p patience, now time.Time) patience {
	since, stalled := t.missed(t.self, now)
	for _, end := range []*time.Time{&p.due, &p.grace} {
		if stalled && end.After(since) {
			*end = end.Add(now.Sub(t.heard[t.self]) - warden.ReportPeriod)
		}
	}
	return p
}

// hear notes that a manager has reported its sessions. Nodes keep the time that its silence gave them. t.mu is held.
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

// notice signals if a node's liveness differs from what was told last. t.mu is held.
func (t *Table) notice(nodeID string, now time.Time) {
	if s := t.at(nodeID, now); t.last[nodeID] != s {
		t.last[nodeID] = s
		signal(t.change)
	}
}

// Changed returns a channel that receives when the liveness of some node has changed.
func (t *Table) Changed() <-chan struct{} { return t.change }

// Run looks for nodes that fell silent, until ctx ends.
func (t *Table) Run(ctx context.Context) {
	for warden.Sleep(ctx, warden.ReportPeriod) {
		t.mu.Lock()
		now := time.Now()
		for id := range t.claims {
			t.notice(id, now)
		}
		for id := range t.heard {
			t.notice(id, now)
		}
		t.notice("any worker without a claim", now)
		t.mu.Unlock()
	}
}
