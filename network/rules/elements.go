package rules

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"github.com/google/nftables"
	"golang.org/x/sys/unix"

	"warden/internal/network/ipv6"
)

// These constants identify the nftables sets and maps. The rules are fixed, and everything that
// depends on the cluster or on local tasks is stored in these sets. As in nft's syntax, "a . b" is
// a concatenated key.
const (
	setPools = iota // the cluster's address pools, as ranges
	setNodes        // all addresses of all nodes on the physical network
	// setSources is setNodes plus the addresses that nodes report for themselves. Connections from
	// these addresses are treated as coming from a node.
	setSources
	setGateways     // each other node's address in the pools (its gateway)
	setPassers      // another node's gateway . the end of its VXLAN MAC address
	setTasks        // a local task's device . the source address that it may use
	setSelf         // a local task's address . the same address
	setInternal     // local tasks whose networks are all internal
	setNetworks     // local task . index -> the number of one of its networks
	setMembers      // network number . a member task on any node
	setVirtual      // virtual IP -> the chain for its number of ready tasks
	setVirtualTasks // virtual IP . index -> ready task
	setPorts        // published port -> the chain for its number of ready tasks
	setPortTasks    // published port . index -> ready task and its target port
	setPublished    // local task . a port to which other nodes may pass clients
	setHostPorts    // ports of the host to which tasks may connect
	setTaken        // published ports that other programs on the host use
	setClosed       // devices between which forwarding was off before Warden
	setHostMode     // host-mode published ports that lead to a local task
	setOwnIPs       // this node's addresses in setNodes
	setZoneNodes    // the addresses in setNodes of other nodes in this zone
	setNodeGateways // another node's physical address -> its gateway
	setTakenAt      // an address of the host . a published port that another program uses there
	setOutsideHosts // the outside addresses that tasks may reach on all ports, as ranges
	setOutsidePorts // outside address . protocol . port that tasks may reach, as ranges
	setBridges      // the bridges of the host's plain containers
	setSwitches     // the name of any bridge of the host . the same name
	setsCount
)

// kind is the data type of one part of a key or value.
type kind int

const (
	kindAddress  kind = iota
	kindAddress6      // in a key or value, the IPv6 address of the task with this IPv4 address
	kindProtocol
	kindPort
	kindNumber  // an integer in host byte order
	kindNetwork // a network's number, which rules store in the packet's priority
	kindIndex   // the index of a device
	kindBytes   // four opaque bytes
	kindDevice  // a task's device, given as the task's address
	kindChain   // a load-balancing chain, given as its size class
)

var types = map[kind]nftables.SetDatatype{
	kindAddress: nftables.TypeIPAddr, kindProtocol: nftables.TypeInetProto, kindPort: nftables.TypeInetService,
	kindNetwork: nftables.TypeClassID, kindAddress6: nftables.TypeIP6Addr,
	kindNumber: nftables.TypeMark, kindIndex: nftables.TypeIFIndex, kindBytes: nftables.TypeIPAddr,
	kindDevice: nftables.TypeIFName, kindChain: nftables.TypeVerdict,
}

type set struct {
	name       string
	key, value []kind // value is nil for a plain set, and non-nil for a map
	chain      func(k int) string
	isRanges   bool // an interval set; key[1] is 1 for the first address after a range
	// hasEnds marks an interval set of address . protocol . port. The key of an element is the
	// start of its ranges, and the value has the last address and the last port.
	hasEnds  bool
	hasNames bool // the keys are names of the host's devices; see wide.go
	inIPv6   twin

	// family.sets fills in these fields.
	family family
	id     int
}

// twin says what the set of the same name holds in the table for IPv6.
type twin int

const (
	twinNone twin = iota // that table has no such set
	twinSame             // the same elements
	twinOwn              // elements of its own, which name no address except those of tasks
	twinWide             // elements with IPv6 addresses of hosts; see wide.go
)

