package dispatcher

import (
	"maps"
	"slices"
	"sync"

	"warden/api"
)

// nonces holds the newest nonce of each node that waits for a renewal of its leases.
type nonces struct {
	mu      sync.Mutex
	waiting map[string]nonce // by node ID
}

// nonce is a node's request for a renewal. answer sends the renewal, and does not block.
type nonce struct {
	value  int64
	answer func(*api.LeaseRenewal)
}

func (n *nonces) put(nodeID string, asked nonce) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.waiting == nil {
		n.waiting = map[string]nonce{}
	}
	n.waiting[nodeID] = asked
}

// Leases returns the IDs of the nodes that wait for a renewal of their leases. The caller calls
// renew only if a leader with a quorum has noted these IDs afterwards, and the store has applied
// all that this leader had committed then. Otherwise the next call returns the nodes again.
func (d *Dispatcher) Leases() (nodeIDs []string, renew func()) {
	d.nonces.mu.Lock()
	asked := maps.Clone(d.nonces.waiting)
	d.nonces.mu.Unlock()
	return slices.Collect(maps.Keys(asked)), func() {
		d.nonces.mu.Lock()
		maps.DeleteFunc(d.nonces.waiting, func(id string, n nonce) bool { return asked[id].value == n.value })
		d.nonces.mu.Unlock()
		v := d.cfg.Store.View()
		for id, n := range asked {
			renewal := &api.LeaseRenewal{Nonce: n.value}
			for _, t := range v.TasksByNode(id) {
				isWanted := t.GetDesiredState() == api.TaskState_TASK_RUNNING
				if isWanted && t.GetSpec().Lease() > 0 && t.GetStatus().GetState() < api.TaskState_TASK_RUNNING {
					renewal.MayStart = append(renewal.MayStart, t.GetId())
				}
			}
			n.answer(renewal)
		}
	}
}
