package rules

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
	"warden/internal/network/ipv6"
	"warden/network"
)

// These are Warden's routing tables. All of Warden's routes and rules have the protocol number
// protocolOurs, so that they can be found again.
const (
	protocolOurs = 119
	tableNodes   = 7099 // routes to local tasks, and to other nodes' blocks through tunnels
	tablePass    = 7100 // routes to other nodes' blocks through the VXLAN device
	tableBack    = 7101 // a default route through VXLAN, for replies to passed-on clients
	tableLast    = 7103 // a default route into the VXLAN device, where the filter refuses packets
	// tableBackTo plus a node's number is a table with a default route back to that node. These
	// tables replace tableBack if the kernel cannot run egressProgram.
	tableBackTo = 0x77000000
)

// backAddress is the next hop of tableBack. egressProgram replaces its MAC address with that of the
// node whose number is in the packet's mark.
var backAddress = netip.AddrFrom4([4]byte{169, 254, 2, 1})

var everywhere = netip.PrefixFrom(netip.IPv4Unspecified(), 0)

type route struct {
	table  int
	prefix netip.Prefix
}

type hop struct {
	device string     // empty for a throw route, which defers to the host's other tables
	via    netip.Addr // the next hop, unless the destination is directly on the device
	mtu    int        // see peer.mtu
}

// routes holds the desired content of the routing tables, and the changes that the kernel has not
// received yet.
type routes struct {
	pools   []netip.Prefix
	own     []netip.Prefix // the address blocks of this node
	has     map[route]hop
	changed map[route]bool
	passers map[uint32]uint32 // the number of each other node, by its address in the pools
	moved   map[uint32]bool   // the keys of passers that were added, changed or removed
	hasIPv6 bool              // mirror adds IPv6 routes to the field has
}

func newRoutes() *routes {
	return &routes{has: map[route]hop{}, changed: map[route]bool{}, passers: map[uint32]uint32{}, moved: map[uint32]bool{}}
}

// put and del change an IPv4 route, and the IPv6 route that follows from it.
func (r *routes) put(at route, h hop) {
	r.set(at, h)
	r.mirror(at)
}

func (r *routes) del(at route) {
	r.unset(at)
	r.mirror(at)
}

func (r *routes) set(at route, h hop) {
	if old, ok := r.has[at]; !ok || old != h {
		r.has[at] = h
		r.changed[at] = true
	}
}

func (r *routes) unset(at route) {
	if _, ok := r.has[at]; ok {
		delete(r.has, at)
		r.changed[at] = true
	}
}

// mirror derives an IPv6 route from an IPv4 route. Of tableNodes, IPv6 needs only the routes to
// local tasks, because the tunnels carry only IPv4.
func (r *routes) mirror(at route) {
	if !r.hasIPv6 {
		return
	}
	twin := route{at.table, v6.everywhere()}
	if at.prefix != everywhere {
		twin.prefix = ipv6.Embed(ipv6.Tasks, at.prefix)
	}
	h, ok := r.has[at]
	if !ok || (at.table == tableNodes && !isTaskDevice(h.device)) {
		r.unset(twin)
		return
	}
	r.set(twin, hop{device: h.device, via: v6.nextHop(h.via)})
}

// switchIPv6 adds or forgets all IPv6 routes. The kernel deletes them when a device loses IPv6.
func (r *routes) switchIPv6(isOn bool) {
	if r.hasIPv6 == isOn {
		return
	}
	r.hasIPv6 = isOn
	maps.DeleteFunc(r.has, func(at route, _ hop) bool { return at.prefix.Addr().Is6() })
	maps.DeleteFunc(r.changed, func(at route, _ bool) bool { return at.prefix.Addr().Is6() })
	if !isOn {
		return
	}
	for _, at := range slices.Collect(maps.Keys(r.has)) {
		r.mirror(at)
	}
	r.set(route{tableNodes, ipv6.Tasks}, hop{device: passing}) // see the function nowhere
}

// poolsOf returns the prefixes that hold the addresses of tasks in a family.
func (r *routes) poolsOf(v family) []netip.Prefix {
	return pick(v, r.pools, []netip.Prefix{ipv6.Tasks})
}

// peer is the last applied state of a node, which may be this node.
type peer struct {
	number  uint32
	address uint32
	blocks  []netip.Prefix
	ips     []uint32 // the node's IPv4 addresses as managers know them
	said    []uint32 // further source addresses that only the node itself reports
	device  string
	mtu     int // see SetPathMTU
}

