package rules

import (
	"fmt"
	"slices"

	"github.com/vishvananda/netlink"

	"warden/internal/lazy"
)

// Before version 28, a Docker Engine protects the unpublished ports of its containers only with the
// policy of the chain FORWARD. Warden's accept rules precede that policy, and the policy may be
// ACCEPT anyway. So Warden's own table keeps tasks away from the engine's bridges.

// engineBridge matches the names that Docker gives its bridges. The names count even without the
// engine's rules, which a reload of the firewall may have removed.
var engineBridge = lazy.Regexp(`^(docker0|docker_gwbridge|br-[0-9a-f]{12})$`)

// engineBridges returns the devices that have the rule `-o DEVICE -j DOCKER`. That rule reveals a
// bridge whose name the operator has chosen.
func (all foreignChains) engineBridges() (names []string) {
	for _, c := range all {
		for _, r := range c.rules {
			if r.target == "DOCKER" && r.outDevice != "" {
				names = append(names, r.outDevice)
			}
		}
	}
	return names
}

// findBridges sets the desired content of setBridges and setSwitches.
func (h *Host) findBridges() error {
	all, err := h.rt.LinkList()
	if err != nil {
		return fmt.Errorf("listing the host's bridges: %w", err)
	}
	named := slices.Clone(h.filter.engineBridges)
	for _, k := range h.filter.legacyKinds() {
		old, _ := k.read(h.cfg.Netns) // findings reports the error
		named = append(named, old.engineBridges()...)
	}
	bridges, switches := map[key]value{}, wideSet{}
	for _, link := range all {
		name, index := link.Attrs().Name, key{uint32(link.Attrs().Index)}
		if link.Type() != "bridge" {
			continue
		}
		switches[wideElement{key: padded(name) + padded(name)}] = true
		isEngines := engineBridge().MatchString(name) || slices.Contains(named, name) || h.has(setBridges, index)
		if isEngines && !leadsOutside(link, all) {
			bridges[index] = value{}
		}
	}
	h.elements.replace(setBridges, bridges)
	h.elements.replaceWide(setSwitches, switches)
	return nil
}

// leadsOutside reports whether a bridge has a port other than a veth, such as a network card.
// Tasks may need such a bridge to reach other hosts.
func leadsOutside(bridge netlink.Link, all []netlink.Link) bool {
	return slices.ContainsFunc(all, func(port netlink.Link) bool {
		return port.Attrs().MasterIndex == bridge.Attrs().Index && port.Type() != "veth"
	})
}

// mendFilter repairs the packet filter, and adds the bridges that an engine has created meanwhile.
func (h *Host) mendFilter() error {
	return firstError(
		func() error { return h.filter.mend(h.elements, h.loadFilter) },
		h.findBridges,
		func() error { return h.filter.update(h.elements) },
	)
}
