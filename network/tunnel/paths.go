package tunnel

import (
	"net"
	"net/netip"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// A peer is busy for busyTime after its counters grew by busyBytes between two reads. Probes
	// alone stay below busyBytes.
	busyBytes = 8 << 20
	busyTime  = 30 * time.Minute

	sealCost = 32 // WireGuard's header and authentication tag, in bytes
	padding  = 16 // WireGuard pads packets to a multiple of this size
)

// Path is the way to a peer that may carry packets above UsualMTU.
type Path struct {
	Gateway  string         // the peer's address inside the tunnel
	Endpoint netip.AddrPort // the peer's address outside the tunnel
	MTU      int            // the MTU of the tunnel device
	SentMiB  int64          // how much this node has sent to the peer
}

// Paths returns the paths that are worth a probe, by node ID. It lists only peers with a session,
// so that probes open no tunnel. If tunnels open on demand, it lists only busy peers, so that
// probes keep no idle tunnel open.
func (t *Tunnels) Paths() map[string]Path {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.mtu <= UsualMTU {
		return nil
	}
	paths := map[string]Path{}
	for id, p := range t.peers {
		if p.way == nil || len(t.peers) > keptPeers && !t.isBusy(p) {
			continue
		}
		if c := p.way.contacts[keyOf(p, p.way.epoch)]; c != nil && c.hasSession {
			paths[id] = Path{Gateway: p.GetAddress(), Endpoint: c.at, MTU: t.mtu, SentMiB: c.sent >> 20}
		}
	}
	return paths
}

func (t *Tunnels) isBusy(p *peer) bool {
	return slices.ContainsFunc(t.devices, func(d *device) bool {
		c := d.contacts[keyOf(p, d.epoch)]
		return c != nil && time.Since(c.busy) < busyTime
	})
}

// Unfragmented returns the largest packet in the tunnel that no router is known to fragment. The
// result is between UsualMTU and p.MTU. roundTrip must wait for an answer from the peer.
//
// WireGuard lets routers fragment its packets, so a probe inside the tunnel passes a small link
// unnoticed. Unfragmented therefore sends a datagram of zeros that must not be fragmented. The peer
// ignores it, and a router before a smaller link tells the kernel that link's MTU.
func (p Path) Unfragmented(roundTrip func()) int {
	conn, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(p.Endpoint))
	if err != nil {
		return UsualMTU
	}
	defer conn.Close()
	raw, err := conn.SyscallConn()
	if err != nil {
		return UsualMTU
	}
	level, discover, known := unix.IPPROTO_IP, unix.IP_MTU_DISCOVER, unix.IP_MTU
	if p.Endpoint.Addr().Is6() {
		level, discover, known = unix.IPPROTO_IPV6, unix.IPV6_MTU_DISCOVER, unix.IPV6_MTU
	}
	limit := func() int {
		mtu := 0 // after an error, the result is UsualMTU
		_ = raw.Control(func(fd uintptr) {
			if unix.SetsockoptInt(int(fd), level, discover, unix.IP_PMTUDISC_DO) == nil {
				mtu, _ = unix.GetsockoptInt(int(fd), level, known)
			}
		})
		return unpadded(max(UsualMTU, min(p.MTU, mtu-mtuCost)))
	}
	_, _ = conn.Write(make([]byte, limit()+sealCost))
	roundTrip()
	return limit()
}

// unpadded rounds a size down to one that WireGuard does not pad; see packets.MTU.
func unpadded(size int) int { return size - size%UsualMTU%padding }