func (h *Host) applyPeers(s *network.State, d network.Delta, ways Ways) {
	mtus := map[string]int{}
	for _, e := range d.Peers {
		if mtu := h.peers[e.ID].mtu; mtu != 0 {
			mtus[e.ID] = mtu
		}
		h.removePeer(e.ID)
	}
	for _, e := range d.Peers {
		scope := s.Scopes[e.Scope]
		if scope == nil || scope.Peers[e.ID] == nil {
			continue
		}
		h.removePeer(e.ID) // the delta may list a peer twice
		in := scope.Peers[e.ID]
		p := peer{number: in.GetNumber(), blocks: prefixes(in.GetBlocks()), mtu: mtus[e.ID]}
		for _, b := range p.blocks {
			p.mtu = max(p.mtu, h.inherited[b])
		}
		p.address, _ = parse4(in.GetAddress())
		p.ips, p.said = addresses4(in.GetIps()), addresses4(in.GetSaidIps())
		if p.number != h.own.number && p.address != 0 && ways != nil {
			p.device = ways(e.ID)
		}
		h.addPeer(e.ID, p)
	}
	h.inherited = nil
}

// places returns the node's physical addresses, keyed by the set to which they belong.
// Self-reported addresses are left out of setNodes, so that a node cannot block the access of tasks
// to arbitrary addresses.
func (p peer) places() map[int][]uint32 {
	return map[int][]uint32{setNodes: p.ips, setSources: slices.Concat(p.ips, p.said)}
}

func (h *Host) addPeer(id string, p peer) {
	h.peers[id] = p
	for set, ips := range p.places() {
		for _, ip := range ips {
			h.nodes[key{ip, uint32(set)}]++
			h.elements.put(set, key{ip}, value{})
		}
	}
	if p.number == h.own.number || p.address == 0 {
		return
	}
	h.elements.put(setGateways, key{p.address}, value{})
	h.elements.put(setPassers, key{p.address, passEnd(p.number)}, value{})
	h.routes.passers[p.address] = p.number
	h.routes.moved[p.address] = true
	h.back(p.number, p.address)
	h.routeBlocks(p)
}

// routeBlocks adds the routes to the address blocks of another node.
func (h *Host) routeBlocks(p peer) {
	for _, b := range p.blocks {
		if p.device != "" {
			h.routes.put(route{tableNodes, b}, hop{device: p.device, mtu: p.mtu})
			h.routes.put(route{tablePass, b}, hop{device: passing, via: to4(p.address)})
		}
	}
}

// back adds the return route to one node, if the kernel cannot run egressProgram.
func (h *Host) back(number, address uint32) {
	if h.filter.isBlind {
		h.routes.put(route{tableBackTo | int(number), everywhere}, hop{device: passing, via: to4(address)})
	}
}

func (h *Host) removePeer(id string) {
	p, ok := h.peers[id]
	if !ok {
		return
	}
	delete(h.peers, id)
	for set, ips := range p.places() {
		for _, ip := range ips {
			counted := key{ip, uint32(set)}
			if h.nodes[counted]--; h.nodes[counted] == 0 {
				delete(h.nodes, counted)
				h.elements.del(set, key{ip})
			}
		}
	}
	h.elements.del(setGateways, key{p.address})
	h.elements.del(setPassers, key{p.address, passEnd(p.number)})
	delete(h.routes.passers, p.address)
	h.routes.moved[p.address] = true
	h.routes.del(route{tableBackTo | int(p.number), everywhere})
	for _, b := range p.blocks {
		h.routes.del(route{tableNodes, b})
		h.routes.del(route{tablePass, b})
	}
}

// passMark returns the mark of a connection that the node with this number has passed on. On the
// little-endian machines that Warden supports, the bytes of the mark equal the last four bytes of
// that node's VXLAN MAC address. Rules can therefore copy one into the other.
func passMark(number uint32) uint32 { return number<<8 | markPassed }

// passMAC returns the MAC address of a node's VXLAN device.
func passMAC(number uint32) net.HardwareAddr {
	return binary.LittleEndian.AppendUint32(net.HardwareAddr{passPrefix >> 8, passPrefix & 0xff}, passMark(number))
}

// passEnd returns the last four bytes of passMAC(number).
func passEnd(number uint32) uint32 { return binary.BigEndian.Uint32(passMAC(number)[2:]) }

// update writes the changed routes and neighbours to the kernel.
func (h *Host) update() error {
	r := h.routes
	if len(r.changed) == 0 && len(r.moved) == 0 {
		return nil
	}
	links := links{h: h}
	var errs []error
	for at := range r.changed {
		err := h.write(&links, at)
		if err == nil {
			delete(r.changed, at)
		}
		errs = append(errs, err)
	}
	for address := range r.moved {
		err := h.neighbour(&links, address)
		if err == nil {
			delete(r.moved, address)
		}
		errs = append(errs, err)
	}
	if h.filter.isBlind {
		errs = append(errs, h.policy())
	}
	return errors.Join(errs...)
}

// links caches the lookups of devices by name.
type links struct {
	h     *Host
	found map[string]netlink.Link
}

