package logforward

import (
	"context"
	"net"
	"net/netip"
	"slices"

	"warden/internal/chans"
	"warden/internal/network/egress"
)

// limit is the egress list of a zone. It is stored, because the next daemon resumes the feeds
// before a manager has sent the zone's policy. A limit never changes.
type limit struct {
	Entries []string
	// Exempt has the destinations that an admin has chosen and that no deployer can use: the one
	// for the whole zone, and those that only protected services are allowed.
	Exempt []string

	list *egress.List
}

// setLimit takes the egress list from the current policy, and cuts the connections that the list
// forbids. The caller holds mu.
func (f *Forwarder) setLimit() {
	delete(f.limits, f.zone)
	if list := f.policy.EgressList(); list != nil {
		var exempt []string
		for _, s := range f.policy.GetProtectedServices() {
			exempt = append(exempt, s.GetLogDestinations()...)
		}
		exempt = slices.DeleteFunc(exempt, func(d string) bool { return slices.Contains(f.policy.GetLogDestinations(), d) })
		f.limits[f.zone] = &limit{f.policy.GetEgressAllowed(), append(exempt, f.policy.GetLogForward()), list}
	}
	chans.Notify(f.grown)
	for destination, l := range f.links {
		f.cutIfForbidden(l, destination)
	}
}

// resumeLimits takes the stored limits of the zones whose policy is unknown. The caller holds mu.
func (f *Forwarder) resumeLimits(stored map[string]*limit) {
	for zone, l := range stored {
		if l != nil && zone != f.zone {
			f.limits[zone] = &limit{l.Entries, l.Exempt, egress.New(true, l.Entries)}
		}
	}
}

// refusal returns an error unless the zones of all feeds of a link allow an address of the link's
// destination. The caller holds mu.
func (f *Forwarder) refusal(l *link, destination string, to netip.AddrPort) error {
	call := egress.Call(to, egress.TCP)
	for zone, limit := range f.limits {
		if l.zones[zone] > 0 && !slices.Contains(limit.Exempt, destination) && !limit.list.Allows(call) {
			return egress.Refusal(zone, call)
		}
	}
	return nil
}

// cutIfForbidden resets the link's connection if refusal forbids its address. The link keeps the
// unsent lines, and dials again. The caller holds mu.
func (f *Forwarder) cutIfForbidden(l *link, destination string) {
	if l.server != nil && f.refusal(l, destination, l.server.RemoteAddr().(*net.TCPAddr).AddrPort()) != nil {
		_ = l.server.SetLinger(0) // Otherwise the kernel would still send its buffer.
		l.server.Close()
		l.server = nil
	}
}

// connect dials the link's destination within the egress lists.
func (f *Forwarder) connect(ctx context.Context, l *link, destination string) (connection, error) {
	c, err := dial(ctx, destination, f.cfg, func(to netip.AddrPort) error {
		f.mu.Lock()
		defer f.mu.Unlock()
		return f.refusal(l, destination, to)
	})
	if s, ok := c.(*server); ok {
		f.mu.Lock()
		defer f.mu.Unlock()
		l.server = s.tcp.Conn.(*net.TCPConn)
		f.cutIfForbidden(l, destination) // A list may have changed during the dial.
	}
	return c, err
}
