package tunnel

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"warden/api"
	"warden/internal/namelist"
)

// WireGuard has one endpoint for a peer, and replaces it by the source of each valid packet. This
// file chooses the endpoint until such a packet arrives, and again when the packets stop.

const (
	// dialTime is how long an address has to answer before the next one is tried. WireGuard repeats
	// a handshake within 5.4 s.
	dialTime = 5500 * time.Millisecond
	// lostTime replaces dialTime for an address that has a session. A peer answers data within 10
	// s.
	lostTime = 20 * time.Second

	// handshakeBytes is the size of a handshake's first message. If fewer bytes were sent between
	// two reads of the counters, they were keepalives, which get no answer.
	handshakeBytes = 148
)

// contact records where a device dials one peer, and whether the peer answers.
type contact struct {
	at    netip.AddrPort // the endpoint to which the device sends
	heard netip.AddrPort // the source of the peer's last packet
	named netip.AddrPort // the peer's address according to managers when at was chosen

	added      time.Time // when the device learned the peer's key
	arrived    time.Time // when the counters last showed a new packet from the peer
	unanswered time.Time // when the peer stopped answering; zero if no answer is expected
	busy       time.Time // when the counters last grew by busyBytes
	hasSession bool

	received, sent int64 // the byte counters at the last read
}

// contact returns the contact for a peer's key, and creates it if there is none.
func (d *device) contact(key wgtypes.Key) *contact {
	if d.contacts[key] == nil {
		d.contacts[key] = &contact{added: time.Now()}
	}
	return d.contacts[key]
}

// update records the engine's counters for the peer. It reports whether a packet has arrived since
// the last call. The engine's counters restart at 0 when the peer is added again.
func (c *contact) update(p wgtypes.Peer, now time.Time) (arrived bool) {
	arrived = p.ReceiveBytes != c.received && p.ReceiveBytes > 0
	sent := p.TransmitBytes - c.sent
	if sent+p.ReceiveBytes-c.received >= busyBytes {
		c.busy = now
	}
	c.received, c.sent, c.hasSession = p.ReceiveBytes, p.TransmitBytes, now.Sub(p.LastHandshakeTime) < fresh
	if arrived {
		c.at, c.heard, c.arrived = endpointOf(p), endpointOf(p), now
	}
	keeps := p.PersistentKeepaliveInterval > 0
	switch {
	case arrived && c.hasSession, sent == 0 && !keeps:
		c.unanswered = time.Time{}
	case c.unanswered.IsZero() && (sent >= handshakeBytes || keeps && !c.hasSession):
		c.unanswered = now
	}
	return arrived
}

// advance switches to the next of the endpoints if the current one has timed out. It also tries the
// source of the peer's last packet, because a peer behind a NAT is reachable only there.
func (c *contact) advance(endpoints []netip.AddrPort, now time.Time) {
	patience := dialTime
	if c.hasSession && c.at == c.heard {
		patience = lostTime
	}
	if c.unanswered.IsZero() || now.Sub(c.unanswered) < patience {
		return
	}
	if c.heard.IsValid() && !slices.Contains(endpoints, c.heard) {
		endpoints = append(slices.Clip(endpoints), c.heard)
	}
	if len(endpoints) > 0 {
		c.at, c.unanswered = endpoints[(slices.Index(endpoints, c.at)+1)%len(endpoints)], now
	}
}

// redial makes each device try the next address of every peer that does not answer. It reports
// whether the next call of Mend should check the peers again. A node with many peers requests that
// only while it is trying addresses, because reading all peers is slow.
func (t *Tunnels) redial() (again bool) {
	for _, p := range t.peers {
		for _, d := range t.devices {
			c := d.contacts[keyOf(p, d.epoch)]
			if c == nil {
				continue
			}
			endpoints := t.endpoints(d, p)
			c.advance(endpoints, time.Now())
			hasChoice := len(endpoints) > 1 || c.heard.IsValid() && !slices.Contains(endpoints, c.heard)
			again = again || hasChoice && (len(t.peers) <= keptPeers || !c.unanswered.IsZero())
		}
	}
	return again
}

// Silence returns a finding if a node to which this node has been sending does not answer on the
// tunnel. Unlike Check, it leaves the session alone, so it knows only what Mend has last read.
func (t *Tunnels) Silence(nodeID string) *api.NetworkFinding {
	t.mu.Lock()
	defer t.mu.Unlock()
	// Let the next Mend read the counters. With many peers that is slow, so it happens less often.
	if len(t.peers) <= keptPeers || time.Since(t.looked) > lostTime/2 {
		t.settled = false
	}
	if p := t.peers[nodeID]; p != nil && p.way != nil {
		c := p.way.contacts[keyOf(p, p.way.epoch)]
		if c != nil && c.hasSession && t.looked.Sub(c.arrived) < lostTime {
			return nil
		}
	}
	finding := t.whySilent(nodeID)
	finding.PeerId = nodeID
	return finding
}