func (l *links) index(name string) (int, error) {
	if link := l.found[name]; link != nil {
		return link.Attrs().Index, nil
	}
	link, err := l.h.rt.LinkByName(name)
	if err != nil {
		return 0, fmt.Errorf("device %s: %w", name, err)
	}
	if l.found == nil {
		l.found = map[string]netlink.Link{}
	}
	l.found[name] = link
	if strings.HasPrefix(name, tunnels[:3]) {
		if err := l.h.tunnel(link); err != nil {
			return 0, fmt.Errorf("device %s: %w", name, err)
		}
	}
	return link.Attrs().Index, nil
}

// write adds, replaces or deletes one route in the kernel, according to h.routes.
func (h *Host) write(links *links, at route) error {
	r := &netlink.Route{Table: at.table, Dst: ipNet(at.prefix), Protocol: protocolOurs}
	want, ok := h.routes.has[at]
	if !ok {
		r.Scope = netlink.SCOPE_NOWHERE // matches a route of any scope
		if err := ignore(h.rt.RouteDel(r), unix.ESRCH); err != nil {
			return fmt.Errorf("deleting the route to %s: %w", at.prefix, err)
		}
		return nil
	}
	if want.device == "" {
		r.Type = unix.RTN_THROW
		if err := h.rt.RouteReplace(r); err != nil {
			return fmt.Errorf("setting the throw route for %s: %w", at.prefix, err)
		}
		return nil
	}
	index, err := links.index(want.device)
	if err == nil && at.prefix.Addr().Is6() {
		r.LinkIndex, r.Gw = index, want.via.AsSlice()
		err = h.writeIPv6(r, links.found[want.device])
	} else if err == nil {
		r.LinkIndex, r.Src, r.Scope = index, to4(h.own.address).AsSlice(), netlink.SCOPE_LINK
		r.MTU = h.routeMTU(want)
		if want.via.IsValid() {
			r.Gw, r.Scope, r.Flags = want.via.AsSlice(), netlink.SCOPE_UNIVERSE, int(netlink.FLAG_ONLINK)
		}
		err = h.rt.RouteReplace(r)
	}
	if err != nil {
		return fmt.Errorf("setting the route to %s: %w", at.prefix, err)
	}
	return nil
}

// writeIPv6 writes an IPv6 route. A route to a task also gets the task's neighbour entry, because
// the kernel deletes both together. A device with a small MTU has no IPv6, and gets neither.
func (h *Host) writeIPv6(r *netlink.Route, link netlink.Link) error {
	if link.Attrs().MTU < ipv6.MinMTU {
		return nil
	}
	if isTaskDevice(link.Attrs().Name) {
		if err := h.rt.NeighSet(permanent(r.LinkIndex, destinationOf(*r).Addr(), taskMAC(of4(plainAddress(r.Dst.IP))))); err != nil {
			return err
		}
	}
	return h.rt.RouteReplace(r)
}

// permanent returns a neighbour entry that needs neither ARP nor neighbour discovery.
func permanent(index int, a netip.Addr, mac net.HardwareAddr) *netlink.Neigh {
	return &netlink.Neigh{LinkIndex: index, State: netlink.NUD_PERMANENT, IP: a.AsSlice(), HardwareAddr: mac}
}

// neighbour adds or removes the neighbour and forwarding entries of a node on the VXLAN device.
func (h *Host) neighbour(links *links, address uint32) error {
	index, err := links.index(passing)
	if err != nil {
		return err
	}
	ip := net.IP(to4(address).AsSlice())
	number, ok := h.routes.passers[address]
	if !ok {
		old, err := h.rt.NeighList(index, netlink.FAMILY_V4)
		for _, n := range old {
			if n.IP.Equal(ip) {
				err = errors.Join(err, h.forget(index, n))
			}
		}
		if h.filter.hasIPv6 {
			err = errors.Join(err, ignore(h.rt.NeighDel(permanent(index, v6.nextHop(to4(address)), nil)), unix.ENOENT))
		}
		return err
	}
	for _, v := range h.filter.families() {
		if err := h.rt.NeighSet(permanent(index, v.nextHop(to4(address)), passMAC(number))); err != nil {
			return fmt.Errorf("setting the neighbour %s: %w", v.nextHop(to4(address)), err)
		}
	}
	err = h.rt.NeighSet(&netlink.Neigh{LinkIndex: index, Family: unix.AF_BRIDGE, Flags: netlink.NTF_SELF, State: netlink.NUD_PERMANENT | netlink.NUD_NOARP, IP: ip, HardwareAddr: passMAC(number)})
	if err != nil {
		return fmt.Errorf("setting the VXLAN forwarding entry for %s: %w", ip, err)
	}
	return nil
}

