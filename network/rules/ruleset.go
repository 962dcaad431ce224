package rules

import (
	"fmt"
	"math/bits"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
	"warden"
)

// Devices. The kernel has names of up to 15 characters.
const (
	ours       = "wd*"
	tasks      = "wdt*" // one veth for each task, and its address in hexadecimal digits
	tunnels    = "wdf*" // WireGuard, for all traffic between nodes. Made by package tunnel
	passing    = "wdx0" // VXLAN inside a tunnel, for clients from outside, whose address is in no node's blocks
	passPort   = warden.PassPort
	passID     = 7001   // its network
	passPrefix = 0x0277 // how its MAC addresses begin; the other four bytes are passMark
	linkLocal  = 0xa9fe0000
)

// Marks, in the lowest byte.
const (
	markPort   = 0xd6 // of a connection: it came in by a published port of this node
	markPassed = 0xd7 // of a connection: another node passed it on. The three bytes above are that node's number
	markPass   = 0xd8 // of a packet: it leaves by the device for passing
	markMask   = 0xff
)

// Bits of a connection's status.
const (
	statusAnswered = 1 << 1
	statusDNAT     = 1 << 5 // its destination was changed
)

// spreads is how many sizes of services there are. Of size k are those with more than half of 2^k ready tasks, up to all.
const spreads = 18

// tries is how often a place among 2^k is drawn, before one among the lower half is, which is always taken.
const tries = 6

// attachments is how many networks a task may be in.
const attachments = 32

// A chain of the ruleset, with its rules. The comment beside each rule is its text in the language of nft.
type chain struct {
	*nftables.Chain
	rules []exprs
}

