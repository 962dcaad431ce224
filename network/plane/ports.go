package plane

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"warden"
	"warden/api"
	"warden/network"
	"warden/network/ready"
	"warden/network/rules"
)

// ports decides who has each published port of the node. Warden's own listeners come first. Next
// comes a program of the host that had the port before the service, even while the program
// restarts. For example, a service that publishes port 22 cannot lock the operator out of SSH. All
// other ports go to their services, and ports binds them so that no program can open them later.
type ports struct {
	held     map[port][]int       // the sockets that reserve each port; they receive nothing
	taken    map[port]withheld    // the ports that services do not get
	heldIPv6 map[port]reservation // like held; nil while the zone forbids IPv6
	// single addresses at which programs keep a port, with the service's ID
	beside   map[place]string
	programs programs
	census   *census // the newest one, or nil
	// the ports of the open tunnels, which may be from before a change. A census reads this map and
	// programs.daemon, so replace these maps instead of changing them.
	tunnels map[port]bool

	// learn sets the next fields from the network state.
	names     map[string]string // service names, by ID
	published map[port]bool
	addresses []netip.Addr // the addresses at which ports are reserved
	path      api.DataPath
	// allowsIPv6 is the zone's setting, and not Host.HasIPv6, because a port must be withheld
	// before the rules have IPv6.
	allowsIPv6 bool
}

