package rules

import (
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"warden/internal/network/ipv6"
)

// A family is a version of IP. Rules, sets and routes are written once, and the family supplies
// what differs. This package names a task by its IPv4 address in both families.
type family uint32

const (
	v4 family = iota
	v6
)

var bothFamilies = []family{v4, v6}

// pick returns the value for the family.
func pick[T any](v family, forIPv4, forIPv6 T) T {
	if v == v6 {
		return forIPv6
	}
	return forIPv4
}

func familyOf(a netip.Addr) family {
	if a.Is6() {
		return v6
	}
	return v4
}

// number returns the kernel's number of the family, which sockets, routes and nftables share.
func (v family) number() int { return pick(v, unix.AF_INET, unix.AF_INET6) }

func (v family) table() *nftables.Table { return pick(v, table, ipv6Table) }

func (v family) everywhere() netip.Prefix {
	return pick(v, everywhere, netip.PrefixFrom(netip.IPv6Unspecified(), 0))
}

// port returns the key of a protocol and a port in maps that serve both families.
func (v family) port(k key) key { return key{k[0], k[1], uint32(v)} }

// nextHop returns the address that stands for an IPv4 next hop. No device has such an address; a
// permanent neighbour entry gives it a MAC address.
func (v family) nextHop(a netip.Addr) netip.Addr {
	if v == v4 || !a.IsValid() {
		return a
	}
	return ipv6.EmbedAddr(nextHops, a)
}

var nextHops = netip.MustParsePrefix("fe80::1:0:0/96")

// only returns the rule r if v equals of, and otherwise nil.
func (v family) only(of family, r exprs) exprs {
	if v != of {
		return nil
	}
	return r
}

// prune removes the rules that the family does not have. These include the rules that look into a
// set which the family lacks, because they concern traffic that it does not carry.
func (v family) prune(chains []chain) []chain {
	usesMissingSet := func(e expr.Any) bool {
		lookup, ok := e.(*expr.Lookup)
		return ok && !slices.ContainsFunc(v.sets(), func(s set) bool { return s.name == lookup.SetName })
	}
	for i, c := range chains {
		chains[i].rules = slices.DeleteFunc(c.rules, func(r exprs) bool { return r == nil || slices.ContainsFunc(r, usesMissingSet) })
	}
	return chains
}

// size returns the length of an address in bytes.
func (v family) size() uint32 { return pick[uint32](v, 4, 16) }

// past returns the register that follows an address in the given register.
func (v family) past(register uint32) uint32 { return register + v.size()/4 }

// sourceAt and destinationAt return the offsets of the addresses in the header.
func (v family) sourceAt() uint32      { return pick[uint32](v, 12, 8) }
func (v family) destinationAt() uint32 { return v.sourceAt() + v.size() }

func (v family) saddr(register uint32) expr.Any { return ipHeader(register, v.sourceAt(), v.size()) }
func (v family) daddr(register uint32) expr.Any {
	return ipHeader(register, v.destinationAt(), v.size())
}

// ipProtocol loads the same value as proto, but from the packet's header. In IPv6, it loads the
// type of the first extension header if there is one.
func (v family) ipProtocol(register uint32) expr.Any {
	return ipHeader(register, pick[uint32](v, 9, 6), 1)
}

func (v family) from(set int) exprs    { return append(exprs{v.saddr(r0)}, in(set)...) }
func (v family) notFrom(set int) exprs { return append(exprs{v.saddr(r0)}, notIn(set)...) }
func (v family) to(set int) exprs      { return append(exprs{v.daddr(r0)}, in(set)...) }

// toPrefix matches packets whose destination is in p.
func (v family) toPrefix(p netip.Prefix) exprs { return inPrefix(v.destinationAt(), p) }

// inPrefix matches packets whose header has an address of p at the offset.
func inPrefix(offset uint32, p netip.Prefix) exprs {
	address := p.Addr().AsSlice()
	if p.Bits()%8 == 0 {
		return exprs{ipHeader(r0, offset, uint32(p.Bits()/8)), equalTo(address[:p.Bits()/8])}
	}
	size := uint32(len(address))
	mask := &expr.Bitwise{SourceRegister: r0, DestRegister: r0, Len: size, Mask: ipNet(p).Mask, Xor: make([]byte, size)}
	return exprs{ipHeader(r0, offset, size), mask, equalTo(address)}
}

// target loads the destination address, the protocol and the destination port.
func (v family) target() exprs { return exprs{v.daddr(r0), proto(v.past(r0)), dport(v.past(r0) + 1)} }

func (v family) snat(to netip.Addr) exprs {
	return exprs{
		&expr.Immediate{Register: r0, Data: to.AsSlice()},
		&expr.NAT{Type: expr.NATTypeSourceNAT, Family: uint32(v.number()), RegAddrMin: r0},
	}
}

// dnat translates the destination to the address in r4.
func (v family) dnat() *expr.NAT {
	return &expr.NAT{Type: expr.NATTypeDestNAT, Family: uint32(v.number()), RegAddrMin: r4}
}
