package rules

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
	"warden"
)

// tunnelMTU is the MTU of a tunnel over a link with the usual MTU of 1500. passCost is the overhead
// of VXLAN inside the tunnel, in bytes.
const (
	tunnelMTU = 1420
	passCost  = 50
)

// hostMAC is the MAC address of the host's end of every task's veth pair.
var hostMAC = net.HardwareAddr{2, 0x77, 0, 0, 0, 1}

// taskMAC returns the MAC address of the task's end of its veth pair.
func taskMAC(address uint32) net.HardwareAddr {
	a := to4(address).As4()
	return net.HardwareAddr{2, 0x78, a[0], a[1], a[2], a[3]}
}

// aliasOurs is the prefix of the alias of a task's device. The task's ID follows it.
const aliasOurs = "warden task "

// devices sets up the parts that do not depend on peers or tasks: the tunnel devices, IP
// forwarding, and the VXLAN device.
func (h *Host) devices() error {
	if err := h.followTunnels(); err != nil {
		return err
	}
	if err := h.followIPv6(); err != nil {
		return err
	}
	if err := h.forward(); err != nil {
		return fmt.Errorf("turning on forwarding: %w", err)
	}
	if err := h.passDevice(); err != nil {
		return fmt.Errorf("creating the device %s: %w", passing, err)
	}
	return nil
}

func (h *Host) passDevice() error {
	own := net.IP(to4(h.own.address).AsSlice())
	mac := passMAC(h.own.number)
	link, err := h.rt.LinkByName(passing)
	if err == nil {
		if v, ok := link.(*netlink.Vxlan); !ok || !v.SrcAddr.Equal(own) || !v.UDPCSum || v.HardwareAddr.String() != mac.String() {
			err = errors.Join(h.rt.LinkDel(link), netlink.LinkNotFoundError{})
		}
	}
	if errors.As(err, new(netlink.LinkNotFoundError)) {
		// Turn UDP checksums on, because wireguard-go coalesces only packets that have one.
		v := &netlink.Vxlan{LinkAttrs: netlink.NewLinkAttrs(), VxlanId: passID, Port: passPort, SrcAddr: own, UDPCSum: true}
		v.Name, v.HardwareAddr, v.MTU = passing, mac, h.passMTU()
		if err := h.rt.LinkAdd(v); err != nil {
			return err
		}
		link, err = h.rt.LinkByName(passing)
	}
	if err != nil {
		return err
	}
	index := link.Attrs().Index
	if mtu := h.passMTU(); link.Attrs().MTU != mtu {
		if err := h.rt.LinkSetMTU(link, mtu); err != nil {
			return err
		}
	}
	if err := h.noteClosed(link); err != nil {
		return err
	}
	// On a device without an address, rp_filter drops every packet.
	if err := h.address(link); err != nil {
		return err
	}
	if err := inside(h.cfg.Netns, sysctl{"ipv4/conf/" + passing + "/src_valid_mark", 1}.set); err != nil {
		return err
	}
	if err := h.latch(link); err != nil {
		return err
	}
	if err := h.rt.LinkSetUp(link); err != nil {
		return err
	}
	if h.filter.hasIPv6 {
		if err := h.addHostIPv6(link); err != nil {
			return err
		}
	}
	for _, v := range h.filter.families() {
		if err := h.rt.NeighSet(permanent(index, v.nextHop(backAddress), passMAC(0))); err != nil {
			return err
		}
	}
	h.routes.put(route{tableLast, everywhere}, hop{device: passing})
	if !h.filter.isBlind {
		h.routes.put(route{tableBack, everywhere}, hop{device: passing, via: backAddress})
	}
	return nil
}

// address assigns the node's address in the pools to a device.
func (h *Host) address(link netlink.Link) error {
	return h.rt.AddrReplace(link, &netlink.Addr{IPNet: ipNet(single(h.own.address))})
}

// Tunnel prepares a device that package tunnel has created. An unprepared device drops incoming
// packets, so call Tunnel before other nodes learn the device's key. Apply and Mend also prepare
// all tunnel devices that they find.
func (h *Host) Tunnel(device string) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.own.address == 0 {
		return nil
	}
	_, err := (&links{h: h}).index(device)
	return warden.Wrap("preparing a tunnel", err)
}

// tunnel gives a tunnel device its address and sysctls. It selects the loose rp_filter: during a
// key rotation, a peer's packets may arrive on one device and leave through the other, and a strict
// rp_filter would drop them. WireGuard checks source addresses itself.
func (h *Host) tunnel(link netlink.Link) error {
	name := link.Attrs().Name
	if err := h.address(link); err != nil {
		return err
	}
	if err := h.latch(link); err != nil {
		return err
	}
	return inside(h.cfg.Netns, func() error {
		conf := "ipv4/conf/" + name + "/"
		// route_localnet is needed for connections to published ports on 127.0.0.1.
		return setAll(sysctl{conf + "rp_filter", 2}, sysctl{conf + "route_localnet", 1})
	})
}