// ruleset returns the chains for a node with this address of its own. They are always the same; what changes are the elements of sets.
func ruleset(own [4]byte, isBlind, isZoneless bool) []chain {
	const (
		raw, mangle, dstnat, filter, srcnat = -300, -150, -100, 0, 100
	)
	pre, in1, fwd, out, post := nftables.ChainHookPrerouting, nftables.ChainHookInput, nftables.ChainHookForward, nftables.ChainHookOutput, nftables.ChainHookPostrouting
	chains := []chain{
		{hook("raw", nftables.ChainTypeFilter, pre, raw), []exprs{
			rule(iif(ours), loopback(), drop()),                          // iifname "wd*" ip daddr 127.0.0.0/8 drop
			rule(iif(tasks), deviceAndSource(), notIn(setTasks), drop()), // iifname "wdt*" iifname . ip saddr != @tasks drop
			// iifname != { "wd*", "lo" } fib saddr oifname "wd*" drop
			rule(notIif(ours), notIif("lo"), isOursBack(), drop()),
			rule(iif(tunnels), udpPort(passPort), untracked()), // iifname "wdf*" udp dport 7790 notrack
		}},
		// The kernel draws a port for each packet around another one that is passed on, and again when TCP repeats it. Each would take a place in the host's table of connections
		// for 30 s: on a slow way so many that the table is full, and nobody on the host can connect.
		{hook("raw_host", nftables.ChainTypeFilter, out, raw), []exprs{
			rule(oif(tunnels), udpPort(passPort), untracked()), // oifname "wdf*" udp dport 7790 notrack
		}},
		{hook("marks", nftables.ChainTypeFilter, pre, mangle), []exprs{
			rule(iif(passing), senderMAC(), drop()),                                   // iifname "wdx0" ether saddr & ff:ff:ff:00:00:00 != 02:77:d7:00:00:00 drop
			rule(iif(passing), direction(original), senderNumber(), setCtMark()),      // iifname "wdx0" ct direction original ct mark set @ll,64,32
			rule(iif(passing), direction(reply), number(markPass), setMark(), back()), // iifname "wdx0" ct direction reply meta mark set 0xd8 return
			rule(iif(passing), passed(), setMark()),                                   // iifname { "wdx0", "wdt*" } ct mark & 0xff == 0xd7 meta mark set ct mark
			rule(iif(tasks), passed(), setMark()),
		}},
		{hook("services", nftables.ChainTypeNAT, pre, dstnat-1), []exprs{ // before the rules of Docker for the same port
			rule(exprs{daddr(r0)}, find(setVirtual, unix.NFT_REG_VERDICT)),      // ip daddr vmap @virtual
			rule(from(setInternal), back()),                                     // ip saddr @internal return
			rule(notIif(tasks), called(), in(setTaken), back()),                 // iifname != "wdt*" meta l4proto . th dport @taken return
			rule(isHost(false), called(), find(setPorts, unix.NFT_REG_VERDICT)), // fib daddr type local meta l4proto . th dport vmap @ports
			// The rest is for tasks that call a node: see nodeCalls.
			rule(notIif(tasks), back()),                                         // iifname != "wdt*" return
			rule(isHost(false), back()),                                         // fib daddr type local return
			rule(to(setOwnIPs), called(), find(setPorts, unix.NFT_REG_VERDICT)), // ip daddr @own_ips meta l4proto . th dport vmap @ports
			// ip daddr @zone_nodes meta l4proto . th dport != @host_mode meta l4proto . th dport vmap @ports
			rule(to(setZoneNodes), called(), notIn(setHostMode), called(), find(setPorts, unix.NFT_REG_VERDICT)),
			// meta l4proto { tcp, udp } dnat to ip daddr map @node_gateways
			rule(protocol(unix.IPPROTO_TCP), toGateway()),
			rule(protocol(unix.IPPROTO_UDP), toGateway()),
		}},
		{hook("services_host", nftables.ChainTypeNAT, out, dstnat-1), []exprs{
			rule(exprs{daddr(r0)}, find(setVirtual, unix.NFT_REG_VERDICT)),
			rule(called(), in(setTaken), back()), // meta l4proto . th dport @taken return
			// ip daddr 127.0.0.0/8 ip daddr != 127.0.0.1 return: systemd's resolver is at 127.0.0.53
			rule(loopback(), exprs{daddr(r0), &expr.Cmp{Op: expr.CmpOpNeq, Register: r0, Data: []byte{127, 0, 0, 1}}}, back()),
			rule(isHost(false), called(), find(setPorts, unix.NFT_REG_VERDICT)),
		}},
		{hook("way", nftables.ChainTypeFilter, pre, dstnat+1), []exprs{
			// ct mark 0xd6 ct direction original ip saddr != @pools ip saddr != @sources meta mark set 0xd8
			rule(ctMark(markPort), direction(original), notFrom(setPools), notFrom(setSources), number(markPass), setMark()),
		}},
		{hook("input", nftables.ChainTypeFilter, in1, filter), []exprs{
			rule(iif(tunnels), udpPort(passPort), outerAndInner(), in(setPassers), accept()), // iifname "wdf*" udp dport 7790 ip saddr . @th,192,32 @passers accept
			rule(udpPort(passPort), drop()),                                              // udp dport 7790 drop
			rule(iif(tunnels), protocol(unix.IPPROTO_ICMP), from(setGateways), accept()), // iifname "wdf*" meta l4proto icmp ip saddr @gateways accept
			rule(iif(tasks), called(), in(setHostPorts), accept()),                       // iifname "wdt*" meta l4proto . th dport @host_ports accept
			rule(iif(tasks), notOpen(), goTo("refuse")),                                  // iifname "wdt*" ct state != { established, related } goto refuse
			// A task of another node calls a port that is not published:
			// iifname "wdf*" ip saddr != @gateways ct state != { established, related } goto refuse
			rule(iif(tunnels), notFrom(setGateways), notOpen(), goTo("refuse")),
			rule(iif(ours), notOpen(), drop()), // iifname "wd*" ct state != { established, related } drop
		}},
		{hook("output", nftables.ChainTypeFilter, out, filter), []exprs{
			rule(oif(tunnels), udpPort(passPort), fromProgram(), drop()), // oifname "wdf*" udp dport 7790 meta skuid != 4294967295 drop
			// ct status & dnat == 0 oifname "wdx0" meta mark & 0xff != { 0xd7, 0xd8 } goto nowhere: of what was sent on, oifname is the old device
			rule(ct(expr.CtKeySTATUS), masked(expr.CmpOpEq, statusDNAT, 0), nowhere(), goTo("nowhere")),
		}},
		{hook("forward", nftables.ChainTypeFilter, fwd, filter), []exprs{
			// iif @closed oif @closed drop
			rule(index(expr.MetaKeyIIF), in(setClosed), index(expr.MetaKeyOIF), in(setClosed), drop()),
			rule(notIif(ours), notOif(ours), accept()), // iifname != "wd*" oifname != "wd*" accept
			segmentSize(), // tcp flags syn tcp option maxseg size set rt mtu
			rule(state(expr.CtStateBitINVALID), drop()), // ct state invalid drop
			rule(nowhere(), goTo("nowhere")),
			rule(state(open), accept()), // ct state established,related accept
			// iifname "wdx0" oifname "wdt*" ip saddr != @pools ip saddr != @sources ip daddr . meta l4proto . th dport @published accept
			rule(iif(passing), oif(tasks), notFrom(setPools), notFrom(setSources), target(), in(setPublished), accept()),
			rule(iif(passing), drop()),       // iifname "wdx0" drop
			rule(ctMark(markPort), accept()), // ct mark 0xd6 accept
			// iifname "wdf*" oifname "wdt*" ip saddr @gateways ip daddr . meta l4proto . th dport @published accept
			rule(iif(tunnels), oif(tasks), from(setGateways), target(), in(setPublished), accept()),
			// A task calls a port of another node:
			// iifname "wdt*" oifname "wdf*" ct status dnat ip daddr @gateways ip saddr != @internal accept
			rule(iif(tasks), oif(tunnels), ct(expr.CtKeySTATUS), masked(expr.CmpOpNeq, statusDNAT, 0), to(setGateways), notFrom(setInternal), accept()),
			rule(iif(tasks), jump("sender")),         // iifname "wdt*" jump sender
			rule(oif(tasks), goTo("receiver")),       // oifname "wdt*" goto receiver
			rule(iif(tasks), oif(tunnels), accept()), // iifname "wdt*" oifname "wdf*" accept
			rule(iif(tasks), notOif(ours), accept()), // iifname "wdt*" oifname != "wd*" accept
			drop(),
		}},
		// What a task may call.
		{&nftables.Chain{Name: "sender"}, append(append([]exprs{
			rule(notOif(ours), goTo("outside")), // oifname != "wd*" goto outside
		}, shared(true)...), goTo("refuse"))},
		// What a task may call outside the cluster.
		{&nftables.Chain{Name: "outside"}, []exprs{
			rule(to(setNodes), goTo("refuse")),      // ip daddr @nodes goto refuse
			rule(to16(linkLocal), goTo("refuse")),   // ip daddr 169.254.0.0/16 goto refuse: a cloud's metadata service, among others
			rule(from(setInternal), goTo("refuse")), // ip saddr @internal goto refuse
			rule(to(setPools), goTo("refuse")),      // ip daddr @pools goto refuse: where a route of the host leads out of the cluster
		}},
		// Who may call a task of this node.
		{&nftables.Chain{Name: "receiver"}, append(shared(false), drop())},
		// An open connection waits: its route may be about to come back. If its task has gone, it is cut, and its next packet is refused.
		{&nftables.Chain{Name: "nowhere"}, []exprs{
			rule(state(open), drop()), // ct state established,related drop
			goTo("refuse"),
		}},
		// At once, so that no caller waits. The kernel limits ICMP errors to one a second for each receiver; it does not limit resets.
		{&nftables.Chain{Name: "refuse"}, []exprs{
			rule(protocol(unix.IPPROTO_TCP), exprs{&expr.Reject{Type: unix.NFT_REJECT_TCP_RST}}), // meta l4proto tcp reject with tcp reset
			{&expr.Reject{Type: unix.NFT_REJECT_ICMP_UNREACH, Code: 13}},                         // reject with icmp admin-prohibited
		}},
		{hook("source", nftables.ChainTypeNAT, post, srcnat-1), []exprs{
			// ct status dnat ip saddr . ip daddr @self snat to 169.254.1.1: a task that calls itself through its service
			rule(ct(expr.CtKeySTATUS), masked(expr.CmpOpNeq, statusDNAT, 0), exprs{saddr(r0), daddr(r1)}, in(setSelf), snat(gateway[:])),
			// oifname { "wdf*", "wdt*" } ip saddr != own fib saddr type local snat to own
			rule(oif(tunnels), notOwn(own), isHost(true), snat(own[:])),
			rule(oif(tasks), notOwn(own), isHost(true), snat(own[:])),
			// oifname { "wdf*", "wdt*" } ip saddr @sources snat to own
			rule(oif(tunnels), from(setSources), snat(own[:])),
			rule(oif(tasks), from(setSources), snat(own[:])),
			rule(ctMark(markPort), from(setPools), snat(own[:])),                                            // ct mark 0xd6 ip saddr @pools snat to own: a task that calls a published port
			rule(notOif(ours), notOif("lo"), exprs{saddr(r0), saddr(r1)}, in(setSelf), exprs{&expr.Masq{}}), // oifname != { "wd*", "lo" } ip saddr . ip saddr @self masquerade
		}},
	}
	if !isZoneless {
		// iifname "wdx0" ct original zone set @ll,72,16: a client may use one port of its own for calls by way of several nodes. For the task, conntrack
		// changes the port of a call that would look like another one.
		chains[0].rules = append(chains[0].rules, rule(iif(passing), exprs{frame(r0, 9, 2)}, setZone()))
	}
	if isBlind { // else egressProgram needs the mark, and clears it
		// oifname "wdx0" meta mark set 0
		chains = append(chains, chain{hook("unmark", nftables.ChainTypeFilter, post, mangle), []exprs{rule(oif(passing), number(0), setMark())}})
	}
	for k := range spreads {
		chains = append(chains, virtualChain(k), portChain(k))
	}
	return chains
}

