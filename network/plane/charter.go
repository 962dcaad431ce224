package plane

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"warden/api"
	"warden/guard"
	"warden/internal/chans"
)

// Ledger has the verified charter and the zone keys of a guarded node. Package guard/ledger
// implements it.
type Ledger interface {
	Charter() *guard.Charter
	Keys() *guard.Keys
	// Watch calls f after each change of the charter or the keys.
	Watch(f func()) (stop func())
}

// charterBytesMax bounds an api.PlaneCharter. It is above package guard's limits.
const charterBytesMax = 1 << 30

// delivery tracks which charter the network process has.
type delivery struct {
	dials atomic.Int64  // counts the connections, each of which may lead to a new process
	due   chan struct{} // signals that the process may lack the current charter
	stop  func()        // ends deliverCharters

	mu   sync.Mutex // guards last, and keeps the deliveries in order
	last delivered
}

type delivered struct {
	charter *guard.Charter
	keys    *guard.Keys
	dials   int64
}

// deliverCharters gives each new charter to the process, and the charter to each new process, until
// ctx ends.
func (c *Client) deliverCharters(ctx context.Context) {
	defer c.cfg.Guard.Watch(func() { chans.Notify(c.delivery.due) })()
	for {
		var again <-chan time.Time
		if err := c.call(ctx, c.deliverCharter); err != nil && ctx.Err() == nil {
			c.cfg.Logger.Error("could not give the charter to the network process; trying again", "error", err)
			again = time.After(mendTime)
		}
		select {
		case <-ctx.Done():
			return
		case <-c.delivery.due:
		case <-again:
		}
	}
}

// deliverCharter returns nil once the process has the current charter, or if the node is not
// guarded.
func (c *Client) deliverCharter(ctx context.Context) error {
	if c.cfg.Guard == nil {
		return nil
	}
	d := &c.delivery
	d.mu.Lock()
	defer d.mu.Unlock()
	now := delivered{c.cfg.Guard.Charter(), c.cfg.Guard.Keys(), d.dials.Load()}
	if now == d.last {
		return nil
	}
	_, err := c.remote.Guard(ctx, planeCharter(now.charter, now.keys), grpc.MaxCallSendMsgSize(charterBytesMax))
	if err == nil {
		d.last = now
	}
	return err
}

// CharterLag says why the host's network may still allow something that the current charter
// forbids. It returns "" if the network follows the charter.
func (c *Client) CharterLag(ctx context.Context) string {
	var status *api.PlaneStatus
	if err := c.call(ctx, func(ctx context.Context) (err error) {
		if err = c.deliverCharter(ctx); err == nil {
			status, err = c.remote.Hello(ctx, &api.PlaneHello{Version: c.cfg.Version})
		}
		return err
	}); err != nil {
		return "the network process does not answer: " + err.Error()
	}
	if status.GetVersion() != c.cfg.Version { // An older process reports no lag.
		return "the network process has another version than the daemon; restart the daemon"
	}
	return status.GetLag()
}

// planeCharter returns what the network process may know. Of the zone key, the process gets only
// the preshared key, which opens no secret.
func planeCharter(c *guard.Charter, keys *guard.Keys) *api.PlaneCharter {
	if c.Length() == 0 {
		return &api.PlaneCharter{}
	}
	rules := c.Rules()
	p := &api.PlaneCharter{Zone: c.Zone(), AddressPools: rules.GetAddressPools(), HostPorts: rules.GetHostPorts(), Networks: c.Networks()}
	p.EgressListed, p.EgressAllowed = rules.GetTaskPolicy().GetEgressListed(), rules.GetTaskPolicy().GetEgressAllowed()
	p.Ipv6Allowed = rules.GetTaskPolicy().GetIpv6Allowed()
	if keys != nil {
		p.PresharedKey, _ = keys.Tunnel(rules.GetKey()) // the process reports a missing key
	}
	for _, o := range c.AllOrders() {
		if o.Spec != nil {
			p.Orders = append(p.Orders, o.Spec)
		}
	}
	return p
}
