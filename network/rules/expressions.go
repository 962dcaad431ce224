package rules

import (
	"encoding/binary"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

// An expression list says the same as a piece of nft's text, which stands beside it where the rules are. Values go through the 32-bit
// registers from r0 on; what a lookup finds, from r4 on.
const (
	r0 = unix.NFT_REG32_00 + iota
	r1
	r2
	r3
	r4
	r5
)

type exprs []expr.Any

// rule joins what a rule consists of.
func rule(parts ...exprs) exprs {
	var all exprs
	for _, p := range parts {
		all = append(all, p...)
	}
	return all
}

// native is how the kernel holds numbers that it makes itself: marks, and the results of numgen and fib.
func native(v uint32) []byte { return binary.NativeEndian.AppendUint32(nil, v) }

// iif matches packets that come in by a device. A name that ends with * stands for all that begin so.
func iif(name string) exprs    { return deviceIs(expr.MetaKeyIIFNAME, expr.CmpOpEq, name) }
func notIif(name string) exprs { return deviceIs(expr.MetaKeyIIFNAME, expr.CmpOpNeq, name) }
func oif(name string) exprs    { return deviceIs(expr.MetaKeyOIFNAME, expr.CmpOpEq, name) }
func notOif(name string) exprs { return deviceIs(expr.MetaKeyOIFNAME, expr.CmpOpNeq, name) }

func deviceIs(key expr.MetaKey, op expr.CmpOp, name string) exprs {
	data := []byte(name)
	if n := len(name) - 1; name[n] == '*' {
		data = data[:n]
	} else {
		data = append(data, make([]byte, unix.IFNAMSIZ-len(name))...)
	}
	return exprs{&expr.Meta{Key: key, Register: r0}, &expr.Cmp{Op: op, Register: r0, Data: data}}
}

func ipHeader(register, offset, size uint32) expr.Any {
	return &expr.Payload{DestRegister: register, Base: expr.PayloadBaseNetworkHeader, Offset: offset, Len: size}
}

func transport(register, offset, size uint32) expr.Any {
	return &expr.Payload{DestRegister: register, Base: expr.PayloadBaseTransportHeader, Offset: offset, Len: size}
}

func saddr(register uint32) expr.Any { return ipHeader(register, 12, 4) }
func daddr(register uint32) expr.Any { return ipHeader(register, 16, 4) }
func dport(register uint32) expr.Any { return transport(register, 2, 2) }
func proto(register uint32) expr.Any { return &expr.Meta{Key: expr.MetaKeyL4PROTO, Register: register} }

// called loads the protocol and the destination's port into r0 and r1.
func called() exprs { return exprs{proto(r0), dport(r1)} }

func protocol(p byte) exprs {
	return exprs{proto(r0), &expr.Cmp{Op: expr.CmpOpEq, Register: r0, Data: []byte{p}}}
}

func udpPort(port uint16) exprs {
	return append(protocol(unix.IPPROTO_UDP), dport(r0), &expr.Cmp{Op: expr.CmpOpEq, Register: r0, Data: binary.BigEndian.AppendUint16(nil, port)})
}

// in looks what r0 and the registers behind it hold up in a set.
func in(set int) exprs { return exprs{&expr.Lookup{SourceRegister: r0, SetName: sets[set].name}} }
func notIn(set int) exprs {
	return exprs{&expr.Lookup{SourceRegister: r0, SetName: sets[set].name, Invert: true}}
}

// find is in for a map: what it holds goes into a register, or is done if it is a verdict.
func find(set int, register uint32) exprs {
	return exprs{&expr.Lookup{SourceRegister: r0, DestRegister: register, IsDestRegSet: true, SetName: sets[set].name}}
}

func from(set int) exprs    { return append(exprs{saddr(r0)}, in(set)...) }
func notFrom(set int) exprs { return append(exprs{saddr(r0)}, notIn(set)...) }
func to(set int) exprs      { return append(exprs{daddr(r0)}, in(set)...) }

// isHost matches packets whose source or destination is an address of the host.
func isHost(source bool) exprs {
	return exprs{&expr.Fib{Register: r0, ResultADDRTYPE: true, FlagSADDR: source, FlagDADDR: !source}, equal(r0, unix.RTN_LOCAL)}
}

func equal(register, value uint32) expr.Any {
	return &expr.Cmp{Op: expr.CmpOpEq, Register: register, Data: native(value)}
}

// masked compares the bits of a register that mask names.
func masked(op expr.CmpOp, mask, value uint32) exprs {
	return exprs{
		&expr.Bitwise{SourceRegister: r0, DestRegister: r0, Len: 4, Mask: native(mask), Xor: native(0)},
		&expr.Cmp{Op: op, Register: r0, Data: native(value)},
	}
}

func ct(key expr.CtKey) exprs { return exprs{&expr.Ct{Key: key, Register: r0}} }

func state(bits uint32) exprs { return rule(ct(expr.CtKeySTATE), masked(expr.CmpOpNeq, bits, 0)) }
func notOpen() exprs          { return rule(ct(expr.CtKeySTATE), masked(expr.CmpOpEq, open, 0)) }
func direction(d byte) exprs {
	return append(ct(expr.CtKeyDIRECTION), &expr.Cmp{Op: expr.CmpOpEq, Register: r0, Data: []byte{d}})
}

// open are the states of connections that were let through before, and of what belongs to them.
const open = expr.CtStateBitESTABLISHED | expr.CtStateBitRELATED

const (
	original = 0 // directions of a connection
	reply    = 1
)

func ctMark(value uint32) exprs { return append(ct(expr.CtKeyMARK), equal(r0, value)) }
func setCtMark() exprs {
	return exprs{&expr.Ct{Key: expr.CtKeyMARK, Register: r0, SourceRegister: true}}
}

// setZone gives the packets of one direction a zone of conntrack; batch.zone says which direction.
func setZone() exprs {
	return exprs{&expr.Ct{Key: expr.CtKeyZONE, Register: r0, SourceRegister: true}}
}

func setMark() exprs {
	return exprs{&expr.Meta{Key: expr.MetaKeyMARK, Register: r0, SourceRegister: true}}
}
func number(v uint32) exprs { return exprs{&expr.Immediate{Register: r0, Data: native(v)}} }

// constant loads a number that is part of a key, as `numgen random mod 1 offset v`. nft cannot parse
// what it prints of a plain number in that place.
func constant(register, v uint32) expr.Any {
	return &expr.Numgen{Register: register, Modulus: 1, Offset: v, Type: unix.NFT_NG_RANDOM}
}

func snat(address []byte) exprs {
	return exprs{&expr.Immediate{Register: r0, Data: address}, &expr.NAT{Type: expr.NATTypeSourceNAT, Family: unix.NFPROTO_IPV4, RegAddrMin: r0}}
}

func accept() exprs           { return exprs{&expr.Verdict{Kind: expr.VerdictAccept}} }
func drop() exprs             { return exprs{&expr.Verdict{Kind: expr.VerdictDrop}} }
func untracked() exprs        { return exprs{&expr.Notrack{}} }
func back() exprs             { return exprs{&expr.Verdict{Kind: expr.VerdictReturn}} }
func goTo(chain string) exprs { return exprs{&expr.Verdict{Kind: expr.VerdictGoto, Chain: chain}} }
func jump(chain string) exprs { return exprs{&expr.Verdict{Kind: expr.VerdictJump, Chain: chain}} }

func hook(name string, kind nftables.ChainType, at *nftables.ChainHook, priority int32) *nftables.Chain {
	return &nftables.Chain{Name: name, Type: kind, Hooknum: at, Priority: nftables.ChainPriorityRef(nftables.ChainPriority(priority))}
}
