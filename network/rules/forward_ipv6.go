package rules

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
)

// The usual switch for forwarding, all.forwarding, makes the kernel delete the routes from router
// advertisements, and ignore later ones. So does a write of 1 to the setting of any single device.
// Many hosts would lose their only IPv6 route.
//
// Since Linux 6.17, force_forwarding lets one device forward without these effects. On older
// kernels, Warden sets all.forwarding, which alone decides whether packets are forwarded. It then
// restores the setting of each device, which decides only whether the device behaves as a router.

func conf6(device, name string, value int) sysctl {
	return sysctl{"ipv6/conf/" + device + "/" + name, value}
}

// forwardIPv6 lets the host forward the IPv6 packets of tasks. As in forward, the host does not
// become a router between its own devices. The filter must be loaded.
func (h *Host) forwardIPv6() error {
	if !h.filter.hasIPv6 {
		return nil
	}
	err := inside(h.cfg.Netns, func() error {
		if h.isRouter() {
			return errors.Join(h.releaseDevices(), h.filter.update(h.elements))
		}
		if h.canForce() {
			return h.forceDevices()
		}
		if isOn, err := conf6("all", "forwarding", 1).isSet(); err != nil || isOn {
			return err
		}
		devices, err := h.hostDevices()
		if err != nil {
			return err
		}
		if err := h.closeDevices(devices); err != nil {
			return err
		}
		return setForwardingForAll(1)
	})
	if err != nil {
		return fmt.Errorf("turning on forwarding for IPv6: %w", err)
	}
	return nil
}

// unforwardIPv6 undoes forwardIPv6, even if an earlier process called it.
func (h *Host) unforwardIPv6() error {
	if len(h.elements.has[v6.content(setClosed)]) == 0 {
		return nil
	}
	return inside(h.cfg.Netns, func() error {
		if !h.canForce() && !h.isRouter() {
			if err := setForwardingForAll(0); err != nil {
				return fmt.Errorf("turning off forwarding for IPv6: %w", err)
			}
		}
		return h.releaseDevices()
	})
}

// recoverForwardingIPv6 finds the devices that an earlier process let forward, if its table is
// lost. The host would otherwise route between them from now on.
func (h *Host) recoverForwardingIPv6() error {
	closed := v6.content(setClosed)
	if len(h.elements.has[closed]) > 0 || !h.hasHostIPv6() {
		return nil
	}
	return inside(h.cfg.Netns, func() error {
		if h.isRouter() {
			return nil
		}
		forwardsAll, _ := conf6("all", "forwarding", 1).isSet()
		devices, err := h.hostDevices()
		for _, link := range devices {
			isForced, _ := conf6(link.Attrs().Name, "force_forwarding", 1).isSet()
			if forwardsAll || isForced {
				h.elements.put(closed, key{uint32(link.Attrs().Index)}, value{})
			}
		}
		return err
	})
}

func (h *Host) canForce() bool {
	_, err := conf6("all", "force_forwarding", 0).read()
	return err == nil && !h.cfg.cannotForce
}

// isRouter reports whether another program has turned forwarding on. A write to all.forwarding also
// changes default.forwarding, and only setForwardingForAll restores that setting.
func (h *Host) isRouter() bool {
	all, _ := conf6("all", "forwarding", 0).read()
	byDefault, _ := conf6("default", "forwarding", 0).read()
	return all == "1" && (h.canForce() || byDefault == "1")
}

// hostDevices returns the devices that Warden has not created.
func (h *Host) hostDevices() ([]netlink.Link, error) {
	all, err := h.rt.LinkList()
	return slices.DeleteFunc(all, func(l netlink.Link) bool { return strings.HasPrefix(l.Attrs().Name, ours[:2]) }), err
}

// closeDevices adds devices to those between which the filter forwards no IPv6 packet.
func (h *Host) closeDevices(devices []netlink.Link) error {
	for _, link := range devices {
		h.elements.put(v6.content(setClosed), key{uint32(link.Attrs().Index)}, value{})
	}
	return h.filter.update(h.elements)
}

// forceDevices lets each device of the host forward. It leaves out the ports of bridges, which
// receive no IP packets themselves, and come and go with containers.
func (h *Host) forceDevices() error {
	devices, err := h.hostDevices()
	if err != nil {
		return err
	}
	for k := range h.elements.has[v6.content(setClosed)] {
		if !hasIndex(devices, k[0]) {
			h.elements.del(v6.content(setClosed), k)
		}
	}
	devices = slices.DeleteFunc(devices, func(link netlink.Link) bool {
		if link.Attrs().MasterIndex != 0 {
			return true
		}
		isForced, _ := conf6(link.Attrs().Name, "force_forwarding", 1).isSet()
		return isForced
	})
	if err := h.closeDevices(devices); err != nil {
		return err
	}
	for _, link := range devices {
		if err := ignore(conf6(link.Attrs().Name, "force_forwarding", 1).set(), os.ErrNotExist); err != nil {
			return err
		}
	}
	return nil
}

// releaseDevices undoes forceDevices and closeDevices. It does not update the filter.
func (h *Host) releaseDevices() error {
	closed := v6.content(setClosed)
	for k := range h.elements.has[closed] {
		if link, err := h.rt.LinkByIndex(int(k[0])); err == nil {
			if err := conf6(link.Attrs().Name, "force_forwarding", 0).set(); err != nil {
				return err
			}
		}
		h.elements.del(closed, k)
	}
	return nil
}

// setForwardingForAll sets all.forwarding, and keeps the setting and the advertised routes of each
// device. The kernel spares the routes of a device whose accept_ra is 2.
func setForwardingForAll(value int) error {
	devices, err := os.ReadDir(conf6("", "", 0).path())
	if err != nil {
		return err
	}
	var before, roles, after []sysctl
	for _, entry := range devices {
		device := entry.Name()
		if device == "all" {
			continue
		}
		role := conf6(device, "forwarding", 1)
		if was, _ := role.read(); was != "1" || device == "default" {
			role.value = 0
		}
		roles = append(roles, role)
		if accepts, _ := conf6(device, "accept_ra", 0).read(); accepts == "1" {
			before = append(before, conf6(device, "accept_ra", 2))
			after = append(after, conf6(device, "accept_ra", 1))
		}
	}
	if err = setAll(before...); err == nil {
		err = errors.Join(conf6("all", "forwarding", value).set(), setAll(roles...))
	}
	return errors.Join(err, setAll(after...))
}
