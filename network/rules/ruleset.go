package rules

import (
	"fmt"
	"math/bits"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"warden"
	"warden/internal/network/ipv6"
)

// These constants describe Warden's devices. The kernel limits device names to 15 characters.
const (
	ours    = "wd*"
	tasks   = "wdt*" // one veth per task, named after its address in hexadecimal
	tunnels = "wdf*" // WireGuard, for all traffic between nodes; see package tunnel
	// passing is the VXLAN device, which runs inside the tunnel. It carries the packets of outside
	// clients, because WireGuard accepts only source addresses from a node's blocks.
	passing    = "wdx0"
	passPort   = warden.PassPort
	passID     = 7001   // the VXLAN network identifier
	passPrefix = 0x0277 // the first two bytes of VXLAN MAC addresses; passMark is the rest
)

// Warden stores these values in the lowest byte of a connection's or a packet's mark.
const (
	markBarred     = 0xd4 // the rules forbid this open connection to the host; see fateBarred
	markUnfiltered = 0xd5 // the table has not seen the packet; see latch.go
	markPort       = 0xd6 // the connection arrived at a published port of this node
	markPassed     = 0xd7 // another node passed the connection on; the upper bytes hold its number
	markPass       = 0xd8 // the packet must leave through the VXLAN device
	markMask       = 0xff
)

// priorityPassed is the priority of a packet that a program of the host sends through the VXLAN
// device. VXLAN's outer packet keeps it. Only privileged programs can set a priority above 6.
const priorityPassed = 0x7777<<16 | markPass

// These are bits of a connection's conntrack status.
const (
	statusExpected = 1 << 0 // a conntrack helper, such as that for FTP, announced the connection
	statusAnswered = 1 << 1
	statusDNAT     = 1 << 5 // the destination address was translated
)

// These are the priorities of the kernel's own steps at a hook. Lower ones run first.
const atDefragment, atRaw, atMangle, atDNAT, atFilter, atSNAT = -400, -300, -150, -100, 0, 100

// spreads is the number of size classes for load balancing. A service is in class k if it has more
// than 2^(k-1) and at most 2^k ready tasks.
const spreads = 18

// tries is how often a load-balancing chain draws a random index below 2^k. If no task has any of
// these indexes, the chain draws from the lower half, where every index has a task.
const tries = 6

// attachments is how many networks a task may be in.
const attachments = 32

// chain is an nftables chain with its rules.
type chain struct {
	*nftables.Chain
	rules []exprs
}

// ruleset returns the chains for a node whose address in the pools is own. The chains never change;
// only the elements of the sets do. The comment beside each rule shows the rule in the syntax of
// nft, for IPv4. judge.go mirrors the rules that admit a connection.
//
// In IPv6, tasks reach only the outside and published ports, and the tunnels carry only VXLAN. So
// that family has no networks, virtual IPs or gateways, and prune removes their rules.
func (v family) ruleset(own netip.Addr, isBlind, isZoneless bool) []chain {
	chains := slices.Concat(v.trackingChains(isZoneless), v.destinationChains(), v.hostChains(), v.forwardChains(),
		v.accessChains(), v.refusalChains(), v.sourceChains(own))
	if isBlind { // otherwise egressProgram reads the mark and then clears it
		// nft: oifname "wdx0" meta mark set 0
		chains = append(chains, chain{hook("unmark", nftables.ChainTypeFilter, nftables.ChainHookPostrouting, atMangle),
			[]exprs{rule(oif(passing), number(0), setMark())}})
	}
	for k := range spreads {
		if v == v4 {
			chains = append(chains, virtualChain(k))
		}
		chains = append(chains, v.portChain(k))
	}
	return v.prune(chains)
}

