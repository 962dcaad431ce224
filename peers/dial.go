package peers

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/netip"
	"slices"
	"time"

	"warden"
	"warden/advertise"
	"warden/api"
	"warden/door"
)

// find returns the address and keys of a manager. It looks in the manager's record, then in the
// node's stored list of managers, and then in the unapplied entries of the raft log. The log is
// needed because nothing is applied before a leader is elected. A member that is being added or
// demoted may be in no list, although the election needs its vote.
func (p *Peers) find(id string) (*api.ManagerInfo, error) {
	v := p.store.View()
	if n := v.Node(id); n != nil && n.Address != "" {
		return Info(n), nil
	}
	if v.Tombstone(id) == nil {
		for _, i := range p.self.Known().GetManagers() {
			if i.NodeId == id {
				return i, nil
			}
		}
		if n := p.store.LoggedNode(id); n.GetAddress() != "" {
			return Info(n), nil
		}
	}
	return nil, warden.Errorf(warden.CodeUnavailable, "looking up manager "+id, "its address is not known")
}

// DialRaft connects to the raft door of a manager. A raft address is a node ID. The manager's key
// may have changed while this replica was down, so a currently valid leaf only needs the right ID
// and role, as at the door itself. A leaf that is not currently valid must have a pinned key.
func (p *Peers) DialRaft(ctx context.Context, id string) (net.Conn, error) {
	i, err := p.find(id)
	if err != nil {
		return nil, err
	}
	want := Expect(p.Trust(), i, true)
	want.AnyTime = true
	want.Logged = func(key [32]byte) bool { return p.store.Leader() == "" && p.store.LoggedNode(id).HasKey(key) }
	return p.reach(ctx, i, warden.DoorRaft, want)
}

// DialClock opens a connection for asking a manager for its time. It uses the raft door.
func (p *Peers) DialClock(ctx context.Context, id string) (net.Conn, error) {
	return p.DialRaft(ctx, id)
}

// places returns the addresses at which a manager may be reachable, the most likely first. They
// come from the manager's record, this node's stored list, the manager's own description, and the
// source of its connections. Each address is only a hint, because the handshake proves who answers.
func (p *Peers) places(i *api.ManagerInfo) []string {
	all := []string{i.Address}
	for _, known := range p.self.Known().GetManagers() {
		if known.NodeId == i.NodeId {
			all = append(all, known.Address)
		}
	}
	from := p.origins.last(i.NodeId)
	if from.IsLoopback() { // Every process on this host connects from loopback, so ignore it.
		from = netip.Addr{}
	}
	if n := p.store.View().Node(i.NodeId); n != nil {
		if said, err := (advertise.Host{Seen: from}).Address(n.GetDescription().GetAdvertise()); err == nil {
			all = append(all, said)
		}
	}
	if _, port, err := net.SplitHostPort(i.Address); err == nil && from.IsValid() {
		all = append(all, net.JoinHostPort(from.String(), port))
	}
	var out []string
	// Drop duplicates. Also drop loopback addresses, unless the manager's recorded address is one,
	// because they cannot lead to another host.
	for _, a := range all {
		if a != "" && !slices.Contains(out, a) && (a == i.Address || !isLoopback(a) || isLoopback(i.Address)) {
			out = append(out, a)
		}
	}
	return out
}

func isLoopback(address string) bool {
	host, _, _ := net.SplitHostPort(address)
	ip, err := netip.ParseAddr(host)
	return err == nil && ip.IsLoopback()
}

// nextPlace is how long reach waits for one address before it also dials the next.
const nextPlace = time.Second

// reach dials the possible addresses of a manager, and returns the first connection on which the
// manager has proved its identity.
func (p *Peers) reach(ctx context.Context, i *api.ManagerInfo, through string, want door.Expect) (net.Conn, error) {
	places := p.places(i)
	if len(places) == 1 {
		c, err := door.DialCurrent(ctx, places[0], through, p.self.Certificate, want)
		if err != nil {
			return nil, err
		}
		return c, nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type answer struct {
		conn *tls.Conn
		err  error
	}
	answers := make(chan answer, len(places))
	dial := func(at string) {
		c, err := door.DialCurrent(ctx, at, through, p.self.Certificate, want)
		answers <- answer{c, err}
	}
	var errs []error
	next := time.NewTimer(0)
	defer next.Stop()
	for begun := 0; len(errs) < len(places); {
		select {
		case <-next.C:
			if begun < len(places) {
				go dial(places[begun]) // ends with ctx
				begun++
				next.Reset(nextPlace)
			}
		case a := <-answers:
			if a.err == nil {
				go func(left int) { // Close the connections that succeed later.
					for range left {
						if late := <-answers; late.err == nil {
							late.conn.Close()
						}
					}
				}(begun - len(errs) - 1)
				return a.conn, nil
			}
			errs = append(errs, a.err)
			next.Reset(0)
		}
	}
	return nil, warden.Recode(cmp.Or(warden.CodeOf(errs[0]), warden.CodeUnavailable), "", errors.Join(errs...))
}