// gateway is the address that tasks have their default route to.
var gateway = [4]byte{169, 254, 1, 1}

func virtualName(k int) string { return fmt.Sprintf("virtual_%d", 1<<k) }
func portName(k int) string    { return fmt.Sprintf("port_%d", 1<<k) }

// sizeOf returns the k of a service with n ready tasks.
func sizeOf(n int) int { return bits.Len(uint(n - 1)) }

// virtualChain sends connections to a virtual IP to one of up to 2^k tasks:
// dnat to ip daddr . numgen random mod 2^k map @virtual_tasks
func virtualChain(k int) chain {
	c := chain{Chain: &nftables.Chain{Name: virtualName(k)}}
	for _, n := range draws(k) {
		c.rules = append(c.rules, rule(exprs{daddr(r0), draw(r1, n)}, find(setVirtualTasks, r4),
			exprs{&expr.NAT{Type: expr.NATTypeDestNAT, Family: unix.NFPROTO_IPV4, RegAddrMin: r4}}))
	}
	return c
}

// portChain is the same for published ports:
// dnat to meta l4proto . th dport . numgen random mod 2^k map @port_tasks
func portChain(k int) chain {
	c := chain{Chain: &nftables.Chain{Name: portName(k)}, rules: []exprs{rule(number(markPort), setCtMark())}}
	for _, n := range draws(k) {
		c.rules = append(c.rules, rule(called(), exprs{draw(r2, n)}, find(setPortTasks, r4),
			exprs{&expr.NAT{Type: expr.NATTypeDestNAT, Family: unix.NFPROTO_IPV4, RegAddrMin: r4, RegProtoMin: r5}}))
	}
	return c
}