// trackingChains drop forged packets, and decide how conntrack sees and marks the others.
func (v family) trackingChains(isZoneless bool) []chain {
	chains := []chain{
		{hook("raw", nftables.ChainTypeFilter, nftables.ChainHookPrerouting, atRaw), []exprs{
			// nft: iifname "wd*" ip daddr 127.0.0.0/8 drop
			v.only(v4, rule(iif(ours), toLoopback(), drop())),
			// nft: iifname != { "wd*", "lo" } fib saddr oifname "wd*" drop
			rule(notIif(ours), notIif("lo"), v.isOursBack(), drop()),
			// nft: iifname "wdf*" udp dport 7790 notrack
			rule(iif(tunnels), udpPort(passPort), untracked()),
		}},
		// This chain runs before the kernel joins fragments. Otherwise a task with a raw socket
		// could have its own fragment joined to a datagram of another task.
		{hook("senders", nftables.ChainTypeFilter, nftables.ChainHookPrerouting, atDefragment-1), []exprs{
			// nft: meta mark 0xd5 meta mark set 0
			rule(packetMark(markUnfiltered), number(0), setMark()),
			// nft: iifname "wdt*" iifname . ip saddr != @tasks drop
			rule(iif(tasks), v.deviceAndSource(), notIn(setTasks), drop()),
			// A source route hides the destination from these rules, if the host accepts such
			// routes.
			//
			// nft: iifname "wdt*" ip hdrlength != 5 drop
			v.only(v4, rule(iif(tasks), hasOptions(), drop())),
			// nft: iifname "wdt*" exthdr rt exists drop
			v.only(v6, rule(iif(tasks), hasExtension(unix.IPPROTO_ROUTING), drop())),
			// nft: iifname "wdt*" exthdr hbh exists drop
			v.only(v6, rule(iif(tasks), hasExtension(unix.IPPROTO_HOPOPTS), drop())),
		}},
		// Do not track VXLAN packets. The kernel picks a source port for each encapsulated flow,
		// and a new one when TCP retransmits. Each port would occupy a conntrack entry for 30 s. On
		// a slow path these entries would fill the table, and no program on the host could connect.
		{hook("raw_host", nftables.ChainTypeFilter, nftables.ChainHookOutput, atRaw), []exprs{
			// nft: oifname "wdf*" udp dport 7790 notrack
			rule(oif(tunnels), udpPort(passPort), untracked()),
		}},
		// This chain runs after those of Tailscale and wg-quick, which overwrite a packet's mark.
		{hook("marks", nftables.ChainTypeFilter, nftables.ChainHookPrerouting, atMangle+1), []exprs{
			// nft: iifname "wdx0" ether saddr & ff:ff:ff:00:00:00 != 02:77:d7:00:00:00 drop
			rule(iif(passing), senderMAC(), drop()),
			// nft: iifname "wdx0" ct direction original ct mark set @ll,64,32
			rule(iif(passing), direction(original), senderNumber(), setCtMark()),
			// nft: iifname "wdx0" ct direction reply meta mark set 0xd8 return
			rule(iif(passing), direction(reply), number(markPass), setMark(), back()),
			// nft: iifname { "wdx0", "wdt*" } ct mark & 0xff == 0xd7 meta mark set ct mark
			rule(iif(passing), passed(), setMark()),
			rule(iif(tasks), passed(), setMark()),
		}},
	}
	if !isZoneless {
		// Give each node that passes clients on its own conntrack zone, because a client may use
		// the same source port for connections through several nodes. If two such connections would
		// look the same to the task, conntrack changes the source port of one.
		//
		//	iifname "wdx0" ct original zone set @ll,72,16
		chains[0].rules = append(chains[0].rules, rule(iif(passing), exprs{frame(r0, 9, 2)}, setZone()))
	}
	return chains
}