func (h *Host) forget(index int, n netlink.Neigh) error {
	// The kernel creates an entry without a MAC address when a client still sends to a task that
	// has ended.
	if len(n.HardwareAddr) == 0 {
		return ignore(h.rt.NeighDel(&n), unix.ENOENT)
	}
	way := netlink.Neigh{LinkIndex: index, Family: unix.AF_BRIDGE, Flags: netlink.NTF_SELF, IP: n.IP, HardwareAddr: n.HardwareAddr}
	return errors.Join(ignore(h.rt.NeighDel(&n), unix.ENOENT), ignore(h.rt.NeighDel(&way), unix.ENOENT))
}

func ipNet(p netip.Prefix) *net.IPNet {
	return &net.IPNet{IP: p.Addr().AsSlice(), Mask: net.CIDRMask(p.Bits(), p.Addr().BitLen())}
}

// destinationOf returns the prefix that a route covers.
func destinationOf(r netlink.Route) netip.Prefix {
	if r.Dst == nil && r.Family == netlink.FAMILY_V6 {
		return v6.everywhere()
	}
	if r.Dst == nil {
		return everywhere
	}
	a, _ := netip.AddrFromSlice(r.Dst.IP)
	bits, _ := r.Dst.Mask.Size()
	return netip.PrefixFrom(a.Unmap(), bits)
}

// sync compares all routes, neighbours and policy rules with those in the kernel, and writes the
// differences.
func (h *Host) sync() error {
	r := h.routes
	if err := h.look(); err != nil {
		return err
	}
	clear(r.changed)
	clear(r.moved)
	links := links{h: h}
	pass, err := links.index(passing)
	if err != nil {
		return err
	}
	there := map[route]bool{}
	names := map[string]int{}
	for _, want := range r.has {
		if _, ok := names[want.device]; !ok && want.device != "" {
			// If the device is missing, writing the route reports the error.
			names[want.device], _ = links.index(want.device)
		}
	}
	old, err := h.ownRoutes(h.filter.families()...)
	if err != nil {
		return fmt.Errorf("listing routes: %w", err)
	}
	for _, o := range old {
		at := route{o.Table, destinationOf(o)}
		want, ok := r.has[at]
		via, _ := netip.AddrFromSlice(o.Gw)
		hasRightSource := want.device == "" || at.prefix.Addr().Is6() || o.Src.Equal(to4(h.own.address).AsSlice())
		if ok && names[want.device] == o.LinkIndex && want.via == via.Unmap() && o.MTU == h.routeMTU(want) && hasRightSource {
			there[at] = true
		} else if !ok {
			r.changed[at] = true
		}
	}
	for at := range r.has {
		if !there[at] {
			r.changed[at] = true
		}
	}
	for _, v := range h.filter.families() {
		if err := h.compareNeighbours(v, pass); err != nil {
			return fmt.Errorf("listing neighbours: %w", err)
		}
	}
	return errors.Join(h.policy(), h.update())
}

// compareNeighbours marks the neighbours on the VXLAN device that are missing or wrong in a family.
func (h *Host) compareNeighbours(v family, pass int) error {
	r := h.routes
	neighbours, err := h.rt.NeighList(pass, v.number())
	if err != nil {
		return err
	}
	known := map[uint32]bool{}
	for _, n := range neighbours {
		a, _ := netip.AddrFromSlice(n.IP)
		if v == v6 && !nextHops.Contains(a) {
			continue
		}
		address := of4(ipv6.Embedded(a))
		if number, ok := r.passers[address]; ok && slices.Equal(n.HardwareAddr, passMAC(number)) {
			known[address] = true
		} else if to4(address) != backAddress {
			r.moved[address] = true
		}
	}
	for address := range r.passers {
		if !known[address] {
			r.moved[address] = true
		}
	}
	return nil
}

// ownRoutes returns Warden's routes in the kernel.
func (h *Host) ownRoutes(of ...family) (all []netlink.Route, err error) {
	anyTable := &netlink.Route{Protocol: protocolOurs, Table: unix.RT_TABLE_UNSPEC}
	for _, v := range of {
		routes, failed := h.rt.RouteListFiltered(v.number(), anyTable, netlink.RT_FILTER_PROTOCOL|netlink.RT_FILTER_TABLE)
		all, err = append(all, routes...), errors.Join(err, failed)
	}
	return all, err
}

// removeRoutes deletes all of Warden's routes and policy rules. The IPv6 routes have gone with
// their devices.
func (h *Host) removeRoutes() error {
	all, err := h.ownRoutes(v4)
	for _, r := range all {
		err = errors.Join(err, ignore(h.rt.RouteDel(&r), unix.ESRCH))
	}
	for _, v := range bothFamilies {
		err = errors.Join(err, h.setPolicy(v, func([]netlink.Rule) []*netlink.Rule { return nil }))
	}
	return err
}