// toGateway sends a call to another node's address on the real network to its address in the pools.
func toGateway() exprs {
	return rule(exprs{daddr(r0)}, find(setNodeGateways, r4), exprs{&expr.NAT{Type: expr.NATTypeDestNAT, Family: unix.NFPROTO_IPV4, RegAddrMin: r4}})
}

// draws returns among how many places each try draws. A try that draws an empty place is followed by the next one.
func draws(k int) []uint32 {
	if k == 0 {
		return []uint32{1}
	}
	var n []uint32
	for range tries {
		n = append(n, 1<<k)
	}
	return append(n, 1<<(k-1))
}

func draw(register, n uint32) expr.Any {
	return &expr.Numgen{Register: register, Modulus: n, Type: unix.NFT_NG_RANDOM}
}

// shared matches what a task of this node and the other end share a network for, one rule for each network that it may be in:
// meta priority set ip saddr . i map @networks meta priority . ip daddr @members meta priority set 0 return    for the sender
// meta priority set ip daddr . i map @networks meta priority . ip saddr @members meta priority set 0 accept    for the receiver
//
// The number goes through the packet's priority because nft, up to version 1.0.6 at least, ends with a failed assertion when it prints a rule
// that looks up what a map gave. Firewalls and operators print all rules. Only first packets of connections come here.
func shared(isSender bool) []exprs {
	own, other, verdict := saddr, daddr, back()
	if !isSender {
		own, other, verdict = daddr, saddr, accept()
	}
	var rules []exprs
	for i := range uint32(attachments) {
		rules = append(rules, rule(
			exprs{own(r0), constant(r1, i)}, find(setNetworks, r4),
			exprs{priority(true, r4), priority(false, r4), other(r5), &expr.Lookup{SourceRegister: r4, SetName: sets[setMembers].name}},
			number(0), exprs{priority(true, r0)}, verdict))
	}
	return rules
}