// destinationChains send the connections to virtual IPs and published ports on to tasks.
func (v family) destinationChains() []chain {
	// A client that calls a link-local address has such an address itself, and the kernel would not
	// forward its packets.
	leaveLinkLocal := v.only(v6, rule(v.toPrefix(ipv6.LinkLocal), back()))
	// In IPv4, tasks and nodes reach a published port's task through the plain tunnel.
	isPassed := pick(v, rule(v.notFrom(setPools), v.notFrom(setSources)), nil)
	chains := []chain{
		// The priority puts this chain before Docker's rules for the same port.
		{hook("services", nftables.ChainTypeNAT, nftables.ChainHookPrerouting, atDNAT-1), []exprs{
			// nft: ip daddr vmap @virtual
			rule(exprs{v.daddr(r0)}, find(setVirtual, unix.NFT_REG_VERDICT)),
			leaveLinkLocal, // nft: ip6 daddr fe80::/10 return
			// nft: ip saddr @internal return
			rule(v.from(setInternal), back()),
			// nft: iifname != "wdt*" meta l4proto . th dport @taken return
			rule(notIif(tasks), called(), in(setTaken), back()),
			// nft: iifname != "wdt*" ip daddr . meta l4proto . th dport @taken_at return
			rule(notIif(tasks), v.target(), in(setTakenAt), back()),
			// A program also keeps the calls that the zone lets tasks make to it:
			//
			//	fib daddr type local meta l4proto . th dport @taken
			//	  meta l4proto . th dport @host_ports return
			rule(isHost(false), called(), in(setTaken), called(), in(setHostPorts), back()),
			// nft: fib daddr type local meta l4proto . th dport vmap @ports
			rule(isHost(false), called(), find(setPorts, unix.NFT_REG_VERDICT)),
			// The remaining rules handle tasks that connect to a node; see nodeCalls.
			//
			// nft: iifname != "wdt*" return
			rule(notIif(tasks), back()),
			// nft: fib daddr type local return
			rule(isHost(false), back()),
			// nft: ip daddr @own_ips meta l4proto . th dport vmap @ports
			rule(v.to(setOwnIPs), called(), find(setPorts, unix.NFT_REG_VERDICT)),
			// nft: ip daddr @zone_nodes meta l4proto . th dport != @host_mode meta l4proto . th
			// dport vmap @ports
			rule(v.to(setZoneNodes), called(), notIn(setHostMode), called(), find(setPorts, unix.NFT_REG_VERDICT)),
			// nft: meta l4proto { tcp, udp } dnat to ip daddr map @node_gateways
			rule(protocol(unix.IPPROTO_TCP), v.toGateway()),
			rule(protocol(unix.IPPROTO_UDP), v.toGateway()),
		}},
		{hook("services_host", nftables.ChainTypeNAT, nftables.ChainHookOutput, atDNAT-1), []exprs{
			rule(exprs{v.daddr(r0)}, find(setVirtual, unix.NFT_REG_VERDICT)),
			rule(called(), in(setTaken), back()), // nft: meta l4proto . th dport @taken return
			// nft: ip daddr . meta l4proto . th dport @taken_at return
			rule(v.target(), in(setTakenAt), back()),
			// Leave other loopback addresses alone, such as systemd's resolver at 127.0.0.53:
			//
			//	ip daddr 127.0.0.0/8 ip daddr != 127.0.0.1 return
			v.only(v4, rule(toLoopback(), exprs{v.daddr(r0), notEqualTo([]byte{127, 0, 0, 1})}, back())),
			// IPv6 has no route_localnet, so the replies could not reach ::1.
			v.only(v6, rule(exprs{v.daddr(r0), equalTo(netip.IPv6Loopback().AsSlice())}, back())),
			leaveLinkLocal,
			rule(isHost(false), called(), find(setPorts, unix.NFT_REG_VERDICT)),
		}},
		{hook("way", nftables.ChainTypeFilter, nftables.ChainHookPrerouting, atDNAT+1), []exprs{
			// nft: ct mark 0xd6 ct direction original ip saddr != @pools ip saddr != @sources meta
			// mark set 0xd8
			rule(ctMark(markPort), direction(original), isPassed, number(markPass), setMark()),
		}},
	}
	if v == v4 {
		return chains
	}
	return append(chains, chain{hook("way_host", nftables.ChainTypeRoute, nftables.ChainHookOutput, atDNAT+1), []exprs{
		// nft: ct mark 0xd6 ct direction original meta mark set 0xd8 meta priority set 7777:d8
		rule(ctMark(markPort), direction(original), number(markPass), setMark(), number(priorityPassed), exprs{priority(true, r0)}),
	}})
}

