// Package allowance limits the rate at which each node can make a manager write to the log.
//
// Callers decide what counts as an entry, and how to report a denial. Once there are
// warden.NodesMax accounts, the package drops those whose allowance has refilled.
package allowance

import (
	"maps"
	"sync"
	"time"

	"warden"
)

// Allowance is a rate limiter per node. Each node may spend Burst units at once, and regains one
// unit every Period. Safe for concurrent use.
type Allowance struct {
	Burst  int
	Period time.Duration

	mu    sync.Mutex // guards nodes; held for map access only
	nodes map[string]account
}

// account is the state of one node's allowance.
type account struct {
	paid   time.Time // when the allowance will be full again; each unit spent adds one Period
	denied string    // the session that was last denied; cleared by a successful Spend
}

// Spend takes one unit from the node's allowance, and reports whether there was one. If not, news
// reports whether this is the session's first denial since the last successful Spend.
func (a *Allowance) Spend(nodeID, sessionID string, now time.Time) (ok, news bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	n := a.nodes[nodeID]
	if n.paid.Before(now) {
		n.paid = now
	}
	if n.paid.Sub(now) > time.Duration(a.Burst-1)*a.Period {
		news = n.denied != sessionID
		n.denied = sessionID
		a.nodes[nodeID] = n
		return false, news
	}
	if a.nodes == nil {
		a.nodes = map[string]account{}
	}
	if len(a.nodes) >= warden.NodesMax {
		maps.DeleteFunc(a.nodes, func(_ string, n account) bool { return !n.paid.After(now) })
	}
	a.nodes[nodeID] = account{paid: n.paid.Add(a.Period)}
	return true, false
}

// Refund returns one unit to the node's allowance.
func (a *Allowance) Refund(nodeID string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if n, known := a.nodes[nodeID]; known {
		n.paid = n.paid.Add(-a.Period)
		a.nodes[nodeID] = n
	}
}
