package plane

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"warden"
	"warden/api"
	"warden/network"
)

// ports reserves the node's published ports by binding them, so that other programs on the host
// cannot use them. A program that bound a port first keeps it. For example, a service that
// publishes port 22 cannot lock the operator out of SSH.
type ports struct {
	held  map[port][]int    // the sockets that reserve each port; they receive nothing
	taken map[port]string   // ports that other programs use, with the publishing service's ID
	names map[string]string // service names, by ID
}

type port struct {
	protocol api.Protocol
	number   uint32
}

// passing is the VXLAN port that the node itself uses. Managers reject a service that publishes
// this port, but older versions accepted it.
var passing = port{api.Protocol_PROTOCOL_UDP, warden.PassPort}

func (p port) String() string {
	if p.protocol == api.Protocol_PROTOCOL_UDP {
		return fmt.Sprint(p.number, "/udp")
	}
	return fmt.Sprint(p.number, "/tcp")
}

// socketsMax limits the number of sockets that reserve ports. Further ports are only checked for
// conflicts, and are not reserved.
const socketsMax = 1024

// addressesMax limits the addresses at which one port is reserved. Honest managers list fewer.
const addressesMax = 2 * warden.AddedIPsMax

// rangeSocketsMax is like socketsMax, for the services with more than warden.FewPortsMax ports.
// They have a limit of their own, so that one range does not leave all other ports unreserved.
func rangeSocketsMax() int {
	var files unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_NOFILE, &files) != nil {
		return 0
	}
	return int(min(8*socketsMax, files.Cur/4))
}

// hold reserves the ports that s publishes on this node, and releases all others. local holds the
// IDs of the services that have tasks on this node. hold reports whether p.taken changed.
func (p *ports) hold(s *network.State, local map[string]bool) (changed bool) {
	want, before := map[port]string{}, p.taken
	p.taken, p.names = map[port]string{}, map[string]string{}
	for id, service := range s.Ports().Services {
		p.names[id] = service.GetName()
		for _, c := range service.GetPorts() {
			if c.GetMode() != api.PublishMode_PUBLISH_HOST || local[id] {
				want[port{c.GetProtocol(), c.GetPublished()}] = id
			}
		}
	}
	hasRanges := func(id string) bool { return len(s.Ports().Services[id].GetPorts()) > warden.FewPortsMax }
	room := map[bool]int{false: socketsMax, true: rangeSocketsMax()} // by hasRanges
	for at, sockets := range p.held {
		if want[at] == "" {
			closeAll(sockets)
			delete(p.held, at)
			continue
		}
		room[hasRanges(want[at])] -= len(sockets)
	}
	addresses := []netip.Addr{netip.AddrFrom4([4]byte{127, 0, 0, 1})}
	for _, peer := range s.Peers().Peers {
		for _, text := range peer.GetIps() {
			if ip, err := netip.ParseAddr(text); err == nil && ip.Unmap().Is4() && peer.GetNumber() == s.Settings.GetNumber() {
				addresses = append(addresses, ip.Unmap())
			}
		}
	}
	// An address can be listed twice, and the node's second socket would find the port taken.
	slices.SortFunc(addresses, netip.Addr.Compare)
	addresses = slices.Compact(addresses)
	addresses = addresses[:min(len(addresses), addressesMax)]
	for at, id := range want {
		if _, ok := p.held[at]; ok {
			continue
		}
		if at == passing { // reserving this port would keep the node's VXLAN device from opening it
			p.taken[at] = id
			continue
		}
		sockets, isFree := claim(at, addresses)
		switch {
		case !isFree:
			p.taken[at] = id
		case room[hasRanges(id)] > 0:
			room[hasRanges(id)] -= len(sockets)
			p.held[at] = sockets
			continue
		default:
			p.held[at] = nil
		}
		closeAll(sockets)
	}
	return !maps.Equal(p.taken, before)
}

// claim binds a port at each of the addresses. isFree is false if another program uses the port at
// any of them. Other errors are ignored.
func claim(at port, addresses []netip.Addr) (sockets []int, isFree bool) {
	kind := unix.SOCK_STREAM
	if at.protocol == api.Protocol_PROTOCOL_UDP {
		kind = unix.SOCK_DGRAM
	}
	for _, a := range addresses {
		s, err := unix.Socket(unix.AF_INET, kind|unix.SOCK_CLOEXEC, 0)
		if err != nil {
			continue
		}
		sockets = append(sockets, s)
		own := &unix.SockaddrInet4{Port: int(at.number), Addr: a.As4()}
		err = unix.Bind(s, own)
		// The port may be in use only by closed connections in TIME_WAIT.
		if errors.Is(err, unix.EADDRINUSE) && kind == unix.SOCK_STREAM {
			_ = unix.SetsockoptInt(s, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1)
			err = unix.Bind(s, own)
		}
		if errors.Is(err, unix.EADDRINUSE) {
			return sockets, false
		}
		// Connect a UDP socket, or it would swallow the datagrams that arrive while no task is
		// ready.
		if kind == unix.SOCK_DGRAM {
			_ = unix.Connect(s, &unix.SockaddrInet4{Port: 1, Addr: a.As4()})
		}
	}
	return sockets, true
}

func closeAll(sockets []int) {
	for _, s := range sockets {
		unix.Close(s)
	}
}

func (p *ports) close() {
	for _, sockets := range p.held {
		closeAll(sockets)
	}
	clear(p.held)
}

// list returns the published ports that other programs use.
func (p *ports) list() (all []*api.HostPort) {
	for at := range p.taken {
		all = append(all, &api.HostPort{Protocol: at.protocol, Port: at.number})
	}
	return all
}

// refusal returns an error if another program uses one of the ports that are published in host
// mode.
func (p *ports) refusal(published []*api.PortConfig) error {
	for _, c := range published {
		if at := (port{c.GetProtocol(), c.GetPublished()}); p.taken[at] != "" && c.GetMode() == api.PublishMode_PUBLISH_HOST {
			return warden.Errorf(warden.CodeInUse, "", "another program on this node uses port %s", at)
		}
	}
	return nil
}

// findings returns one finding for each service with ports that other programs use. A finding for
// each port of a range would push the node's other findings out of its answer.
func (p *ports) findings() (all []*api.NetworkFinding) {
	const shown = 8
	taken := map[string][]string{} // by the ID of the service
	for _, at := range slices.SortedFunc(maps.Keys(p.taken), func(a, b port) int {
		return cmp.Or(cmp.Compare(a.number, b.number), cmp.Compare(a.protocol, b.protocol))
	}) {
		taken[p.taken[at]] = append(taken[p.taken[at]], at.String())
	}
	for _, id := range slices.Sorted(maps.Keys(taken)) {
		n := len(taken[id])
		which := strings.Join(taken[id][:min(n, shown)], ", ")
		if n > shown {
			which += fmt.Sprintf(" and %d more", n-shown)
		}
		noun := "ports"
		if n == 1 {
			noun = "port"
		}
		all = append(all, &api.NetworkFinding{Class: "port", Text: fmt.Sprintf("another program on this host uses %s %s, so service %s does not answer there", noun, which, p.names[id]),
			Hint: "publish another port, or end the program"})
	}
	return all
}