// priority writes a register to the packet's priority, or reads it back.
func priority(isWritten bool, register uint32) expr.Any {
	return &expr.Meta{Key: expr.MetaKeyPRIORITY, SourceRegister: isWritten, Register: register}
}

func index(key expr.MetaKey) exprs { return exprs{&expr.Meta{Key: key, Register: r0}} }

func loopback() exprs {
	return exprs{ipHeader(r0, 16, 1), &expr.Cmp{Op: expr.CmpOpEq, Register: r0, Data: []byte{127}}}
}

func to16(prefix uint32) exprs {
	return exprs{ipHeader(r0, 16, 2), &expr.Cmp{Op: expr.CmpOpEq, Register: r0, Data: []byte{byte(prefix >> 24), byte(prefix >> 16)}}}
}

// isOursBack matches packets whose answer would leave by one of our devices.
func isOursBack() exprs {
	return exprs{&expr.Fib{Register: r0, ResultOIFNAME: true, FlagSADDR: true}, &expr.Cmp{Op: expr.CmpOpEq, Register: r0, Data: []byte(ours[:2])}}
}

func notOwn(own [4]byte) exprs {
	return exprs{saddr(r0), &expr.Cmp{Op: expr.CmpOpNeq, Register: r0, Data: own[:]}}
}

// deviceAndSource loads a device's name, which takes four registers, and the source.
func deviceAndSource() exprs {
	return exprs{&expr.Meta{Key: expr.MetaKeyIIFNAME, Register: r0}, saddr(r4)}
}

// target loads whom a packet is for.
func target() exprs { return exprs{daddr(r0), proto(r1), dport(r2)} }

// senderMAC matches frames that come from no node.
func senderMAC() exprs {
	return exprs{frame(r0, 6, 3), &expr.Cmp{Op: expr.CmpOpNeq, Register: r0, Data: []byte{passPrefix >> 8, passPrefix & 0xff, markPassed}}}
}

// senderNumber loads the last four bytes of the sender's MAC address, which make a mark.
func senderNumber() exprs { return exprs{frame(r0, 8, 4)} }

func frame(register, offset, size uint32) expr.Any {
	return &expr.Payload{DestRegister: register, Base: expr.PayloadBaseLLHeader, Offset: offset, Len: size}
}

// outerAndInner loads who sent a VXLAN packet, and the four bytes of the inner frame that say the same.
func outerAndInner() exprs { return exprs{saddr(r0), transport(r1, 8+8+6+2, 4)} }

func passed() exprs {
	return rule(ct(expr.CtKeyMARK), masked(expr.CmpOpEq, markMask, markPassed), ct(expr.CtKeyMARK))
}

// fromProgram matches packets of a socket that a program has open. The kernel's own sockets have no owner.
func fromProgram() exprs {
	return exprs{&expr.Meta{Key: expr.MetaKeySKUID, Register: r0}, &expr.Cmp{Op: expr.CmpOpNeq, Register: r0, Data: native(^uint32(0))}}
}

// nowhere matches packets for an address of the pools that nobody has: a virtual IP without a ready task, or a task that has gone.
func nowhere() exprs {
	mark := exprs{&expr.Meta{Key: expr.MetaKeyMARK, Register: r0}}
	return rule(oif(passing), mark, masked(expr.CmpOpNeq, markMask, markPass), mark, masked(expr.CmpOpNeq, markMask, markPassed))
}

// segmentSize keeps TCP from sending segments that do not fit through the way of the packet.
func segmentSize() exprs {
	return rule(protocol(unix.IPPROTO_TCP), exprs{
		transport(r0, 13, 1),
		&expr.Bitwise{SourceRegister: r0, DestRegister: r0, Len: 1, Mask: []byte{2}, Xor: []byte{0}},
		&expr.Cmp{Op: expr.CmpOpNeq, Register: r0, Data: []byte{0}},
		&expr.Rt{Register: r0, Key: expr.RtTCPMSS},
		&expr.Byteorder{SourceRegister: r0, DestRegister: r0, Op: expr.ByteorderHton, Len: 2, Size: 2},
		&expr.Exthdr{SourceRegister: r0, Type: 2, Offset: 2, Len: 2, Op: expr.ExthdrOpTcpopt},
	})
}
