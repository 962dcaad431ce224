package state

import (
	"encoding/binary"
	"fmt"
	"iter"
	"net/netip"

	"warden"
	"warden/api"
	"warden/internal/state/netrule"
)

// All addresses are assigned while a command is applied, so that two managers cannot assign the
// same address. The address pools are divided into blocks. A block belongs either to a node, for
// its tasks, or to a network, for its virtual IPs. Blocks never overlap, even if an operator chose
// the subnet of a network.
//
// The search for a free address starts after the last address that was assigned. A freed address is
// therefore not reused soon, while old connections and DNS answers may still point to it.

// defaultPools lists the candidate pools for a cluster that is created without a pool. The cluster
// gets the first candidate that contains no address of a node.
var defaultPools = []string{"10.192.0.0/12", "10.64.0.0/12", "10.128.0.0/12"}

// Prefix lengths.
const (
	maskDefault = 26 // default length of a block's prefix
	maskMin     = 16
	maskMax     = 29
)

// span is an IPv4 prefix, given as its first and last address in numeric form.
type span struct{ first, last uint32 }

func number(a netip.Addr) uint32 {
	b := a.As4()
	return binary.BigEndian.Uint32(b[:])
}

func address(n uint32) netip.Addr {
	return netip.AddrFrom4([4]byte(binary.BigEndian.AppendUint32(nil, n)))
}

func spanOf(p netip.Prefix) span {
	first := number(p.Addr())
	return span{first, first + uint32(1<<(32-p.Bits())-1)}
}

func (s span) contains(n uint32) bool { return s.first <= n && n <= s.last }

// usable returns how many addresses of the span can be assigned.
func (s span) usable() int { return netrule.Usable(s.first, int(s.last-s.first)+1) }

// blockID returns the ID of a block. IDs sort like addresses.
func blockID(first uint32) string { return fmt.Sprintf("%08x", first) }

// pools returns the cluster's pools, and the prefix length of blocks.
func pools(c *api.Cluster) ([]span, int) {
	texts, bits := c.GetAddressPools(), int(c.GetAddressMaskLength())
	if len(texts) == 0 {
		texts = defaultPools[:1]
	}
	if bits == 0 {
		bits = maskDefault
	}
	var out []span
	for _, text := range texts {
		if p, err := netip.ParsePrefix(text); err == nil && p.Addr().Is4() {
			out = append(out, spanOf(p))
		}
	}
	return out, bits
}

// holder tracks the address blocks of one node or network, and the addresses that are in use in
// those blocks.
type holder struct {
	nodeID, networkID string
	blocks            []*block // in the order in which they were added
	taken             map[uint32]bool
	fixed             bool // true for a network with its own subnet, which gets no more blocks
}

type block struct {
	span
	record *api.AddressBlock
	taken  int // number of addresses in use
}

func (h *holder) add(b *api.AddressBlock) *block {
	p, err := netip.ParsePrefix(b.GetPrefix())
	if err != nil || !p.Addr().Is4() { // never true for a block that the rules created
		return nil
	}
	n := &block{span: spanOf(p), record: b}
	h.blocks = append(h.blocks, n)
	return n
}

// take marks the address as taken.
func (h *holder) take(text string) {
	a, err := netip.ParseAddr(text)
	if err != nil || !a.Is4() || h.taken[number(a)] {
		return
	}
	n := number(a)
	for _, b := range h.blocks {
		if b.contains(n) {
			b.taken++
		}
	}
	h.taken[n] = true
}

// nodeHolder returns the holder for the node. The first call for a node in a command scans the
// node's tasks.
func (x *tx) nodeHolder(id string) *holder {
	key := Key{api.Kind_KIND_NODE, id}
	h := x.holders[key]
	if h == nil {
		h = &holder{nodeID: id, taken: map[uint32]bool{}}
		for _, b := range list[*api.AddressBlock](x.base, api.Kind_KIND_ADDRESS_BLOCK, byNode, id) {
			h.add(b)
		}
		if n := x.node(id); n.GetNetwork() != nil {
			h.take(n.GetNetwork().GetAddress())
		}
		for t := range each[*api.Task](x.base, api.Kind_KIND_TASK, byNode, id) {
			if t.GetAddress() != "" && t.Holds() {
				h.take(t.GetAddress())
			}
		}
		x.holders[key] = h
	}
	return h
}