// endpoint returns the address and port to which a device should send the packets for a peer.
func (t *Tunnels) endpoint(d *device, p *peer) netip.AddrPort {
	c, port := d.contact(keyOf(p, d.epoch)), portOf(p, d.epoch)
	seen := parseAll(p.GetIps())
	if len(seen) == 0 {
		return c.at
	}
	named := netip.AddrPortFrom(seen[0], port)
	if hasMoved := c.named.IsValid() && c.named != named; hasMoved || !c.at.IsValid() {
		if hasMoved {
			c.heard = netip.AddrPort{}
		}
		c.at, c.unanswered = netip.AddrPortFrom(t.usualAddress(p), port), time.Time{}
	}
	c.named = named
	return c.at
}

// usualAddress returns the peer's address from which a device has received packets, or else the
// peer's most likely address.
func (t *Tunnels) usualAddress(p *peer) netip.Addr {
	all := addresses(t.self, p.NetworkPeer, t.pools)
	for _, d := range slices.Backward(t.devices) {
		if c := d.contacts[keyOf(p, d.epoch)]; c != nil && slices.Contains(all, c.heard.Addr()) {
			return c.heard.Addr()
		}
	}
	if len(all) == 0 {
		return netip.Addr{}
	}
	return all[0]
}

// endpoints returns all addresses of a peer, with the port of its key for this device.
func (t *Tunnels) endpoints(d *device, p *peer) (all []netip.AddrPort) {
	for _, ip := range addresses(t.self, p.NetworkPeer, t.pools) {
		all = append(all, netip.AddrPortFrom(ip, portOf(p, d.epoch)))
	}
	return all
}

// addresses returns the addresses at which the node self may reach peer p, the most likely first.
//
// Two nodes that share an address are behind the same NAT. The shared address then comes last,
// because most NATs do not loop packets back. Only in this case does a node dial the peer's
// self-reported addresses, so a peer cannot aim the handshakes of the whole cluster at a host of
// its choice.
func addresses(self, p *api.NetworkPeer, pools []string) (all []netip.Addr) {
	own := parseAll(self.GetIps())
	var shared []netip.Addr
	for _, ip := range parseAll(p.GetIps()) {
		if slices.Contains(own, ip) {
			shared = append(shared, ip)
		} else {
			all = append(all, ip)
		}
	}
	if len(shared) == 0 {
		return all
	}
	// Skip addresses that this node has too, such as that of Docker's bridge, which is the same on
	// all hosts.
	own = append(own, parseAll(self.GetSaidIps())...)
	for _, ip := range parseAll(p.GetSaidIps()) {
		isTask := slices.ContainsFunc(pools, func(text string) bool {
			pool, err := netip.ParsePrefix(text)
			return err == nil && pool.Contains(ip)
		})
		// A NAT hides only IPv4 addresses. IPv6 candidates would delay dialling the shared address.
		isCandidate := ip.Is4() && ip.IsGlobalUnicast() && !isTask
		if isCandidate && !slices.Contains(own, ip) && !slices.Contains(all, ip) {
			all = append(all, ip)
		}
	}
	return append(all, shared...)
}

// parseAll returns the distinct addresses among texts.
func parseAll(texts []string) (all []netip.Addr) {
	for _, text := range texts {
		// The zone of an IPv6 address can be any text, also further lines for wireguard-go.
		if ip, err := netip.ParseAddr(text); err == nil && ip.Zone() == "" && !slices.Contains(all, ip.Unmap()) {
			all = append(all, ip.Unmap())
		}
	}
	return all
}

// endpointOf returns the peer's current endpoint, or the zero value if it has none.
func endpointOf(p wgtypes.Peer) netip.AddrPort {
	if p.Endpoint == nil {
		return netip.AddrPort{}
	}
	at := p.Endpoint.AddrPort()
	return netip.AddrPortFrom(at.Addr().Unmap(), at.Port())
}

// list formats the first five items, separated by commas, and the number of remaining items.
func list[T any](items []T) string {
	var texts []string
	for _, item := range items {
		texts = append(texts, fmt.Sprint(item))
	}
	return namelist.Some(texts, 5)
}