var sets = [setsCount]set{
	setPools:        {name: "pools", key: []kind{kindAddress}, isRanges: true, inIPv6: twinWide},
	setNodes:        {name: "nodes", key: []kind{kindAddress}, inIPv6: twinWide},
	setSources:      {name: "sources", key: []kind{kindAddress}, inIPv6: twinWide},
	setGateways:     {name: "gateways", key: []kind{kindAddress}},
	setPassers:      {name: "passers", key: []kind{kindAddress, kindBytes}},
	setTasks:        {name: "tasks", key: []kind{kindDevice, kindAddress}, inIPv6: twinSame},
	setSelf:         {name: "self", key: []kind{kindAddress, kindAddress}, inIPv6: twinSame},
	setInternal:     {name: "internal", key: []kind{kindAddress}, inIPv6: twinSame},
	setNetworks:     {name: "networks", key: []kind{kindAddress, kindNumber}, value: []kind{kindNetwork}},
	setMembers:      {name: "members", key: []kind{kindNetwork, kindAddress}},
	setVirtual:      {name: "virtual", key: []kind{kindAddress}, value: []kind{kindChain}, chain: virtualName},
	setVirtualTasks: {name: "virtual_tasks", key: []kind{kindAddress, kindNumber}, value: []kind{kindAddress}},
	setPorts:        {name: "ports", key: []kind{kindProtocol, kindPort}, value: []kind{kindChain}, chain: portName, inIPv6: twinOwn},
	setPortTasks:    {name: "port_tasks", key: []kind{kindProtocol, kindPort, kindNumber}, value: []kind{kindAddress, kindPort}, inIPv6: twinOwn},
	setPublished:    {name: "published", key: []kind{kindAddress, kindProtocol, kindPort}, inIPv6: twinSame},
	setHostPorts:    {name: "host_ports", key: []kind{kindProtocol, kindPort}, inIPv6: twinSame},
	setTaken:        {name: "taken", key: []kind{kindProtocol, kindPort}, inIPv6: twinOwn},
	setClosed:       {name: "closed", key: []kind{kindIndex}, inIPv6: twinOwn},
	setHostMode:     {name: "host_mode", key: []kind{kindProtocol, kindPort}, inIPv6: twinOwn},
	setOwnIPs:       {name: "own_ips", key: []kind{kindAddress}, inIPv6: twinWide},
	setZoneNodes:    {name: "zone_nodes", key: []kind{kindAddress}, inIPv6: twinWide},
	setNodeGateways: {name: "node_gateways", key: []kind{kindAddress}, value: []kind{kindAddress}},
	setTakenAt:      {name: "taken_at", key: []kind{kindAddress, kindProtocol, kindPort}, inIPv6: twinWide},
	setOutsideHosts: {name: "outside_hosts", key: []kind{kindAddress}, isRanges: true, inIPv6: twinWide},
	setOutsidePorts: {name: "outside_ports", key: []kind{kindAddress, kindProtocol, kindPort}, hasEnds: true, inIPv6: twinWide},
	setSwitches:     {name: "switches", key: []kind{kindDevice, kindDevice}, hasNames: true, inIPv6: twinSame},
	setBridges:      {name: "bridges", key: []kind{kindIndex}, inIPv6: twinSame},
}

// sets returns the sets of the family's table.
func (v family) sets() []set { return setsOf[v] }

var setsOf = [...][]set{v4: declareSets(v4), v6: declareSets(v6)}

func declareSets(v family) (all []set) {
	widened := func(kinds []kind) []kind {
		kinds = slices.Clone(kinds)
		for i, k := range kinds {
			if k == kindAddress {
				kinds[i] = pick(v, kindAddress, kindAddress6)
			}
		}
		return kinds
	}
	for id, s := range sets {
		if v == v4 || s.inIPv6 != twinNone {
			s.family, s.id, s.key, s.value = v, id, widened(s.key), widened(s.value)
			all = append(all, s)
		}
	}
	return all
}

// set returns one set of the family's table.
func (v family) set(id int) *set {
	return &v.sets()[slices.IndexFunc(v.sets(), func(s set) bool { return s.id == id })]
}

// content returns the index in elements.has of the elements that a set has in the family.
func (v family) content(set int) int {
	if v == v6 && sets[set].inIPv6 == twinOwn {
		return setsCount + set
	}
	return set
}

func (s *set) content() int { return s.family.content(s.id) }
func (s *set) isWide() bool { return s.hasNames || (s.family == v6 && s.inIPv6 == twinWide) }