// networkHolder returns the holder for the network. The first call for a network in a command scans
// the network's services.
func (x *tx) networkHolder(n *api.Network) *holder {
	key := Key{api.Kind_KIND_NETWORK, n.GetId()}
	h := x.holders[key]
	if h == nil {
		h = &holder{networkID: n.GetId(), taken: map[uint32]bool{}, fixed: n.GetSubnet() != ""}
		for _, b := range list[*api.AddressBlock](x.base, api.Kind_KIND_ADDRESS_BLOCK, byNetwork, n.GetId()) {
			h.add(b)
		}
		for s := range each[*api.Service](x.base, api.Kind_KIND_SERVICE, byNetwork, n.GetId()) {
			for _, ip := range s.GetVirtualIps() {
				if ip.GetNetworkId() == n.GetId() {
					h.take(ip.GetAddress())
				}
			}
		}
		x.holders[key] = h
	}
	return h
}

// assignAddress assigns an address from the holder's block with the most free addresses. When at
// most a quarter of that block is free, the holder gets another block, so that a freed address
// stays unused for a while. If the pools have no block left, the remaining addresses are assigned.
func assignAddress(x *tx, h *holder) (string, error) {
	var most *block
	free := func(b *block) int { return b.usable() - b.taken }
	for _, b := range h.blocks {
		if most == nil || free(b) > free(most) {
			most = b
		}
	}
	runsLow := most != nil && free(most)*4 <= most.usable()
	if most == nil || (runsLow && !h.fixed) {
		if b, err := addPoolBlock(x, h); err == nil {
			most = b
		} else if most == nil || free(most) == 0 {
			return "", err
		}
	}
	if free(most) == 0 {
		return "", warden.Errorf(warden.CodeTooLarge, "", "all %d addresses of %s are taken", most.usable(), most.record.GetPrefix())
	}
	at := most.first + most.record.GetNext()
	for !most.contains(at) || !netrule.Gives(at) || h.taken[at] {
		at++
		if !most.contains(at) {
			at = most.first
		}
	}
	h.taken[at] = true
	most.taken++
	record := api.Shallow(most.record)
	// wraps around; the block size is a power of two
	record.Next = (at - most.first + 1) & (most.last - most.first)
	most.record = record
	x.mark(api.Kind_KIND_ADDRESS_BLOCK, record)
	return address(at).String(), nil
}

// addPoolBlock gives the holder another block from the cluster's pools.
func addPoolBlock(x *tx, h *holder) (*block, error) {
	within, bits := pools(x.cluster())
	size := uint32(1) << (32 - bits)
	first, ok := uint32(0), false
	if !x.usedUp {
		first, ok = x.gap(x.txn, within, size)
	}
	if !ok {
		x.usedUp = true
		return nil, warden.Hint(warden.Errorf(warden.CodeTooLarge, "", "the address pools of the cluster are used up"),
			"add another: `wardenctl swarm update --addr-pool-add PREFIX`")
	}
	x.nextBlock = first + size
	return addBlock(x, h, netip.PrefixFrom(address(first), bits)), nil
}

// addBlock gives the holder a block with the prefix p, which must be free.
func addBlock(x *tx, h *holder, p netip.Prefix) *block {
	record := &api.AddressBlock{Id: blockID(number(p.Addr())), Prefix: p.String(), NodeId: h.nodeID, NetworkId: h.networkID}
	x.store(api.Kind_KIND_ADDRESS_BLOCK, nil, record)
	return h.add(record)
}

// gap returns the first address of a free block of size addresses. The search starts at the cursor
// nextBlock and wraps around.
func (c cursors) gap(txn *db, within []span, size uint32) (uint32, bool) {
	start := 0
	for i, s := range within {
		if s.contains(c.nextBlock) {
			start = i
		}
	}
	// The pool with the cursor is searched twice: first from the cursor on, and at the end in full.
	for i := range len(within) + 1 {
		s := within[(start+i)%len(within)]
		if i == 0 && s.contains(c.nextBlock) {
			s.first = c.nextBlock
		}
		if first, ok := gapIn(txn, s, size); ok {
			return first, true
		}
	}
	return 0, false
}

