package rules

import (
	"errors"
	"net/netip"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"warden/api"
)

// On a node of a guarded zone, the network state may lie about which task has which address. So the
// task's own node decides which ports clients from outside may reach, from Local.Ports alone.
//
// The node must therefore recognize such clients. Other nodes pass them on through the VXLAN
// device, even if a client's address is in setSources. The passing node must not use its own
// address as the source. Managers could list that address in a network, and the client would then
// count as a task.

// hidden is the source address with which a guarded node passes on a client from setSources.
var hidden = netip.AddrFrom4([4]byte{169, 254, 3, 1})

// signedRuleset adds the rules of a guarded node to the result of ruleset.
func (v family) signedRuleset(chains []chain) []chain {
	const afterFilter = 1
	added := map[string]exprs{
		// nft: ct mark 0xd6 ct direction original ip saddr != @pools meta mark set 0xd8
		"way": rule(ctMark(markPort), direction(original), v.notFrom(setPools), number(markPass), setMark()),
		// nft: oifname "wdx0" ip saddr @sources snat to 169.254.3.1
		"source": rule(oif(passing), v.from(setSources), v.snat(hidden)),
	}
	for i, c := range chains {
		if r := added[c.Name]; r != nil && v == v4 { // in IPv6, every node passes such clients on
			chains[i].rules = append(c.rules, r)
		}
	}
	// A route of the host may lead addresses of the pools out of the cluster.
	escapes := rule(notOif(ours), notOif("lo"), v.to(setPools))
	return append(chains,
		chain{hook("signed_forward", nftables.ChainTypeFilter, nftables.ChainHookForward, afterFilter), []exprs{
			// nft: iifname "wd*" oifname != { "wd*", "lo" } ip daddr @pools drop
			rule(iif(ours), escapes, drop()),
			// nft: iifname != "wd*" oifname "wd*" ip saddr @pools drop
			rule(notIif(ours), oif(ours), v.from(setPools), drop()),
			// nft: iifname != "wd*" oifname "wdf*" drop
			rule(notIif(ours), oif(tunnels), drop()),
			// nft: iifname "wdx0" oifname "wdt*" goto signed_ports
			rule(iif(passing), oif(tasks), goTo("signed_ports")),
		}},
		// Managers may list the node's own address as a task's. A published port would then lead
		// to a program of the host, past any firewall in front of the host.
		chain{hook("signed_input", nftables.ChainTypeFilter, nftables.ChainHookInput, afterFilter), []exprs{
			// nft: ct mark 0xd6 ct direction original ct status dnat drop
			rule(ctMark(markPort), direction(original), translated(), drop()),
		}},
		chain{hook("signed_out", nftables.ChainTypeFilter, nftables.ChainHookPostrouting, afterFilter), []exprs{
			// nft: oifname != { "wd*", "lo" } ip daddr @pools ct direction original ct status dnat
			// drop
			rule(escapes, direction(original), translated(), drop()),
			// nft: oifname != { "wd*", "lo" } ip daddr @pools udp dport 7790 drop
			rule(escapes, udpPort(passPort), drop()),
			// nft: oifname "wdt*" ct mark 0xd6 ct direction original goto signed_ports
			rule(oif(tasks), ctMark(markPort), direction(original), goTo("signed_ports")),
		}},
		// This chain also sees the packets of open connections, because managers can give the
		// address of one task to another.
		chain{&nftables.Chain{Name: "signed_ports"}, []exprs{
			// nft: ip daddr . meta l4proto . th dport @published accept
			rule(v.target(), in(setPublished), accept()),
			rule(state(expr.CtStateBitRELATED), accept()), // nft: ct state related accept
			drop(),
		}})
}

// SetPorts replaces Local.Ports of attached tasks. The keys of the map are the IDs of the tasks.
func (h *Host) SetPorts(ports map[string][]*api.PortConfig) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	for id, signed := range ports {
		if l := h.cluster.locals[id]; l != nil {
			l.Ports = signed
			h.cluster.publish(l)
		}
	}
	if !h.isLoaded {
		return nil
	}
	return h.commit()
}

// shut loads a filter that lets no task send or accept a connection. A guarded node does so if the
// kernel refuses the desired filter, because managers may have provoked the refusal in order to
// keep an outdated filter. The next commit or Mend tries the desired filter again.
func (h *Host) shut() error {
	bare := newElements()
	bare.keep(h.elements, setClosed, setSwitches, setPools)
	h.isLoaded, h.elements.isNew = false, true
	return h.filter.load(h.own.bytes(), bare)
}

// ShutIfUnfiltered cuts off the tasks of a guarded node if another program has deleted the filter,
// and the node has not loaded the desired one. Managers can keep a new process from loading a
// filter.
func (h *Host) ShutIfUnfiltered() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.cfg.Signed || h.isLoaded || !h.hasDevices() || !h.lacksTable() {
		return nil
	}
	return h.shut()
}

// IsBehind reports whether the kernel's packet filter may be outdated or missing. A host without
// Warden's devices needs no filter.
func (h *Host) IsBehind() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.elements.isPending() && (h.hasDevices() || !h.lacksTable())
}

func (h *Host) lacksTable() bool { return errors.Is(h.filter.find(table), unix.ENOENT) }

func (h *Host) hasDevices() bool {
	_, err := h.rt.LinkByName(passing)
	return len(h.cluster.locals) > 0 || !errors.As(err, new(netlink.LinkNotFoundError))
}
