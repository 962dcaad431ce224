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

// find returns how to reach a manager: by its record, by what the node knew before the replica had it, or by what the log says, of
// which nothing is applied before a leader is elected: a member that is being added or demoted may be on no list, and its vote is needed.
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

// DialRaft resolves a raft address, which is a node ID. A peer's key may have changed while this replica was down: it is
// pinned for a leaf that is not valid now, and otherwise ID and role decide, as on the door itself.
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

// DialClock is DialRaft for a question for the time.
func (p *Peers) DialClock(ctx context.Context, id string) (net.Conn, error) {
	return p.DialRaft(ctx, id)
}

// places returns where a manager may be, the likeliest first: where its record says, where this node knew it, where it says itself that it
// is, and where its connections come from. Each is a hint only: the handshake proves who is there.
func (p *Peers) places(i *api.ManagerInfo) []string {
	all := []string{i.Address}
	for _, known := range p.self.Known().GetManagers() {
		if known.NodeId == i.NodeId {
			all = append(all, known.Address)
		}
	}
	from := p.origins.last(i.NodeId)
	if from.IsLoopback() { // of all who are on this host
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
	for _, a := range all { // this host's own loopback is no place of another host's manager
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

// nextPlace is how long a manager has to answer at one place before the next is tried beside it.
const nextPlace = time.Second

// reach dials a manager wherever it may be, and returns the first connection on which it has proved who it is.
func (p *Peers) reach(ctx context.Context, i *api.ManagerInfo, through string, want door.Expect) (net.Conn, error) {
	places := p.places(i)
	if len(places) == 1 {
		c, err := door.Dial(ctx, places[0], through, p.self.Certificate(), want)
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
		c, err := door.Dial(ctx, at, through, p.self.Certificate(), want)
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
				go func(left int) { // those that come too late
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