func gapIn(txn *db, s span, size uint32) (uint32, bool) {
	const end = 1 << 32
	up := func(n uint64) uint64 { return (n + uint64(size) - 1) &^ (uint64(size) - 1) }
	at := up(uint64(s.first))
	if at >= end {
		return 0, false
	}
	if before := blockWith(txn, uint32(at)); before != nil {
		at = up(uint64(blockSpan(before).last) + 1)
	}
	for block := range blocksFrom(txn, uint32(min(at, end-1))) {
		b := blockSpan(block)
		if last := at + uint64(size) - 1; last > uint64(s.last) || last < uint64(b.first) {
			break
		}
		at = max(at, up(uint64(b.last)+1))
	}
	return uint32(at), at+uint64(size)-1 <= uint64(s.last)
}

// blocksFrom yields the blocks that start at the address or later, in order.
func blocksFrom(txn *db, first uint32) iter.Seq[*api.AddressBlock] {
	return selected[*api.AddressBlock](txn, onwards(api.Kind_KIND_ADDRESS_BLOCK, byID, blockID(first)))
}

func blockSpan(b *api.AddressBlock) span {
	p, err := netip.ParsePrefix(b.GetPrefix())
	if err != nil || !p.Addr().Is4() {
		return span{}
	}
	return spanOf(p)
}

// overlappingBlocks returns the blocks that overlap the span. The argument most limits their
// number.
func overlappingBlocks(x *tx, s span, most int) (out []*api.AddressBlock) {
	if b := blockWith(x.txn, s.first); b != nil {
		out = append(out, b)
	}
	for b := range blocksFrom(x.txn, s.first) {
		if len(out) >= most || blockSpan(b).first > s.last {
			break
		}
		if len(out) == 0 || out[0].GetId() != b.GetId() {
			out = append(out, b)
		}
	}
	return out
}

// blockOwner names the node or network that owns the block, for use in messages.
func blockOwner(x *tx, b *api.AddressBlock) string {
	if n := x.node(b.GetNodeId()); n != nil {
		return x.mention(n, n.GetHostname())
	}
	n := x.network(b.GetNetworkId())
	return x.mention(n, n.GetName())
}

// releaseBlocks frees the blocks of a node or network.
func releaseBlocks(x *tx, kind api.Kind, id string) {
	index := byNode
	if kind == api.Kind_KIND_NETWORK {
		index = byNetwork
	}
	for _, b := range list[*api.AddressBlock](x.txn, api.Kind_KIND_ADDRESS_BLOCK, index, id) {
		x.remove(api.Kind_KIND_ADDRESS_BLOCK, b)
	}
	x.holders[Key{kind, id}] = &holder{taken: map[uint32]bool{}}
	x.usedUp = false
}

// PoolsUsedUp reports whether the pools have no free address block left. If so, it has scanned all
// blocks.
func (v *View) PoolsUsedUp() bool {
	if v.ApplyVersion() < warden.NetworksVersion {
		return false
	}
	within, bits := pools(v.Cluster())
	_, ok := v.gap(v.db, within, 1<<(32-bits))
	return !ok
}

// AddressesOf returns how many tasks of the node can have an address at the same time without a
// further block. The number is positive for a node that can connect tasks.
func (v *View) AddressesOf(nodeID string) (n int) {
	for _, b := range v.BlocksByNode(nodeID) {
		n += blockSpan(b).usable()
	}
	return max(0, n-1) // the node itself uses one address
}

// blockWith returns the block that contains the address, or nil.
func blockWith(txn *db, n uint32) *api.AddressBlock {
	if b, ok := txn.atOrBefore(api.Kind_KIND_ADDRESS_BLOCK, blockID(n)).(*api.AddressBlock); ok && blockSpan(b).contains(n) {
		return b
	}
	return nil
}
