package liveness

import (
	"time"

	"warden/api"
	"warden/store"
)

// noteRenewals records that a manager is about to renew the leases of these nodes' tasks. Each node
// counts from a time before its request, so its leases end no later than the leader believes.
func (t *Table) noteRenewals(nodeIDs []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	for _, id := range nodeIDs {
		t.renewed[id] = now
	}
}

// Leases implements orchestrator.Config.Leases. An earlier leader may have renewed any lease until
// this term began.
func (t *Table) Leases(nodeID string) (unrenewed time.Duration, left bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return time.Since(later(t.begun, t.renewed[nodeID])), t.claims[nodeID].left
}

// clearStrays returns the operations that end the doubt about the nodes which report no strays.
func clearStrays(v *store.View, claims []*api.SessionClaim) (ops []*api.Operation) {
	for _, c := range claims {
		if c.NoStrays && v.Node(c.NodeId).GetStrays() == api.Strays_STRAYS_ON_NODE {
			ops = append(ops, &api.Operation{Of: &api.Operation_ClearNode{ClearNode: &api.ClearNode{NodeId: c.NodeId}}})
		}
	}
	return ops
}