// A key or value uses as many parts as its set declares. The remaining parts are 0.
type (
	key   [3]uint32
	value [2]uint32
	ref   struct {
		set int
		key key
	}
	was struct {
		value value
		is    bool
	}
)

// elements holds the desired content of the sets, and the changes that the kernel has not received
// yet.
type elements struct {
	has     [2 * setsCount]map[key]value // see family.content
	changed map[ref]was                  // the kernel's current value of each changed element
	isNew   bool                         // the sets are not loaded yet, so changes need no tracking

	wide        [setsCount]wideSet
	changedWide map[int]bool
}

func newElements() *elements {
	e := &elements{changed: map[ref]was{}, changedWide: map[int]bool{}, isNew: true}
	for i := range e.has {
		e.has[i] = map[key]value{}
	}
	return e
}

// isPending reports whether the kernel may lack some of the desired content.
func (e *elements) isPending() bool { return e.isNew || len(e.changed)+len(e.changedWide) > 0 }

// settle notes that the kernel has received all changes.
func (e *elements) settle() {
	clear(e.changed)
	clear(e.changedWide)
}

// keep takes the given sets from old, in both families. e must be new.
func (e *elements) keep(old *elements, ids ...int) {
	for _, set := range ids {
		e.has[set], e.has[v6.content(set)], e.wide[set] = old.has[set], old.has[v6.content(set)], old.wide[set]
	}
}

func (e *elements) note(set int, k key) {
	if e.isNew {
		return
	}
	r := ref{set, k}
	if _, ok := e.changed[r]; !ok {
		v, is := e.has[set][k]
		e.changed[r] = was{v, is}
	}
}

func (e *elements) put(set int, k key, v value) {
	e.note(set, k)
	e.has[set][k] = v
}

func (e *elements) del(set int, k key) {
	e.note(set, k)
	delete(e.has[set], k)
}

// diff returns the elements to delete from and to add to each of the kernel's sets. Both maps are
// nil if the kernel is up to date.
func (e *elements) diff() (gone, come map[int][]element) {
	add := func(to *map[int][]element, set int, el element) {
		if *to == nil {
			*to = map[int][]element{}
		}
		(*to)[set] = append((*to)[set], el)
	}
	for r, w := range e.changed {
		v, is := e.has[r.set][r.key]
		if is == w.is && v == w.value {
			continue
		}
		if w.is {
			add(&gone, r.set, element{key: r.key})
		}
		if is {
			add(&come, r.set, element{r.key, v})
		}
	}
	return gone, come
}

// encode appends the parts of a key or value in the kernel's register format. Each part is padded
// to a multiple of 4 bytes. Plain numbers, network numbers and device indexes are in host byte
// order; all other parts are in network byte order.
func encode(b []byte, kinds []kind, parts []uint32) []byte {
	for i, k := range kinds {
		v := parts[i]
		switch k {
		case kindProtocol:
			b = append(b, byte(v), 0, 0, 0)
		case kindPort:
			b = append(b, byte(v>>8), byte(v), 0, 0)
		case kindNumber, kindNetwork, kindIndex:
			b = binary.NativeEndian.AppendUint32(b, v)
		case kindAddress6:
			address := ipv6.OfTask(to4(v)).As16()
			b = append(b, address[:]...)
		case kindDevice:
			b = append(b, padded(taskDevice(v))...)
		default:
			b = binary.BigEndian.AppendUint32(b, v)
		}
	}
	return b
}

// taskDevice returns the name of the device of a task of this node.
func taskDevice(address uint32) string { return fmt.Sprintf("wdt%08x", address) }

// padded returns the name of a device as the kernel stores it.
func padded(name string) string { return name + strings.Repeat("\x00", unix.IFNAMSIZ-len(name)) }

func isTaskDevice(name string) bool { return strings.HasPrefix(name, tasks[:3]) }

func datatype(kinds []kind) nftables.SetDatatype {
	if len(kinds) == 1 {
		return types[kinds[0]]
	}
	all := make([]nftables.SetDatatype, len(kinds))
	for i, k := range kinds {
		all[i] = types[k]
	}
	return nftables.MustConcatSetType(all...)
}
