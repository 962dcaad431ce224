package manager

import (
	"context"
	"net/netip"
	"strconv"
	"time"

	"warden"
	"warden/advertise"
	"warden/api"
	"warden/store"
)

// addressPeriod is how often a manager checks whether the address in its record is still right. A
// new address is announced only after two consecutive checks have found it, because a host may get
// its addresses one after the other.
const addressPeriod = 2 * time.Second

// keepAddress updates this manager's record whenever the manager's address changes, until ctx ends.
func (m *Manager) keepAddress(ctx context.Context) error {
	if m.cfg.Address == nil {
		return nil
	}
	tick := time.NewTicker(addressPeriod)
	defer tick.Stop()
	for last := ""; ; {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		n := m.store.View().Node(m.cfg.NodeID)
		if !m.lease.Ready() || n.EffectiveRole() != api.Role_ROLE_MANAGER || n.Address == "" || store.Paused(m.store.View()) != nil {
			continue
		}
		next := m.cfg.Address(n.Address)
		if next == n.Address || next != last {
			last = next
			continue
		}
		if err := m.readdress(ctx, n, next); err != nil {
			m.logger.Warn("failed to announce this manager's new address", "address", next, "error", err)
			continue
		}
		m.logger.Info("announced this manager's new address", "address", next, "before", n.Address)
	}
}

func (m *Manager) readdress(ctx context.Context, n *api.Node, address string) error {
	ctx, cancel := context.WithTimeout(ctx, addressPeriod)
	defer cancel()
	next := api.Clone(n)
	next.Address = address
	res, err := m.peers.Propose(ctx, m.command("address", "announce address", store.Put(next, n.Meta.Version)))
	if err != nil {
		return err
	}
	return m.admission.Seen(ctx, res)
}

// completed implements control.Config.Address. It returns the address of a node that is being
// promoted, from the address that the node reports and the IP address that a manager saw it connect
// from.
func completed(given, seen string) (string, error) {
	ip, _ := netip.ParseAddr(seen)
	return advertise.Host{Port: strconv.Itoa(warden.DefaultPort), Seen: ip.Unmap()}.Address(given)
}
