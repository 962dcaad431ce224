// Package rules sets up the network of one host: devices, addresses, routes and the packet filter.
// It makes them match a network.State and the node's tasks. Package tunnel creates the tunnels
// between nodes, and package names answers DNS queries. This package runs no external program.
//
// A task has one device and one address, and can be in several networks. Two tasks reach each other
// if they share a network; the nodes of both tasks check this. The rules of the packet filter never
// change (see ruleset), only the elements of their sets do. So the cost of an update depends on the
// size of the change, and each update is one transaction.
//
// A node "passes on" an outside client when it forwards the client's connection from a published
// port to a task on another node. WireGuard accepts from each node only packets of that node's
// tasks. Passed packets therefore travel in VXLAN inside the tunnel, and keep the client's address.
//
// If the zone allows it, tasks also have IPv6 towards the outside. Its rules, sets and routes are
// derived from those of IPv4 (family.go).
//
//	h, err := rules.New(rules.Config{}) // keeps the setup of an earlier process
//	h.Apply(state, delta, ways)         // after State.Take, and when ways changes
//	h.Attach(local, "/proc/PID/ns/net") // for each task; Detach undoes it
//	h.Mend(ctx)                         // regularly, and when other programs change the network
//
// Invariants: open connections survive changes of the filter, except the connections of tasks that
// are gone, and those that the zone's egress list forbids. A load of the whole table also ends
// those that any other rule forbids (judge.go). The filter drops all task traffic that no rule
// allows. If the kernel runs BPF programs, tasks can send nothing while the table is missing
// (latch.go).
package rules

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
	"warden"
	"warden/api"
	"warden/internal/network/egress"
	"warden/internal/network/ipv6"
	"warden/network"
)

// Local is a task of this node.
type Local struct {
	TaskID   string
	Address  string
	Networks []string // IDs
	Service  string   // ID
	// Ports are the ports that the task's orders publish. They count only with Config.Signed.
	Ports []*api.PortConfig
	// MTU is the operator's choice for all packets of the task, or 0. The tunnels' MTU limits it.
	MTU int
	// Sysctls are the settings of the task's spec, which the Host leaves alone.
	Sysctls map[string]string
}

// Ways returns the device through which packets to a node leave, or "" if there is none yet.
type Ways func(nodeID string) (device string)

// Config holds the settings of a Host. A real node sets only Signed.
type Config struct {
	Netns    string // the path of the host's network namespace; empty for the process's own
	NoEgress bool   // behave as if the kernel could not run BPF programs on outgoing packets
	Signed   bool   // the node is in a guarded zone; see signedRuleset

	unwatched   bool // disables watch, for tests that break rules on purpose
	cannotForce bool // behave like Linux before 6.17; see forward_ipv6.go
}

// Host manages the network of one host. A network namespace can have only one. Safe for concurrent
// use.
type Host struct {
	cfg Config
	mu  sync.Mutex // guards the fields below
	own settings
	// elements, cluster and routes hold the desired state. If isLoaded is true, the kernel has this
	// state, except for the entries that are marked as changed.
	elements *elements
	cluster  *cluster
	routes   *routes
	isLoaded bool
	egress   [2]*egress.List // by family; nil allows everything
	ipv6     ipv6State

	peers  map[string]peer
	nodes  map[key]int // reference counts of physical addresses, keyed by address and set
	rt     routing
	filter filter
	cutter cutter
	guard  *guard // nil until something is set up
	mtu    int    // the MTU of the tunnel devices

	inherited map[netip.Prefix]int // path MTUs from the kernel's routes, until the peers are known

	priority [2]int         // of the first policy rule, by family
	foreign  []netip.Prefix // the parts of the pools that the host's own routes cover
	nextLook time.Time      // when foreign is next refreshed
}

// settings are the inputs of the fixed part of the setup. If they change, the whole setup is
// rebuilt.
type settings struct {
	address uint32
	number  uint32
	zone    string
	pools   string
	ipv6    bool // the zone allows IPv6
}

