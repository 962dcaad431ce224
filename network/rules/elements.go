package rules

import (
	"encoding/binary"
	"fmt"

	"github.com/google/nftables"
	"golang.org/x/sys/unix"
)

// The sets and maps of the ruleset. All that the cluster and the node's tasks change is in them.
const (
	setPools        = iota // all addresses of the cluster's pools, as ranges
	setNodes               // every address of every node on the real network
	setSources             // … and those that only the nodes themselves speak of: calls from there are made like calls of nodes
	setGateways            // every other node's own address in the pools
	setPassers             // … and the MAC address that it passes clients on with
	setTasks               // tasks of this node: which address may come out of which device
	setSelf                // tasks of this node: address . same address
	setInternal            // tasks of this node that are in internal networks alone
	setNetworks            // task of this node . 0, 1, … -> number of a network that it is in
	setMembers             // number of a network . task of any node
	setVirtual             // virtual IP -> chain for as many tasks as it has
	setVirtualTasks        // virtual IP . 0, 1, … -> ready task
	setPorts               // published port -> chain for as many tasks as it has
	setPortTasks           // published port . 0, 1, … -> ready task and its port
	setPublished           // tasks of this node: ports that others may pass clients on to
	setHostPorts           // services of this node that tasks may call
	setTaken               // published ports that programs of this host have
	setClosed              // devices between which the host forwarded nothing before Warden
	setHostMode            // published ports with mode host that lead to a task of this node
	setOwnIPs              // the addresses in setNodes that this node has
	setZoneNodes           // the addresses in setNodes that other nodes of this zone have
	setNodeGateways        // address of another node on the real network -> its own address in the pools
	setsCount
)

// kind is what a part of a key or a value is.
type kind int

const (
	kindAddress kind = iota
	kindProtocol
	kindPort
	kindNumber  // as the kernel counts
	kindNetwork // the number of a network, which rules hold in the packet's priority
	kindIndex   // of a device
	kindBytes   // four bytes that mean nothing to nft
	kindDevice  // a task's device, given as the task's address
	kindChain   // one of the chains for as many tasks
)

var types = map[kind]nftables.SetDatatype{
	kindAddress: nftables.TypeIPAddr, kindProtocol: nftables.TypeInetProto, kindPort: nftables.TypeInetService,
	kindNetwork: nftables.TypeClassID,
	kindNumber:  nftables.TypeMark, kindIndex: nftables.TypeIFIndex, kindBytes: nftables.TypeIPAddr, kindDevice: nftables.TypeIFName, kindChain: nftables.TypeVerdict,
}

type set struct {
	name       string
	key, value []kind // without value: a set, else a map
	chain      func(k int) string
	isRanges   bool // the second part of a key is 1 for the first address behind a range
}

var sets = [setsCount]set{
	setPools:        {name: "pools", key: []kind{kindAddress}, isRanges: true},
	setNodes:        {name: "nodes", key: []kind{kindAddress}},
	setSources:      {name: "sources", key: []kind{kindAddress}},
	setGateways:     {name: "gateways", key: []kind{kindAddress}},
	setPassers:      {name: "passers", key: []kind{kindAddress, kindBytes}},
	setTasks:        {name: "tasks", key: []kind{kindDevice, kindAddress}},
	setSelf:         {name: "self", key: []kind{kindAddress, kindAddress}},
	setInternal:     {name: "internal", key: []kind{kindAddress}},
	setNetworks:     {name: "networks", key: []kind{kindAddress, kindNumber}, value: []kind{kindNetwork}},
	setMembers:      {name: "members", key: []kind{kindNetwork, kindAddress}},
	setVirtual:      {name: "virtual", key: []kind{kindAddress}, value: []kind{kindChain}, chain: virtualName},
	setVirtualTasks: {name: "virtual_tasks", key: []kind{kindAddress, kindNumber}, value: []kind{kindAddress}},
	setPorts:        {name: "ports", key: []kind{kindProtocol, kindPort}, value: []kind{kindChain}, chain: portName},
	setPortTasks:    {name: "port_tasks", key: []kind{kindProtocol, kindPort, kindNumber}, value: []kind{kindAddress, kindPort}},
	setPublished:    {name: "published", key: []kind{kindAddress, kindProtocol, kindPort}},
	setHostPorts:    {name: "host_ports", key: []kind{kindProtocol, kindPort}},
	setTaken:        {name: "taken", key: []kind{kindProtocol, kindPort}},
	setClosed:       {name: "closed", key: []kind{kindIndex}},
	setHostMode:     {name: "host_mode", key: []kind{kindProtocol, kindPort}},
	setOwnIPs:       {name: "own_ips", key: []kind{kindAddress}},
	setZoneNodes:    {name: "zone_nodes", key: []kind{kindAddress}},
	setNodeGateways: {name: "node_gateways", key: []kind{kindAddress}, value: []kind{kindAddress}},
}

// A key and a value have as many parts as their set says; the others are 0.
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

// elements is what the sets should hold, and what of it the kernel does not have.
type elements struct {
	has     [setsCount]map[key]value
	changed map[ref]was // what the kernel has instead
	isNew   bool        // the kernel has none of it, and no change needs a note
}

func newElements() *elements {
	e := &elements{changed: map[ref]was{}, isNew: true}
	for i := range e.has {
		e.has[i] = map[key]value{}
	}
	return e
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

// diff returns what has to go and to come, by set, so that the kernel has what it should. Both are nil if it has.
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

// encode writes each part as the kernel has it in registers: in network order, but for what it counts itself, and filled up to 4 bytes.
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
		case kindDevice:
			name := taskDevice(v)
			b = append(append(b, name...), make([]byte, unix.IFNAMSIZ-len(name))...)
		default:
			b = binary.BigEndian.AppendUint32(b, v)
		}
	}
	return b
}

// taskDevice returns the name of the device of a task of this node.
func taskDevice(address uint32) string { return fmt.Sprintf("wdt%08x", address) }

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
