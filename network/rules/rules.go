// Package rules sets up the network of one host: devices, addresses, routes and the packet filter. It makes them match a network.State and the
// tasks of the node. Package tunnel makes the tunnels between nodes, and package names answers DNS queries. This package runs no other program.
//
// A task has one device and one address, and can be in any number of networks. Two tasks reach each other if they share a network; the nodes of
// both tasks check this. The rules of the packet filter never change (see ruleset), only the elements of their sets. So the cost of an update depends on
// what changed, and each update is one transaction.
//
//	h, err := rules.New(rules.Config{})   // leaves in place what an earlier process set up
//	h.Apply(state, delta, ways)           // after each set that network.State took, and when the device to a node changed
//	h.Attach(local, "/proc/PID/ns/net")   // and Detach
//	h.Mend(ctx)                           // regularly, and when others changed something
//
// What must always hold: open connections survive changes of the filter, except those of tasks that are gone. The filter drops what it does not know.
package rules

import (
	"errors"
	"fmt"
	"iter"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
	"warden"
	"warden/api"
	"warden/network"
)

// Local is a task of this node.
type Local struct {
	TaskID   string
	Address  string
	Networks []string // IDs
	Service  string   // ID
}

// Ways returns the device through which packets to a node leave, or "" if there is none yet.
type Ways func(nodeID string) (device string)

// Config has the settings of a Host. The zero value is right for a node.
type Config struct {
	Netns    string // a path that opens the host's network namespace; empty: the process's own
	NoEgress bool   // as where the kernel runs no BPF program on what leaves a device

	unguarded bool // for tests that break rules and look what happens
}

// Host manages the network of one host. A network namespace can have only one. Safe for concurrent use.
type Host struct {
	cfg Config
	mu  sync.Mutex // guards what follows
	own settings
	// What the kernel should have. It has it but for what these note as changed, if isLoaded.
	elements *elements
	cluster  *cluster
	routes   *routes
	isLoaded bool

	peers  map[string]peer
	nodes  map[key]int // how many nodes have an address on the real network: the address, and in which set it is
	rt     *netlink.Handle
	filter filter
	cutter cutter
	guard  *guard // nil until something is set up
	mtu    int    // of the devices of tasks

	foreign  []netip.Prefix // what routes of others have of the pools' addresses
	nextLook time.Time      // when they are looked at again
}

// settings are what the fixed part is made from. Where they change all is made anew.
type settings struct {
	address uint32
	number  uint32
	zone    string
	pools   string
}

// New returns a Host for a namespace. It changes nothing there, and finds the tasks that an earlier process attached.
func New(cfg Config) (*Host, error) {
	h := &Host{cfg: cfg, filter: newFilter(cfg.Netns, cfg.NoEgress)}
	h.clear()
	h.cutter.netns, h.cutter.isStale = cfg.Netns, h.isStale
	err := inside(cfg.Netns, func() (err error) {
		h.rt, err = netlink.NewHandle(unix.NETLINK_ROUTE)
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

// Close frees what h uses in this process. The host's network keeps working.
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
	if h.rt != nil {
		h.rt.Close()
	}
	return nil
}

// Tasks returns the IDs of the tasks that are attached, also by an earlier process.
func (h *Host) Tasks() []string {
	h.mu.Lock()
	defer h.mu.Unlock()
	ids := make([]string, 0, len(h.cluster.locals))
	for id := range h.cluster.locals {
		ids = append(ids, id)
	}
	return ids
}

// Apply updates from s what d names. It does nothing until the node has an address. After an error, the next call of Apply or Mend tries again.
func (h *Host) Apply(s *network.State, d network.Delta, ways Ways) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	own := settings{number: s.Settings.GetNumber(), zone: s.Settings.GetZone(), pools: fmt.Sprint(s.Settings.GetPools())}
	own.address, _ = parse4(s.Settings.GetAddress())
	if own.address == 0 {
		return nil
	}
	if own != h.own {
		h.begin(own, s.Settings)
		d = s.Everything()
	}
	h.cluster.ports = network.PortsScope(s.Settings.GetZone())
	if d.Settings {
		h.setPorts(setHostPorts, s.Settings.GetHostPorts())
		h.blocks(prefixes(s.Settings.GetBlocks()))
	}
	h.applyPeers(s, d, ways)
	h.cluster.apply(s, d)
	return h.commit()
}

// begin forgets what is known but for the tasks of this node.
func (h *Host) begin(own settings, s *api.NetworkSettings) {
	locals, closed, taken := h.cluster.locals, h.elements.has[setClosed], h.elements.has[setTaken]
	h.clear()
	h.own, h.elements.has[setClosed], h.elements.has[setTaken] = own, closed, taken
	h.pools(s.GetPools())
	for _, l := range locals {
		h.add(&local{Local: l.Local, netns: l.netns, address: l.address})
	}
}

func (h *Host) clear() {
	h.isLoaded = false
	h.elements, h.routes = newElements(), newRoutes()
	h.cluster = newCluster(h.elements, h.routes)
	h.peers, h.nodes = map[string]peer{}, map[key]int{}
}

// add has a task of this node in the filter and in the routes.
func (h *Host) add(l *local) {
	h.cluster.attach(l)
	h.routes.put(route{tableNodes, single(l.address)}, hop{device: taskDevice(l.address)})
}

// Taken says which ports programs of this host have: they go on getting what comes there, whatever services publish.
func (h *Host) Taken(ports []*api.HostPort) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.setPorts(setTaken, ports)
	if !h.isLoaded {
		return nil
	}
	return h.commit()
}