// New returns a Host for a network namespace. It changes nothing in the namespace, and finds the
// tasks that an earlier process attached.
func New(cfg Config) (*Host, error) {
	h := &Host{cfg: cfg, mtu: tunnelMTU, filter: newFilter(cfg.Netns, cfg.NoEgress)}
	h.filter.isSigned = cfg.Signed
	h.clear()
	h.cutter.netns, h.cutter.isStale, h.cutter.isRefused = cfg.Netns, h.isStale, h.isRefused
	err := inside(cfg.Netns, func() (err error) {
		h.rt.Handle, err = netlink.NewHandle(unix.NETLINK_ROUTE)
		return err
	})
	if err == nil {
		err = h.recover()
	}
	if err != nil {
		return nil, errors.Join(warden.Wrap("opening the network of this host", err), h.Close())
	}
	return h, nil
}

// Close releases the resources of h in this process. The host's network keeps working.
func (h *Host) Close() error {
	h.mu.Lock()
	g := h.guard
	h.guard = nil
	h.mu.Unlock()
	g.end()
	h.cutter.wait()
	h.mu.Lock()
	defer h.mu.Unlock()
	h.filter.firewalld.stop()
	h.filter.close()
	if h.rt.Handle != nil {
		h.rt.Close()
	}
	return nil
}

// Tasks returns the IDs of the attached tasks, including those that an earlier process attached.
func (h *Host) Tasks() []string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.AppendSeq([]string{}, maps.Keys(h.cluster.locals))
}

// Apply updates the host with the entries of s that d lists. It is a no-op until the node has an
// address. After an error, the next call of Apply or Mend retries.
func (h *Host) Apply(s *network.State, d network.Delta, ways Ways) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	own := settings{number: s.Settings.GetNumber(), zone: s.Settings.GetZone(), pools: fmt.Sprint(s.Settings.GetPools())}
	own.address, _ = parse4(s.Settings.GetAddress())
	own.ipv6 = s.Settings.GetIpv6Allowed()
	if own.address == 0 && h.cfg.Signed { // managers must not be able to freeze the rules
		own.address = h.own.address
	}
	if own.address == 0 {
		return nil
	}
	isFirst, begins := h.own.address == 0, own != h.own
	if begins {
		_ = h.recoverPathMTUs() // after an error, the paths are probed again
		h.begin(own, s.Settings)
		d = s.Everything()
	}
	h.cluster.ports = network.PortsScope(s.Settings.GetZone())
	if d.Settings {
		h.setPorts(setHostPorts, s.Settings.GetHostPorts())
		h.limitEgress(s.Settings)
		h.blocks(prefixes(s.Settings.GetBlocks()))
	}
	if isFirst {
		h.cutLeftovers()
	}
	h.applyPeers(s, d, ways)
	if own.ipv6 && h.cluster.nodes.movesAddresses(s, d.Peers) {
		h.applyNodesIPv6(s)
	}
	h.cluster.apply(s, d)
	if begins {
		h.adoptConnections()
	}
	return h.commit()
}

// begin resets the desired state for new settings. It keeps the local tasks, setClosed,
// setBridges, setTaken and setTakenAt.
func (h *Host) begin(own settings, s *api.NetworkSettings) {
	locals, had := h.cluster.locals, h.elements
	h.clear()
	h.own = own
	h.elements.keep(had, setClosed, setBridges, setTaken, setTakenAt)
	h.pools(s.GetPools())
	for _, l := range locals {
		h.add(&local{Local: l.Local, netns: l.netns, address: l.address, hasIPv6: l.hasIPv6})
	}
}

func (h *Host) clear() {
	h.isLoaded = false
	h.elements, h.routes = newElements(), newRoutes()
	h.cluster = newCluster(h.elements, h.routes)
	h.cluster.isSigned = h.cfg.Signed
	h.peers, h.nodes = map[string]peer{}, map[key]int{}
}

// add adds a local task to the desired sets and routes.
func (h *Host) add(l *local) {
	h.cluster.attach(l)
	h.routes.put(route{tableNodes, single(l.address)}, hop{device: taskDevice(l.address)})
}

func (h *Host) setPorts(set int, ports []*api.HostPort) {
	for k := range h.elements.has[set] {
		h.elements.del(set, k)
	}
	for _, p := range ports {
		h.elements.put(set, key{protocolNumber(p.GetProtocol()), p.GetPort()}, value{})
	}
}

