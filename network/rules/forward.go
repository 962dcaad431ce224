package rules

import (
	"fmt"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"warden/internal/netdump"
)

// forward turns on IP forwarding. If forwarding was off, it stays blocked between the host's
// existing devices, so that running tasks does not turn the host into a router. Devices that are
// created later, such as Docker's, are not affected.
func (h *Host) forward() error {
	return inside(h.cfg.Netns, func() error {
		on := sysctl{"ipv4/ip_forward", 1}
		if is, err := on.isSet(); err != nil || is {
			return err
		}
		all, err := h.hostDevices()
		if err != nil {
			return err
		}
		for _, link := range all {
			h.elements.put(setClosed, key{uint32(link.Attrs().Index)}, value{})
		}
		if h.isLoaded { // block the traffic before turning forwarding on
			if err := h.filter.update(h.elements); err != nil {
				return err
			}
		}
		return on.set()
	})
}

// unforward undoes forward, unless new devices have appeared that may need forwarding.
func (h *Host) unforward(closed map[key]value) error {
	all, err := h.rt.LinkList()
	if err != nil || len(closed) == 0 {
		return err
	}
	for _, link := range all {
		if _, ok := closed[key{uint32(link.Attrs().Index)}]; !ok && !strings.HasPrefix(link.Attrs().Name, ours[:2]) {
			return nil
		}
	}
	return inside(h.cfg.Netns, sysctl{"ipv4/ip_forward", 0}.set)
}

// recoverClosed reads setClosed from the table of an earlier process.
func (h *Host) recoverClosed(v family, devices []netlink.Link) error {
	closed, err := netdump.Whole(func() (map[key]value, error) {
		found := map[key]value{}
		return found, h.filter.read(v.set(setClosed), func(k key, _ value) { found[k] = value{} })
	})
	for k := range closed {
		// A table that was loaded from a saved ruleset can hold indexes of devices that do not
		// exist.
		if hasIndex(devices, k[0]) {
			h.elements.put(v.content(setClosed), k, value{})
		}
	}
	return ignore(err, unix.ENOENT)
}

func hasIndex(devices []netlink.Link, index uint32) bool {
	return slices.ContainsFunc(devices, func(l netlink.Link) bool { return uint32(l.Attrs().Index) == index })
}

// aliasClosed is the alias of the VXLAN device if Warden has turned IPv4 forwarding on. The number
// is the highest index in setClosed. Unlike that set, the alias outlasts a flush of the ruleset.
const aliasClosed = "warden closes devices up to %d"

// noteClosed gives the VXLAN device the alias aliasClosed, if it is due.
func (h *Host) noteClosed(pass netlink.Link) error {
	var last uint32
	for k := range h.elements.has[setClosed] {
		last = max(last, k[0])
	}
	alias := fmt.Sprintf(aliasClosed, last)
	if last == 0 || pass.Attrs().Alias == alias {
		return nil
	}
	return h.rt.LinkSetAlias(pass, alias)
}

// recoverForwarding fills setClosed from the alias of the VXLAN device, if the table of the earlier
// process is lost. The host would otherwise route between its devices from now on.
func (h *Host) recoverForwarding() error {
	pass, err := h.rt.LinkByName(passing)
	if err != nil || len(h.elements.has[setClosed]) > 0 {
		return nil
	}
	var last int
	if _, err := fmt.Sscanf(pass.Attrs().Alias, aliasClosed, &last); err != nil {
		return nil // forwarding was on before Warden
	}
	devices, err := h.hostDevices()
	for _, link := range devices {
		if index := link.Attrs().Index; index <= last {
			h.elements.put(setClosed, key{uint32(index)}, value{})
		}
	}
	return err
}
