package daemon

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"slices"
	"time"

	"warden"
	"warden/api"
	"warden/door"
	"warden/peers"
)

// ownTime is how long a manager's node waits for its own manager to catch up with a leader. An election takes about a second.
const ownTime = 3 * time.Second

// dial reaches the next manager's node door.
func (d *Daemon) dial(ctx context.Context, silent string) (net.Conn, string, error) {
	d.mu.Lock()
	i, m := d.identity, d.manager
	d.mu.Unlock()
	if i == nil {
		return nil, "", warden.Errorf(warden.CodeUninitialized, "dialling a manager", "the node has left its cluster")
	}
	id, _ := i.now()
	l, stale := i.known()
	if m != nil && m.CaughtUpSince(time.Now().Add(-warden.PinStale)) { // one that is evicted while it is cut off never is again
		if fresh := m.Managers(); len(fresh.Managers) > 0 {
			l, stale = fresh, false
		}
	}
	order := dialOrder(l.Managers, silent, id.NodeID)
	var errs []error
	for _, info := range order {
		if info.NodeId == id.NodeID {
			info = api.Clone(info)
			info.Address = d.addresses.self(info.Address)
		}
		if m != nil && info.NodeId == id.NodeID && len(order) == 1 { // beside others it is the last resort
			ready, cancel := context.WithTimeout(ctx, ownTime)
			m.AwaitReady(ready) // it refuses every node before
			cancel()
		}
		want := peers.Expect(i.trust(l), info, stale)
		want.AnyTime = m != nil // after a reset of the time, managers renew at managers whose leaves are not valid yet
		conn, err := door.Dial(ctx, info.Address, warden.DoorNode, i.certificate(), want)
		if err == nil {
			if !stale { // A loose match does not count as contact with the cluster. The session counts: it brings a new list of managers.
				i.heard()
			}
			session, err := awaitGreeting(ctx, conn, info.Address)
			if err != nil { // The other managers have the same record, and would refuse, too.
				d.attempts.ended(err)
				return nil, "", err
			}
			d.attempts.ended()
			return session, info.NodeId, nil
		}
		errs = append(errs, err)
		if ctx.Err() != nil {
			break
		}
	}
	d.attempts.ended(errs...)
	if len(errs) == 0 {
		return nil, "", warden.Errorf(warden.CodeUnavailable, "dialling a manager", "no manager is known")
	}
	return nil, "", warden.Recode(warden.CodeOf(errs[0]), "dialling a manager", errors.Join(errs...))
}

// dialOrder shuffles the managers. One that fell silent comes after the others: if it still hangs, it costs warden.HandshakeTimeout.
// This node's own comes last: it may be cut off, or not be a manager any more.
func dialOrder(managers []*api.ManagerInfo, silent, own string) []*api.ManagerInfo {
	order := slices.Clone(managers)
	rand.Shuffle(len(order), func(a, b int) { order[a], order[b] = order[b], order[a] })
	rank := map[string]int{silent: 1, own: 2}
	slices.SortStableFunc(order, func(a, b *api.ManagerInfo) int { return rank[a.NodeId] - rank[b.NodeId] })
	return order
}