// hostChains filter the packets to and from the host itself.
func (v family) hostChains() []chain {
	return []chain{
		{hook("input", nftables.ChainTypeFilter, nftables.ChainHookInput, atFilter), []exprs{
			// nft: iifname "wdf*" udp dport 7790 ip saddr . @th,192,32 @passers accept
			rule(iif(tunnels), udpPort(passPort), v.outerAndInner(), in(setPassers), accept()),
			// nft: udp dport 7790 drop
			v.only(v4, rule(udpPort(passPort), drop())),
			// nft: iifname "wdf*" meta l4proto icmp ip saddr @gateways accept
			rule(iif(tunnels), protocol(unix.IPPROTO_ICMP), v.from(setGateways), accept()),
			// nft: iifname "wdt*" meta l4proto . th dport @host_ports accept
			rule(iif(tasks), called(), in(setHostPorts), accept()),
			// nft: iifname "wd*" ct mark 0xd4 goto refuse
			rule(iif(ours), ctMark(markBarred), goTo("refuse")),
			// nft: iifname "wdt*" ct state != { established, related } goto refuse
			rule(iif(tasks), notOpen(), goTo("refuse")),
			// Refuse a task of another node that connects to an unpublished port:
			//
			//	iifname "wdf*" ip saddr != @gateways
			//	  ct state != { established, related } goto refuse
			rule(iif(tunnels), v.notFrom(setGateways), notOpen(), goTo("refuse")),
			// nft: iifname "wd*" ct state != { established, related } drop
			rule(iif(ours), notOpen(), drop()),
		}},
		{hook("output", nftables.ChainTypeFilter, nftables.ChainHookOutput, atFilter), []exprs{
			// Only the VXLAN device may pass clients on:
			//
			//	oifname "wdf*" udp dport 7790 meta skuid != 4294967295
			//	  meta priority != 7777:d8 drop
			v.only(v4, rule(oif(tunnels), udpPort(passPort), fromProgram(), drop())),
			// nft: oifname "wd*" ct mark 0xd4 ct state established goto refuse
			rule(oif(ours), ctMark(markBarred), state(expr.CtStateBitESTABLISHED), goTo("refuse")),
			// Skip packets after DNAT, because their oifname is still the device of the old route:
			//
			//	ct status & dnat == 0 oifname "wdx0"
			//	  meta mark & 0xff != { 0xd7, 0xd8 } goto nowhere
			rule(untranslated(), nowhere(), goTo("nowhere")),
		}},
	}
}