// followTunnels prepares all tunnels, and finds the largest packet that fits through all of them.
func (h *Host) followTunnels() error {
	all, err := h.rt.LinkList()
	if err != nil {
		return err
	}
	least := 0
	for _, l := range all {
		if strings.HasPrefix(l.Attrs().Name, tunnels[:3]) {
			least = min(cmp.Or(least, l.Attrs().MTU), l.Attrs().MTU)
			if err := h.tunnel(l); err != nil {
				return fmt.Errorf("preparing the tunnel %s: %w", l.Attrs().Name, err)
			}
		}
	}
	h.mtu = cmp.Or(least, tunnelMTU)
	return nil
}

// recover finds the tasks that an earlier process attached, and the devices between which it
// blocked forwarding. The tasks' services and networks are filled in later from the network state,
// or on a guarded node by Attach.
func (h *Host) recover() error {
	all, err := h.rt.LinkList()
	if err != nil {
		return err
	}
	for _, link := range all {
		id, ok := strings.CutPrefix(link.Attrs().Alias, aliasOurs)
		var address uint32
		if _, err := fmt.Sscanf(link.Attrs().Name, tasks[:3]+"%08x", &address); !ok || err != nil {
			continue
		}
		h.add(&local{Local: Local{TaskID: id, Address: to4(address).String()}, address: address})
	}
	return errors.Join(h.recoverClosed(v4, all), h.recoverClosed(v6, all), h.recoverForwarding(), h.recoverForwardingIPv6())
}

// Attach connects a task to the host's network. netns is the path of the task's network namespace.
// When Attach returns, the task can open and accept connections. Attaching a task again repairs its
// connection.
func (h *Host) Attach(l Local, netns string) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	return warden.Wrap("attaching task "+l.TaskID, h.connect(l, netns))
}

func (h *Host) connect(l Local, netns string) error {
	address, ok := parse4(l.Address)
	switch {
	case !ok:
		return warden.Errorf(warden.CodeInvalid, "", "%q is not an IPv4 address", warden.Clip(l.Address))
	case h.own.address == 0:
		return warden.Errorf(warden.CodeUnavailable, "", "the node has no address from the address pools yet")
	case len(l.Networks) > attachments:
		return warden.Errorf(warden.CodeTooLarge, "", "the task is in %d networks; the limit is %d", len(l.Networks), attachments)
	}
	if h.awaitsOrders(to4(address)) {
		h.cutter.cut(sweep{recheck: true, judge: true}) // the pass waits for h.mu
	}
	isReused := false
	for _, old := range h.cluster.locals {
		// An earlier task with the same address has ended, even if it has not been detached yet.
		if old.TaskID == l.TaskID || old.address == address {
			isReused = isReused || old.TaskID != l.TaskID
			h.cluster.detach(old)
			// The kernel deletes this route with the old device.
			h.routes.del(route{tableNodes, single(old.address)})
		}
	}
	h.add(&local{Local: l, netns: netns, address: address})
	if err := h.plug(h.cluster.locals[l.TaskID]); err != nil {
		return err
	}
	// The earlier task's connections must end before the new task has a route.
	if isReused || h.cutter.owes(address) {
		if err := h.cutter.cutNow(map[uint32]bool{address: true}); err != nil && h.cfg.Signed {
			return fmt.Errorf("ending the connections of an earlier task: %w", err)
		}
	}
	return h.commit()
}

// Detach disconnects a task. It is a no-op if the task is not attached.
func (h *Host) Detach(taskID string) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	l := h.cluster.locals[taskID]
	if l == nil {
		return nil
	}
	h.cluster.detach(l)
	h.routes.del(route{tableNodes, single(l.address)})
	var err error
	if h.own.address != 0 {
		err = h.commit()
	} else {
		h.cutter.cut(sweep{gone: map[uint32]bool{l.address: true}})
	}
	link, found := h.rt.LinkByName(taskDevice(l.address))
	if found == nil {
		found = ignore(h.rt.LinkDel(link), unix.ENODEV)
	} else if errors.As(found, new(netlink.LinkNotFoundError)) {
		// The kernel has deleted the device with the task's namespace.
		found = nil
	}
	err = errors.Join(err, found)
	return warden.Wrap("detaching task "+taskID, err)
}

