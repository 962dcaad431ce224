package plane

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"

	"warden"
	"warden/api"
	"warden/network"
)

// ports are the published ports that this node answers, held against other programs of the host as a server would hold them. Where a program
// was first, it keeps its port: a service that publishes the port of SSH locks nobody out.
type ports struct {
	held  map[port][]int    // sockets that take nothing
	taken map[port]string   // by another program, and the service that publishes it
	names map[string]string // of services
}

type port struct {
	protocol api.Protocol
	number   uint32
}

// passing is a port of the node's own. No manager takes a service that publishes it, but older ones did.
var passing = port{api.Protocol_PROTOCOL_UDP, warden.PassPort}

func (p port) String() string {
	if p.protocol == api.Protocol_PROTOCOL_UDP {
		return fmt.Sprint(p.number, "/udp")
	}
	return fmt.Sprint(p.number, "/tcp")
}

// socketsMax bounds the sockets that hold ports. What is beyond is only looked at.
const socketsMax = 1024

// hold makes the ports those that s publishes here, local being the services that have tasks on this node. It returns whether others are taken
// than before.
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
	for at, sockets := range p.held {
		if want[at] == "" {
			closeAll(sockets)
			delete(p.held, at)
		}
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
	for at, id := range want {
		if _, ok := p.held[at]; ok {
			continue
		}
		if at == passing { // held here, the node could not open it itself
			p.taken[at] = id
			continue
		}
		sockets, isFree := claim(at, addresses)
		switch {
		case !isFree:
			p.taken[at] = id
		case len(p.held)*len(addresses) < socketsMax:
			p.held[at] = sockets
			continue
		default:
			p.held[at] = nil
		}
		closeAll(sockets)
	}
	return !maps.Equal(p.taken, before)
}

// claim binds a port at each of the addresses. It is not free if a program has one of them; any other trouble does not count.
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
		if errors.Is(err, unix.EADDRINUSE) && kind == unix.SOCK_STREAM { // perhaps by connections alone that have ended
			_ = unix.SetsockoptInt(s, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1)
			err = unix.Bind(s, own)
		}
		if errors.Is(err, unix.EADDRINUSE) {
			return sockets, false
		}
		if kind == unix.SOCK_DGRAM { // else it would swallow what comes while no task is ready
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

// list returns the ports that are taken.
func (p *ports) list() (all []*api.HostPort) {
	for at := range p.taken {
		all = append(all, &api.HostPort{Protocol: at.protocol, Port: at.number})
	}
	return all
}

// refusal returns why a task cannot have the ports that its service publishes on the nodes of its tasks alone.
func (p *ports) refusal(published []*api.PortConfig) error {
	for _, c := range published {
		if at := (port{c.GetProtocol(), c.GetPublished()}); p.taken[at] != "" && c.GetMode() == api.PublishMode_PUBLISH_HOST {
			return warden.Errorf(warden.CodeInUse, "", "another program on this node uses port %s", at)
		}
	}
	return nil
}

func (p *ports) findings() (all []*api.NetworkFinding) {
	for _, at := range slices.SortedFunc(maps.Keys(p.taken), func(a, b port) int { return int(a.number) - int(b.number) }) {
		all = append(all, &api.NetworkFinding{Class: "port", Text: fmt.Sprintf("another program on this host uses port %s, so service %s does not answer there", at, p.names[p.taken[at]]),
			Hint: "publish another port, or end the program"})
	}
	return all
}