func (h *Host) setPorts(set int, ports []*api.HostPort) {
	for k := range h.elements.has[set] {
		h.elements.del(set, k)
	}
	for _, p := range ports {
		h.elements.put(set, key{protocolNumber(p.GetProtocol()), p.GetPort()}, value{})
	}
}

// blocks says from which blocks the tasks of this node have addresses. What goes to one that no task has is refused: see the match nowhere.
func (h *Host) blocks(blocks []netip.Prefix) {
	for _, b := range h.routes.own {
		h.routes.del(route{tableNodes, b})
	}
	h.routes.own = blocks
	for _, b := range blocks {
		h.routes.put(route{tableNodes, b}, hop{device: passing})
	}
}

// pools says which addresses belong to the cluster.
func (h *Host) pools(pools []string) {
	h.routes.pools = prefixes(pools)
	for first, behind := range ranges(h.routes.pools) {
		h.elements.put(setPools, key{first, 0}, value{})
		if behind != 0 {
			h.elements.put(setPools, key{behind, 1}, value{})
		}
	}
}

// ranges yields the first address of each range that prefixes make together, and the one behind it; 0 behind the last address of all.
func ranges(prefixes []netip.Prefix) iter.Seq2[uint32, uint32] {
	return func(yield func(uint32, uint32) bool) {
		sorted := slices.SortedFunc(slices.Values(prefixes), func(p, q netip.Prefix) int { return p.Addr().Compare(q.Addr()) })
		for i := 0; i < len(sorted); {
			first, behind := of4(sorted[i].Addr()), uint64(0)
			for ; i < len(sorted) && (behind == 0 || uint64(of4(sorted[i].Addr())) <= behind); i++ {
				behind = max(behind, uint64(of4(sorted[i].Addr()))+1<<(32-sorted[i].Bits()))
			}
			if !yield(first, uint32(behind)) {
				return
			}
		}
	}
}

// prefixes reads prefixes of IPv4 and leaves out others.
func prefixes(all []string) []netip.Prefix {
	var ps []netip.Prefix
	for _, s := range all {
		if p, err := netip.ParsePrefix(s); err == nil && p.Addr().Is4() {
			ps = append(ps, p.Masked())
		}
	}
	return ps
}

// commit tells the kernel what changed: at first, and where it does not have what it should, all.
func (h *Host) commit() error {
	var err error
	redirects := h.elements.redirects()
	if !h.isLoaded {
		err = h.load()
	} else {
		if err = h.filter.update(h.elements); err != nil { // someone took the table away, or a part of it
			err = h.loadFilter()
		}
		err = errors.Join(err, h.update())
	}
	h.cutter.cut(sweep{gone: h.cluster.gone, parting: h.cluster.parting, udp: redirects})
	clear(h.cluster.gone)
	clear(h.cluster.parting)
	if err != nil && h.forgetVanished() {
		return h.commit()
	}
	return err
}

// load gives the kernel all it should have.
func (h *Host) load() error {
	if err := h.devices(); err != nil {
		return err
	}
	if err := h.loadFilter(); err != nil {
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
		h.cutter.cut(sweep{udp: true}) // flows may have begun while the rules were missing or different
	}
	if h.filter.isBlind != wasBlind { // the way back to each node is another one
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