// plug creates a task's veth pair if necessary, and configures both ends.
func (h *Host) plug(l *local) error {
	name := taskDevice(l.address)
	mtu := h.taskMTU(l)
	link, err := h.rt.LinkByName(name)
	if err == nil && inside(l.netns, func() error { return h.taskEnd(l, mtu) }) != nil {
		// The other end is not in the task's namespace, so recreate the pair.
		err = errors.Join(h.rt.LinkDel(link), netlink.LinkNotFoundError{})
	}
	if errors.As(err, new(netlink.LinkNotFoundError)) {
		if err := h.newDevice(l, name, mtu); err != nil {
			return fmt.Errorf("creating the device %s: %w", name, err)
		}
		link, err = h.rt.LinkByName(name)
	}
	if err != nil {
		return err
	}
	// Set the MTU before the latch. When the MTU rises to 1280 or more, the kernel resets the
	// device's IPv6 settings to their defaults.
	if link.Attrs().MTU != mtu {
		if err := h.rt.LinkSetMTU(link, mtu); err != nil {
			return err
		}
	}
	if err := inside(h.cfg.Netns, func() error {
		conf := "ipv4/conf/" + name + "/"
		return setAll(sysctl{conf + "accept_redirects", 0}, sysctl{conf + "send_redirects", 0},
			sysctl{conf + "arp_ignore", 8}, sysctl{conf + "route_localnet", 1})
	}); err != nil {
		return err
	}
	if err := h.latch(link); err != nil {
		return err
	}
	if err := h.rt.LinkSetAlias(link, aliasOurs+l.TaskID); err != nil {
		return err
	}
	if err := h.rt.LinkSetUp(link); err != nil {
		return err
	}
	if err := inside(l.netns, func() error { return h.taskEnd(l, mtu) }); err != nil {
		return fmt.Errorf("setting up the task's end of %s: %w", name, err)
	}
	return h.rt.NeighSet(permanent(link.Attrs().Index, to4(l.address), taskMAC(l.address)))
}

func (h *Host) newDevice(l *local, name string, mtu int) error {
	ns, err := unix.Open(l.netns, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(ns)
	v := netlink.NewVeth(netlink.NewLinkAttrs())
	v.Name, v.HardwareAddr, v.MTU = name, hostMAC, mtu
	v.PeerName, v.PeerHardwareAddr, v.PeerMTU, v.PeerNamespace = taskEnd, taskMAC(l.address), uint32(mtu), netlink.NsFd(ns)
	return h.rt.LinkAdd(v)
}

// taskEnd is the name of a task's device in its namespace.
const taskEnd = "eth0"

// taskEnd configures the task's end of its veth pair. The calling thread must be in the task's
// namespace.
func (h *Host) taskEnd(l *local, mtu int) error {
	rt, err := netlink.NewHandle(unix.NETLINK_ROUTE)
	if err != nil {
		return err
	}
	defer rt.Close()
	link, err := rt.LinkByName(taskEnd)
	if err != nil {
		return err
	}
	if link.Attrs().HardwareAddr.String() != taskMAC(l.address).String() {
		return fmt.Errorf("the device %s in the task's namespace does not have the task's MAC address", taskEnd)
	}
	lo, err := rt.LinkByName("lo")
	if err != nil {
		return err
	}
	index := link.Attrs().Index
	own := to4(l.address)
	err = firstError(
		func() error { return rt.LinkSetUp(lo) },
		func() error { return rt.LinkSetMTU(link, mtu) },
		func() error { return l.setDefaults(sysctl{"ipv4/ip_unprivileged_port_start", 0}) },
		func() error { return h.switchTaskEnd(rt, l, link) },
		func() error { return rt.LinkSetUp(link) },
		func() error { return rt.AddrReplace(link, &netlink.Addr{IPNet: ipNet(netip.PrefixFrom(own, 32))}) },
		func() error { return rt.NeighSet(permanent(index, netip.AddrFrom4(gateway), hostMAC)) },
		func() error {
			return h.taskRoutes(rt, l, netlink.Route{LinkIndex: index, Gw: gateway[:], Flags: int(netlink.FLAG_ONLINK), Src: own.AsSlice()})
		},
	)
	if err == nil {
		h.addTaskIPv6(rt, l, link)
	}
	return err
}

// setDefaults sets those sysctls that the task's spec does not name. The calling thread must be in
// the task's namespace.
func (l *local) setDefaults(all ...sysctl) error {
	for name := range l.Sysctls {
		all = slices.DeleteFunc(all, func(s sysctl) bool { return "net/"+s.name == strings.ReplaceAll(name, ".", "/") })
	}
	return setAll(all...)
}

func firstError(steps ...func() error) error {
	for _, f := range steps {
		if err := f(); err != nil {
			return err
		}
	}
	return nil
}