// withheld says which service does not get a port, and who has the port instead.
type withheld struct {
	service string // ID
	holder  api.PortHolder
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

func (p port) compare(o port) int {
	return cmp.Or(cmp.Compare(p.number, o.number), cmp.Compare(p.protocol, o.protocol))
}

func (p port) message() *api.HostPort { return &api.HostPort{Protocol: p.protocol, Port: p.number} }

// portList returns the ports of a set in order.
func portList[T any](set map[port]T) (all []*api.HostPort) {
	for _, at := range slices.SortedFunc(maps.Keys(set), port.compare) {
		all = append(all, at.message())
	}
	return all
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

// learn reads the published ports and the node's addresses from the network state.
func (p *ports) learn(s *network.State) {
	p.names, p.published, p.path = map[string]string{}, map[port]bool{}, api.DataPathOf(s.Settings.GetDataPathPort())
	p.allowsIPv6 = s.Settings.GetIpv6Allowed()
	for id, service := range s.Ports().Services {
		p.names[id] = service.GetName()
		for _, c := range service.GetPorts() {
			p.published[port{c.GetProtocol(), c.GetPublished()}] = true
		}
	}
	addresses := []netip.Addr{netip.AddrFrom4([4]byte{127, 0, 0, 1})}
	for _, peer := range s.Peers().Peers {
		if peer.GetNumber() != s.Settings.GetNumber() {
			continue
		}
		for _, text := range peer.GetIps() {
			if ip, err := netip.ParseAddr(text); err == nil && ip.Unmap().Is4() {
				addresses = append(addresses, ip.Unmap())
			}
		}
	}
	// An address can be listed twice, and the node's second socket would find the port taken.
	slices.SortFunc(addresses, netip.Addr.Compare)
	addresses = slices.Compact(addresses)
	p.addresses = addresses[:min(len(addresses), addressesMax)]
}

// isOwn reports whether Warden itself needs the port.
func (p *ports) isOwn(at port) bool {
	return p.programs.daemon[at] || p.tunnels[at] || at == passing || at.protocol == api.Protocol_PROTOCOL_UDP && p.path.Has(at.number)
}

// isWhole reports whether a program at this place keeps the port on all addresses of the host. At
// any other place, such as the bridge of virtual machines, the program keeps only that address.
func (p *ports) isWhole(at place) bool {
	return at.address == netip.IPv4Unspecified() || slices.Contains(p.addresses, at.address)
}

// watch notes the ports on which the programs of the host listen. It waits at most censusWait for a
// census. If the census takes longer, a later call notes its result.
func (p *ports) watch() {
	defer p.programs.save()
	if last := p.census; last != nil {
		if !last.isDone() {
			return
		}
		if p.note(last); time.Now().Before(last.next) {
			return
		}
	}
	select {
	case <-p.beginCensus().done:
		p.note(p.census)
	case <-time.After(censusWait):
	}
}

// note passes the result of a finished census to p.programs, once.
func (p *ports) note(c *census) {
	if c.isNoted {
		return
	}
	c.isNoted, p.programs.blind = true, c.err
	var present []ready.Listener
	for _, l := range c.programs {
		at := placeOf(l)
		_, isHeld := p.held[at.port]
		switch {
		case p.isOwn(at.port):
		case at.address.Is6():
			if !p.isLateOverIPv6(l) {
				present = append(present, l)
			}
		case p.isWhole(at) && isHeld: // the service was first
		case p.isWhole(at) || !at.address.IsLoopback():
			// no service answers on other loopback addresses
			present = append(present, l)
		}
	}
	p.programs.note(present, func(at place) bool { return p.published[at.port] && p.isOffered(at.address) }, time.Now())
}

// kept returns the ports that programs keep on all addresses.
func (p *ports) kept() map[port]api.PortHolder {
	kept := map[port]api.PortHolder{}
	for at, had := range p.programs.had {
		switch {
		case !p.isWhole(at):
		case had.isPresent:
			kept[at.port] = api.PortHolder_PORT_HOLDER_PROGRAM
		default:
			kept[at.port] = cmp.Or(kept[at.port], api.PortHolder_PORT_HOLDER_ABSENT_PROGRAM)
		}
	}
	return kept
}

// hold reserves the ports that s publishes on this node, and releases all others. local holds the
// IDs of the services that have tasks on this node. hold reports whether p.taken changed.
func (p *ports) hold(s *network.State, local map[string]bool) (changed bool) {
	p.learn(s)
	want, before, isNew := map[port]string{}, p.taken, false
	for id, service := range s.Ports().Services {
		for _, c := range service.GetPorts() {
			if at := (port{c.GetProtocol(), c.GetPublished()}); c.GetMode() != api.PublishMode_PUBLISH_HOST || local[id] {
				_, isHeld := p.held[at]
				want[at], isNew = id, isNew || !isHeld && before[at].service == ""
			}
		}
	}
	// a program may have opened the port since the last look
	if isNew || (p.allowsIPv6 && p.heldIPv6 == nil) {
		p.watch()
	}
	p.taken, p.beside = map[port]withheld{}, map[place]string{}
	kept := p.kept()
	for at, id := range want {
		if p.isOwn(at) {
			p.taken[at] = withheld{id, api.PortHolder_PORT_HOLDER_WARDEN}
		} else if holder, ok := kept[at]; ok {
			p.taken[at] = withheld{id, holder}
		}
	}
	maps.DeleteFunc(want, func(at port, _ string) bool { return p.taken[at].service != "" })
	hasRanges := func(id string) bool { return len(s.Ports().Services[id].GetPorts()) > warden.FewPortsMax }
	p.bind(want, hasRanges)
	p.holdIPv6(want, hasRanges)
	for at := range p.programs.had {
		if id := want[at.port]; id != "" && p.isOffered(at.address) {
			p.beside[at] = id
		}
	}
	return !maps.Equal(p.taken, before)
}

// bind makes p.held match want, which has the ID of the service for each port. It adds the ports
// that turn out to be in use to p.taken.
func (p *ports) bind(want map[port]string, hasRanges func(id string) bool) {
	room := map[bool]int{false: socketsMax, true: rangeSocketsMax()} // by hasRanges
	for at, sockets := range p.held {
		if want[at] == "" {
			closeAll(sockets)
			delete(p.held, at)
			continue
		}
		room[hasRanges(want[at])] -= len(sockets)
	}
	for at, id := range want {
		if _, ok := p.held[at]; ok {
			continue
		}
		sockets, isFree := claim(at, p.addresses)
		switch {
		case !isFree:
			p.taken[at] = withheld{id, api.PortHolder_PORT_HOLDER_PROGRAM}
		case room[hasRanges(id)] > 0:
			room[hasRanges(id)] -= len(sockets)
			p.held[at] = sockets
			continue
		default:
			p.held[at] = nil
		}
		closeAll(sockets)
	}
}

// claim binds a port at each of the addresses. isFree is false if another program uses the port at
// any of them. Other errors are ignored.
func claim(at port, addresses []netip.Addr) (sockets []int, isFree bool) {
	kind := at.socketType()
	for _, a := range addresses {
		s, err := unix.Socket(unix.AF_INET, kind|unix.SOCK_CLOEXEC, 0)
		if err != nil {
			continue
		}
		sockets = append(sockets, s)
		err = at.bind(s, &unix.SockaddrInet4{Port: int(at.number), Addr: a.As4()})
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

func (p port) socketType() int {
	if p.protocol == api.Protocol_PROTOCOL_UDP {
		return unix.SOCK_DGRAM
	}
	return unix.SOCK_STREAM
}

// bind binds a socket for the port, even if closed connections in TIME_WAIT still use the port.
func (p port) bind(socket int, own unix.Sockaddr) error {
	err := unix.Bind(socket, own)
	if errors.Is(err, unix.EADDRINUSE) && p.socketType() == unix.SOCK_STREAM {
		_ = unix.SetsockoptInt(socket, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1)
		err = unix.Bind(socket, own)
	}
	return err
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
	for _, r := range p.heldIPv6 {
		closeAll(r.sockets)
	}
	p.heldIPv6 = nil
}

// list returns the ports that must not lead to services: on all addresses, and on single ones. The
// daemon's ports are listed even if no service publishes them, so that a saved ruleset has them.
func (p *ports) list() (whole []*api.HostPort, single []rules.Place) {
	for at := range p.beside {
		single = append(single, rules.Place{Address: at.address, Port: at.message()})
	}
	return append(portList(p.taken), portList(p.programs.daemon)...), single
}

// report returns the first of the withheld ports, for the managers.
func (p *ports) report() (all []*api.WithheldPort) {
	for _, at := range portList(p.taken)[:min(len(p.taken), api.WithheldMax)] {
		all = append(all, &api.WithheldPort{Port: at, Holder: p.taken[port{at.GetProtocol(), at.GetPort()}].holder})
	}
	return all
}

// refusal returns an error if the node withholds one of the ports that are published in host mode.
func (p *ports) refusal(published []*api.PortConfig) error {
	for _, c := range published {
		at := port{c.GetProtocol(), c.GetPublished()}
		if c.GetMode() != api.PublishMode_PUBLISH_HOST {
			continue
		}
		switch holder := p.taken[at].holder; holder {
		case api.PortHolder_PORT_HOLDER_PROGRAM:
			return warden.Errorf(warden.CodeInUse, "", "another program on this node uses port %s", at)
		case api.PortHolder_PORT_HOLDER_WARDEN, api.PortHolder_PORT_HOLDER_ABSENT_PROGRAM:
			ports := []*api.HostPort{at.message()}
			return warden.Errorf(warden.CodeInUse, "", "%s; %s", holder.Text(ports), holder.Hint(ports))
		}
	}
	return nil
}

// findings returns one finding for each service and holder. A finding for each port of a range
// would push the node's other findings out of its answer.
func (p *ports) findings() (all []*api.NetworkFinding) {
	taken := map[withheld][]*api.HostPort{}
	for _, at := range slices.SortedFunc(maps.Keys(p.taken), port.compare) {
		taken[p.taken[at]] = append(taken[p.taken[at]], at.message())
	}
	for w, ports := range taken {
		all = append(all, &api.NetworkFinding{Class: "port", Hint: w.holder.Hint(ports),
			Text: fmt.Sprintf("%s, so service %s does not answer there", w.holder.Text(ports), p.names[w.service])})
	}
	return byText(all)
}

// notes names the single addresses at which services do not answer.
func (p *ports) notes() (all []*api.NetworkFinding) {
	const shown = 8
	for at, id := range p.beside {
		text := fmt.Sprintf("another program keeps port %s at %s, so service %s answers only at other addresses", at.port, at.address, p.names[id])
		if at.address == netip.IPv6Unspecified() {
			text = fmt.Sprintf("another program keeps port %s at all IPv6 addresses, so service %s answers only over IPv4", at.port, p.names[id])
		}
		hint := api.PortHolder_PORT_HOLDER_PROGRAM.Hint([]*api.HostPort{at.message()})
		all = append(all, &api.NetworkFinding{Class: "port", Text: text, Hint: hint})
	}
	return byText(all)[:min(len(all), shown)]
}

func byText(all []*api.NetworkFinding) []*api.NetworkFinding {
	slices.SortFunc(all, func(a, b *api.NetworkFinding) int { return strings.Compare(a.GetText(), b.GetText()) })
	return all
}