// blocks sets the address blocks of this node's tasks. Packets for unused addresses in these blocks
// are refused; see the function nowhere.
func (h *Host) blocks(blocks []netip.Prefix) {
	for _, b := range h.routes.own {
		h.routes.del(route{tableNodes, b})
	}
	h.routes.own = blocks
	for _, b := range blocks {
		h.routes.put(route{tableNodes, b}, hop{device: passing})
	}
}

// inBlocks reports whether an address is in one of this node's blocks.
func (h *Host) inBlocks(address uint32) bool {
	return slices.ContainsFunc(h.routes.own, func(b netip.Prefix) bool { return b.Contains(to4(address)) })
}

// pools sets the cluster's address pools.
func (h *Host) pools(pools []string) {
	h.routes.pools = prefixes(pools)
	h.elements.replace(setPools, rangeElements(h.routes.pools))
	h.elements.replaceWide(setPools, wideRanges([]netip.Prefix{ipv6.Tasks}))
}

// prefixes parses IPv4 prefixes, and skips all other strings.
func prefixes(all []string) []netip.Prefix {
	var ps []netip.Prefix
	for _, s := range all {
		if p, err := netip.ParsePrefix(s); err == nil && p.Addr().Is4() {
			ps = append(ps, p.Masked())
		}
	}
	return ps
}

// commit writes the pending changes to the kernel. It loads the whole state the first time, and
// whenever the kernel's state turns out to be wrong.
func (h *Host) commit() error {
	var err error
	redirects := h.elements.redirects() || h.cluster.recheck
	h.cluster.recheck = false
	if !h.isLoaded || h.missesIPv6Change() {
		err = h.load()
	} else {
		// The update fails if another program has deleted the table or a part of it.
		if err = h.filter.update(h.elements); err != nil {
			err = h.loadFilter()
		}
		err = errors.Join(err, h.update())
	}
	// A repeated cut must not end the connections of the next task with the same address. This call
	// protects the tasks of other nodes, and connect protects local tasks.
	h.cutter.forget(func(address uint32) bool { return h.cluster.known[address].scopes > 0 && !h.inBlocks(address) })
	h.cutter.cut(sweep{gone: h.cluster.gone, parting: h.cluster.parting, recheck: redirects})
	clear(h.cluster.gone)
	clear(h.cluster.parting)
	if err != nil && h.forgetVanished() {
		return h.commit()
	}
	return err
}

// load writes the whole desired state to the kernel.
func (h *Host) load() error {
	if err := h.devices(); err != nil {
		return err
	}
	if err := h.findBridges(); err != nil {
		return err
	}
	if err := h.loadFilter(); err != nil {
		return err
	}
	if err := h.switchTasks(); err != nil {
		return err
	}
	if err := h.forwardIPv6(); err != nil {
		return err
	}
	h.nextLook = time.Time{}
	if err := h.sync(); err != nil {
		return err
	}
	if err := h.watch(); err != nil {
		return fmt.Errorf("watching the host's policy rules: %w", err)
	}
	h.isLoaded = true
	return nil
}

// loadFilter replaces all rules.
func (h *Host) loadFilter() error {
	wasBlind := h.filter.isBlind
	err := h.filter.load(h.own.bytes(), h.elements)
	if err == nil {
		h.filter.openNeighbours()
		// Connections may have begun while the rules were missing or different.
		h.cutter.cut(sweep{recheck: true, judge: true})
	} else if h.cfg.Signed {
		err = errors.Join(err, h.shut())
	}
	if h.filter.isBlind != wasBlind { // the return routes to other nodes depend on isBlind
		h.routes.del(route{tableBack, everywhere})
		for address, number := range h.routes.passers {
			h.back(number, address)
		}
	}
	return err
}

func (s settings) bytes() [4]byte { return to4(s.address).As4() }

func ignore(err error, expected ...error) error {
	if slices.ContainsFunc(expected, func(e error) bool { return errors.Is(err, e) }) {
		return nil
	}
	return err
}