// forwardChains filter the packets that pass through the host.
func (v family) forwardChains() []chain {
	return []chain{
		{hook("forward", nftables.ChainTypeFilter, nftables.ChainHookForward, atFilter), []exprs{
			// With the module br_netfilter, this chain also sees the packets that a bridge switches
			// between its ports, such as those of virtual machines:
			//
			//	iif @closed oif @closed iifname . oifname != @switches drop
			rule(index(expr.MetaKeyIIF), in(setClosed), index(expr.MetaKeyOIF), in(setClosed), bothDevices(), notIn(setSwitches), drop()),
			// nft: iifname != "wd*" oifname != "wd*" accept
			rule(notIif(ours), notOif(ours), accept()),
			rule(syn(), jump("segments")),               // nft: tcp flags syn jump segments
			rule(state(expr.CtStateBitINVALID), drop()), // nft: ct state invalid drop
			rule(nowhere(), goTo("nowhere")),
			// Tasks and plain containers reach each other only at published ports. These rules also
			// see open connections, because a new bridge enters the set with a delay.
			//
			// nft: oif @bridges ct status & dnat == 0 goto refuse
			rule(index(expr.MetaKeyOIF), in(setBridges), untranslated(), goTo("refuse")),
			// nft: iif @bridges ct status & dnat == 0 drop
			rule(index(expr.MetaKeyIIF), in(setBridges), untranslated(), drop()),
			rule(state(open), accept()), // nft: ct state established,related accept
			// nft: iifname "wdx0" oifname "wdt*" ip saddr != @pools ip saddr != @sources ip daddr .
			// meta l4proto . th dport @published accept
			rule(iif(passing), oif(tasks), v.notFrom(setPools), v.notFrom(setSources), v.target(), in(setPublished), accept()),
			rule(iif(passing), drop()),       // nft: iifname "wdx0" drop
			rule(ctMark(markPort), accept()), // nft: ct mark 0xd6 accept
			// nft: iifname "wdf*" oifname "wdt*" ip saddr @gateways ip daddr . meta l4proto . th
			// dport @published accept
			rule(iif(tunnels), oif(tasks), v.from(setGateways), v.target(), in(setPublished), accept()),
			// Allow a task to connect to a port of another node:
			//
			//	iifname "wdt*" oifname "wdf*" ct status dnat ip daddr @gateways
			//	  ip saddr != @internal accept
			rule(iif(tasks), oif(tunnels), translated(), v.to(setGateways), v.notFrom(setInternal), accept()),
			rule(iif(tasks), jump("sender")),         // nft: iifname "wdt*" jump sender
			rule(oif(tasks), goTo("receiver")),       // nft: oifname "wdt*" goto receiver
			rule(iif(tasks), oif(tunnels), accept()), // nft: iifname "wdt*" oifname "wdf*" accept
			rule(iif(tasks), notOif(ours), accept()), // nft: iifname "wdt*" oifname != "wd*" accept
			drop(),
		}},
		// The chain segments limits the size of a TCP connection's packets.
		{&nftables.Chain{Name: "segments"}, []exprs{
			rule(routeSegment(), clampSegment()), // nft: tcp option maxseg size set rt mtu
			// Programs on hosts lack the tasks' TCP fallback, so their segments stay small:
			//
			//	ip daddr @gateways tcp option maxseg size set 1380
			rule(v.to(setGateways), usualSegment(), clampSegment()),
		}},
	}
}

// accessChains decide which new connections a local task may open and accept.
func (v family) accessChains() []chain {
	// These prefixes hold the metadata services of clouds:
	//
	//	ip daddr 169.254.0.0/16 goto refuse
	var closed []exprs
	for _, p := range v.closedPrefixes() {
		closed = append(closed, rule(v.toPrefix(p), goTo("refuse")))
	}
	return []chain{
		// The chain sender decides which destinations a local task may connect to.
		{&nftables.Chain{Name: "sender"}, append(append([]exprs{
			rule(notOif(ours), goTo("outside")), // nft: oifname != "wd*" goto outside
		}, v.shared(true)...), goTo("refuse"))},
		// The chain outside decides which destinations outside the cluster a task may reach.
		{&nftables.Chain{Name: "outside"}, append(closed,
			rule(v.to(setNodes), goTo("refuse")),      // nft: ip daddr @nodes goto refuse
			rule(v.from(setInternal), goTo("refuse")), // nft: ip saddr @internal goto refuse
			// A route of the host may lead pool addresses out of the cluster:
			//
			//	ip daddr @pools goto refuse
			rule(v.to(setPools), goTo("refuse")),
			// The zone's egress list decides the rest; see limitEgress. A negated lookup would let
			// a packet pass that is too short to have a port.
			//
			// nft: ip daddr @outside_hosts return
			rule(v.to(setOutsideHosts), back()),
			// This rule reads the protocol from the header. With `meta l4proto` before an interval
			// set, nft 1.0.6 adds a byte swap that newer kernels refuse, and a saved ruleset would
			// not load.
			//
			// nft: ip daddr . ip protocol . th dport @outside_ports return
			rule(exprs{v.daddr(r0), v.ipProtocol(v.past(r0)), dport(v.past(r0) + 1)}, in(setOutsidePorts), back()),
			goTo("refuse"),
		)},
		// The chain receiver decides which sources may connect to a local task.
		{&nftables.Chain{Name: "receiver"}, append(v.shared(false), drop())},
	}
}

