package rules

import (
	"encoding/binary"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

// The functions in this file build pieces of nftables rules. The file ruleset.go shows the nft
// syntax beside each rule. Operands use the 32-bit registers from r0 on, and the results of lookups
// use those from r4 on.
const (
	r0 = unix.NFT_REG32_00 + iota
	r1
	r2
	r3
	r4
	r5
)

type exprs []expr.Any

// rule concatenates expressions into one rule.
func rule(parts ...exprs) exprs { return slices.Concat(parts...) }

// native encodes v in host byte order, which the kernel uses for marks and for the results of
// numgen and fib.
func native(v uint32) []byte { return binary.NativeEndian.AppendUint32(nil, v) }

// iif matches packets that arrive on the named device. A name that ends with * matches all names
// with that prefix.
func iif(name string) exprs    { return deviceIs(expr.MetaKeyIIFNAME, expr.CmpOpEq, name) }
func notIif(name string) exprs { return deviceIs(expr.MetaKeyIIFNAME, expr.CmpOpNeq, name) }
func oif(name string) exprs    { return deviceIs(expr.MetaKeyOIFNAME, expr.CmpOpEq, name) }
func notOif(name string) exprs { return deviceIs(expr.MetaKeyOIFNAME, expr.CmpOpNeq, name) }

func deviceIs(key expr.MetaKey, op expr.CmpOp, name string) exprs {
	data := []byte(name)
	if n := len(name) - 1; name[n] == '*' {
		data = data[:n]
	} else {
		data = []byte(padded(name))
	}
	return exprs{&expr.Meta{Key: key, Register: r0}, &expr.Cmp{Op: op, Register: r0, Data: data}}
}

func ipHeader(register, offset, size uint32) expr.Any {
	return &expr.Payload{DestRegister: register, Base: expr.PayloadBaseNetworkHeader, Offset: offset, Len: size}
}

func transport(register, offset, size uint32) expr.Any {
	return &expr.Payload{DestRegister: register, Base: expr.PayloadBaseTransportHeader, Offset: offset, Len: size}
}

func dport(register uint32) expr.Any { return transport(register, 2, 2) }
func proto(register uint32) expr.Any { return &expr.Meta{Key: expr.MetaKeyL4PROTO, Register: register} }

// hasOptions matches packets whose IP header is longer than the usual five words.
func hasOptions() exprs {
	length := &expr.Bitwise{SourceRegister: r0, DestRegister: r0, Len: 1, Mask: []byte{0x0f}, Xor: []byte{0}}
	return exprs{ipHeader(r0, 0, 1), length, notEqualTo([]byte{5})}
}

// hasExtension matches IPv6 packets that have an extension header of this type.
func hasExtension(header byte) exprs {
	exists := &expr.Exthdr{DestRegister: r0, Type: header, Len: 1, Flags: unix.NFT_EXTHDR_F_PRESENT, Op: expr.ExthdrOpIpv6}
	return exprs{exists, equalTo([]byte{1})}
}

// called loads the protocol into r0 and the destination port into r1.
func called() exprs { return exprs{proto(r0), dport(r1)} }

func protocol(p byte) exprs {
	return exprs{proto(r0), equalTo([]byte{p})}
}

func udpPort(port uint16) exprs {
	return append(protocol(unix.IPPROTO_UDP), dport(r0), equalTo(binary.BigEndian.AppendUint16(nil, port)))
}

// in matches if the set contains the key that is stored in the registers from r0 on.
func in(set int) exprs { return exprs{&expr.Lookup{SourceRegister: r0, SetName: sets[set].name}} }
func notIn(set int) exprs {
	return exprs{&expr.Lookup{SourceRegister: r0, SetName: sets[set].name, Invert: true}}
}

// find looks up the key that starts at r0 in a map, and loads the value into register. If the value
// is a verdict, the kernel executes it.
func find(set int, register uint32) exprs {
	return exprs{&expr.Lookup{SourceRegister: r0, DestRegister: register, IsDestRegSet: true, SetName: sets[set].name}}
}

// isHost matches packets whose destination is an address of the host. If source is true, it tests
// the source address instead.
func isHost(source bool) exprs {
	return exprs{&expr.Fib{Register: r0, ResultADDRTYPE: true, FlagSADDR: source, FlagDADDR: !source}, equal(r0, unix.RTN_LOCAL)}
}

// equalTo and notEqualTo compare the first bytes of r0 with data.
func equalTo(data []byte) expr.Any    { return &expr.Cmp{Op: expr.CmpOpEq, Register: r0, Data: data} }
func notEqualTo(data []byte) expr.Any { return &expr.Cmp{Op: expr.CmpOpNeq, Register: r0, Data: data} }

func equal(register, value uint32) expr.Any {
	return &expr.Cmp{Op: expr.CmpOpEq, Register: register, Data: native(value)}
}

// masked compares r0&mask with value.
func masked(op expr.CmpOp, mask, value uint32) exprs {
	return exprs{
		&expr.Bitwise{SourceRegister: r0, DestRegister: r0, Len: 4, Mask: native(mask), Xor: native(0)},
		&expr.Cmp{Op: op, Register: r0, Data: native(value)},
	}
}

func ct(key expr.CtKey) exprs { return exprs{&expr.Ct{Key: key, Register: r0}} }

func state(bits uint32) exprs { return rule(ct(expr.CtKeySTATE), masked(expr.CmpOpNeq, bits, 0)) }
func notOpen() exprs          { return rule(ct(expr.CtKeySTATE), masked(expr.CmpOpEq, open, 0)) }
func translated() exprs       { return rule(ct(expr.CtKeySTATUS), masked(expr.CmpOpNeq, statusDNAT, 0)) }
func untranslated() exprs     { return rule(ct(expr.CtKeySTATUS), masked(expr.CmpOpEq, statusDNAT, 0)) }
func direction(d byte) exprs {
	return append(ct(expr.CtKeyDIRECTION), equalTo([]byte{d}))
}

// open matches the conntrack states of connections that were accepted earlier, and of related
// packets such as ICMP errors.
const open = expr.CtStateBitESTABLISHED | expr.CtStateBitRELATED

const (
	original = 0 // directions of a connection
	reply    = 1
)

func ctMark(value uint32) exprs { return append(ct(expr.CtKeyMARK), equal(r0, value)) }
func setCtMark() exprs {
	return exprs{&expr.Ct{Key: expr.CtKeyMARK, Register: r0, SourceRegister: true}}
}

// setZone sets the conntrack zone from r0. batch.zone restricts the expression to the original
// direction.
func setZone() exprs {
	return exprs{&expr.Ct{Key: expr.CtKeyZONE, Register: r0, SourceRegister: true}}
}

func packetMark(value uint32) exprs {
	return exprs{&expr.Meta{Key: expr.MetaKeyMARK, Register: r0}, equal(r0, value)}
}

func setMark() exprs {
	return exprs{&expr.Meta{Key: expr.MetaKeyMARK, Register: r0, SourceRegister: true}}
}
func number(v uint32) exprs { return exprs{&expr.Immediate{Register: r0, Data: native(v)}} }

// constant loads the constant v as part of a key, written as `numgen random mod 1 offset v`. A
// plain number would work, but nft could not parse its own output for such a rule.
func constant(register, v uint32) expr.Any {
	return &expr.Numgen{Register: register, Modulus: 1, Offset: v, Type: unix.NFT_NG_RANDOM}
}

func accept() exprs           { return exprs{&expr.Verdict{Kind: expr.VerdictAccept}} }
func drop() exprs             { return exprs{&expr.Verdict{Kind: expr.VerdictDrop}} }
func untracked() exprs        { return exprs{&expr.Notrack{}} }
func back() exprs             { return exprs{&expr.Verdict{Kind: expr.VerdictReturn}} }
func goTo(chain string) exprs { return exprs{&expr.Verdict{Kind: expr.VerdictGoto, Chain: chain}} }
func jump(chain string) exprs { return exprs{&expr.Verdict{Kind: expr.VerdictJump, Chain: chain}} }

func hook(name string, kind nftables.ChainType, at *nftables.ChainHook, priority int32) *nftables.Chain {
	return &nftables.Chain{Name: name, Type: kind, Hooknum: at, Priority: new(nftables.ChainPriority(priority))}
}