// refusalChains end the packets that other chains have turned down.
func (v family) refusalChains() []chain {
	return []chain{
		// The chain nowhere handles packets for unused pool addresses. It silently drops those of
		// open connections, because their route may come back. If the task is really gone, the
		// cutter deletes the connection, and its next packet is refused.
		{&nftables.Chain{Name: "nowhere"}, []exprs{
			rule(state(open), drop()), // nft: ct state established,related drop
			goTo("refuse"),
		}},
		// The chain refuse rejects packets, so that no client waits for a timeout. It uses resets
		// for TCP, because the kernel limits ICMP errors to one per second and receiver.
		{&nftables.Chain{Name: "refuse"}, []exprs{
			// nft: meta l4proto tcp reject with tcp reset
			rule(protocol(unix.IPPROTO_TCP), exprs{&expr.Reject{Type: unix.NFT_REJECT_TCP_RST}}),
			// nft: reject with icmp admin-prohibited
			{&expr.Reject{Type: unix.NFT_REJECT_ICMP_UNREACH, Code: pick[uint8](v, 13, 1)}},
		}},
	}
}

// sourceChains translate source addresses, so that replies come back through this node. Callers
// from the cluster get the node's address in IPv4, and one fixed address in IPv6.
func (v family) sourceChains(address netip.Addr) []chain {
	own := pick(v, address, ipv6.Hidden)
	self := pick(v, netip.AddrFrom4(gateway), ipv6.Hidden)
	toPeers := oif(pick(v, tunnels, passing))
	return []chain{
		{hook("source", nftables.ChainTypeNAT, nftables.ChainHookPostrouting, atSNAT-1), []exprs{
			// Tailscale masquerades the packets that have its mark. The task would not see the
			// client's address, and another node would drop the packets. The route is chosen by
			// now.
			//
			// nft: ct mark 0xd6 meta mark set 0
			rule(ctMark(markPort), number(0), setMark()),
			// nft: oifname "wdt*" meta mark set 0
			rule(oif(tasks), number(0), setMark()),
			// Handle a task that connects to itself through its service:
			//
			//	ct status dnat ip saddr . ip daddr @self snat to 169.254.1.1
			rule(translated(), exprs{v.saddr(r0), v.daddr(v.past(r0))}, in(setSelf), v.snat(self)),
			// nft: oifname { "wdf*", "wdt*" } ip saddr != own fib saddr type local snat to own
			rule(toPeers, v.notOwn(own), isHost(true), v.snat(own)),
			rule(oif(tasks), v.notOwn(own), isHost(true), v.snat(own)),
			// nft: oifname { "wdf*", "wdt*" } ip saddr @sources snat to own
			rule(toPeers, v.from(setSources), v.snat(own)),
			rule(oif(tasks), v.from(setSources), v.snat(own)),
			// Handle a task that connects to a published port:
			//
			//	ct mark 0xd6 ip saddr @pools snat to own
			rule(ctMark(markPort), v.from(setPools), v.snat(own)),
			// nft: oifname != { "wd*", "lo" } ip saddr . ip saddr @self masquerade
			rule(notOif(ours), notOif("lo"), exprs{v.saddr(r0), v.saddr(v.past(r0))}, in(setSelf), exprs{&expr.Masq{}}),
		}},
	}
}

// gateway is the next hop of every task's default route.
var gateway = [4]byte{169, 254, 1, 1}

func virtualName(k int) string { return fmt.Sprintf("virtual_%d", 1<<k) }
func portName(k int) string    { return fmt.Sprintf("port_%d", 1<<k) }

// sizeOf returns the size class of a service with n ready tasks; see spreads. Tasks beyond the last
// class get no connections.
func sizeOf(n int) int { return min(bits.Len(uint(n-1)), spreads-1) }

// virtualChain returns the chain that balances connections to a virtual IP over up to 2^k tasks:
//
//	dnat to ip daddr . numgen random mod 2^k map @virtual_tasks
func virtualChain(k int) chain {
	c := chain{Chain: &nftables.Chain{Name: virtualName(k)}}
	for _, n := range draws(k) {
		c.rules = append(c.rules, rule(exprs{v4.daddr(r0), draw(r1, n)}, find(setVirtualTasks, r4), exprs{v4.dnat()}))
	}
	return c
}

// portChain returns the chain that balances connections to a published port over up to 2^k tasks:
//
//	dnat to meta l4proto . th dport . numgen random mod 2^k map @port_tasks
func (v family) portChain(k int) chain {
	c := chain{Chain: &nftables.Chain{Name: portName(k)}, rules: []exprs{rule(number(markPort), setCtMark())}}
	toTask := v.dnat()
	toTask.RegProtoMin = v.past(r4)
	for _, n := range draws(k) {
		c.rules = append(c.rules, rule(called(), exprs{draw(r2, n)}, find(setPortTasks, r4), exprs{toTask}))
	}
	return c
}

// toGateway translates a destination that is another node's physical address into that node's
// address in the pools.
func (v family) toGateway() exprs {
	return rule(exprs{v.daddr(r0)}, find(setNodeGateways, r4), exprs{v.dnat()})
}

// draws returns the modulus of the random index for each rule of a chain of size class k. If a rule
// draws an index that has no task, the next rule tries again.
func draws(k int) []uint32 {
	if k == 0 {
		return []uint32{1}
	}
	return append(slices.Repeat([]uint32{1 << k}, tries), 1<<(k-1))
}

func draw(register, n uint32) expr.Any {
	return &expr.Numgen{Register: register, Modulus: n, Type: unix.NFT_NG_RANDOM}
}

// shared returns the rules that match if a local task shares a network with the other end of the
// connection. There is one rule for each index i of a network that a task may be in:
//
//	sender:   meta priority set ip saddr . i map @networks
//	          meta priority . ip daddr @members meta priority set 0 return
//	receiver: meta priority set ip daddr . i map @networks
//	          meta priority . ip saddr @members meta priority set 0 accept
//
// The network's number passes through the packet's priority to avoid a bug in nft, up to at least
// version 1.0.6. nft fails an assertion when it prints a rule that uses the result of a map
// directly as a lookup key, and firewalls and operators do print all rules. Only the first packet
// of a connection reaches these rules.
func (v family) shared(isSender bool) []exprs {
	own, other, verdict := v.saddr, v.daddr, back()
	if !isSender {
		own, other, verdict = v.daddr, v.saddr, accept()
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

// toLoopback matches packets for the loopback addresses of IPv4.
func toLoopback() exprs { return v4.toPrefix(netip.MustParsePrefix("127.0.0.0/8")) }

// isOursBack matches packets whose reply would leave through one of Warden's devices. In IPv6, no
// host outside has an address of the cluster, so the address alone tells.
func (v family) isOursBack() exprs {
	if v == v6 {
		return inPrefix(v.sourceAt(), ipv6.Cluster)
	}
	return exprs{&expr.Fib{Register: r0, ResultOIFNAME: true, FlagSADDR: true}, equalTo([]byte(ours[:2]))}
}

func (v family) notOwn(own netip.Addr) exprs {
	return exprs{v.saddr(r0), notEqualTo(own.AsSlice())}
}

// deviceAndSource loads the name of the input device, which takes four registers, and the source
// address.
func (v family) deviceAndSource() exprs {
	return exprs{&expr.Meta{Key: expr.MetaKeyIIFNAME, Register: r0}, v.saddr(r4)}
}

// bothDevices loads the names of the input device and the output device.
func bothDevices() exprs {
	return exprs{&expr.Meta{Key: expr.MetaKeyIIFNAME, Register: r0}, &expr.Meta{Key: expr.MetaKeyOIFNAME, Register: r4}}
}

// senderMAC matches frames whose source MAC address does not have the prefix of a node's VXLAN
// device.
func senderMAC() exprs {
	return exprs{frame(r0, 6, 3), notEqualTo([]byte{passPrefix >> 8, passPrefix & 0xff, markPassed})}
}

// senderNumber loads the last four bytes of the source MAC address, which equal the sending node's
// passMark.
func senderNumber() exprs { return exprs{frame(r0, 8, 4)} }

func frame(register, offset, size uint32) expr.Any {
	return &expr.Payload{DestRegister: register, Base: expr.PayloadBaseLLHeader, Offset: offset, Len: size}
}

// outerAndInner loads the outer source address of a VXLAN packet, and the last four bytes of its
// inner source MAC address. Both must identify the same node.
func (v family) outerAndInner() exprs { return exprs{v.saddr(r0), transport(r1, 8+8+6+2, 4)} }

func passed() exprs {
	return rule(ct(expr.CtKeyMARK), masked(expr.CmpOpEq, markMask, markPassed), ct(expr.CtKeyMARK))
}

// fromProgram matches packets that a user-space socket sends. The kernel's own sockets have no
// owner. VXLAN's outer packet keeps the owner of the inner one, so priorityPassed exempts it.
func fromProgram() exprs {
	return exprs{
		&expr.Meta{Key: expr.MetaKeySKUID, Register: r0}, notEqualTo(native(^uint32(0))),
		priority(false, r0), notEqualTo(native(priorityPassed)),
	}
}

// nowhere matches packets for an unused address in the pools, such as a virtual IP without a ready
// task, or the address of a task that is gone.
func nowhere() exprs {
	mark := exprs{&expr.Meta{Key: expr.MetaKeyMARK, Register: r0}}
	return rule(oif(passing), mark, masked(expr.CmpOpNeq, markMask, markPass), mark, masked(expr.CmpOpNeq, markMask, markPassed))
}

// syn matches the TCP packets that announce a maximum segment size (MSS).
func syn() exprs {
	return rule(protocol(unix.IPPROTO_TCP), exprs{
		transport(r0, 13, 1),
		&expr.Bitwise{SourceRegister: r0, DestRegister: r0, Len: 1, Mask: []byte{2}, Xor: []byte{0}},
		notEqualTo([]byte{0}),
	})
}

// routeSegment loads the MSS that fits the routes to the packet's destination and to its source.
func routeSegment() exprs {
	return exprs{
		&expr.Rt{Register: r0, Key: expr.RtTCPMSS},
		&expr.Byteorder{SourceRegister: r0, DestRegister: r0, Op: expr.ByteorderHton, Len: 2, Size: 2},
	}
}

// usualSegment loads the MSS that fits tunnelMTU.
func usualSegment() exprs {
	const size = tunnelMTU - 20 - 20 // without the headers of IP and TCP
	return exprs{&expr.Immediate{Register: r0, Data: []byte{size >> 8, size & 0xff}}}
}

// clampSegment lowers the packet's MSS to the loaded value. The kernel never raises an MSS.
func clampSegment() exprs {
	return exprs{&expr.Exthdr{SourceRegister: r0, Type: 2, Offset: 2, Len: 2, Op: expr.ExthdrOpTcpopt}}
}
