// Package devnet builds the network of `warden dev`: one network namespace for each node, and a
// switch that connects the nodes with each other and with the host.
//
// The host gets one device and that device's route. Its packet filter and its settings do not
// change, and it forwards no packets: this process relays the nodes' TCP connections and DNS
// queries instead. The namespaces have no names, so the kernel removes them and the device when
// their last process ends.
package devnet

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"warden/internal/netns"
	"warden/internal/thread"
)

// The last bytes of the addresses in the subnet.
const (
	hostByte   = 1
	switchByte = 2
	firstNode  = 11
)

// Network is a switch with its nodes, which are numbered from 0.
type Network struct {
	subnet netip.Prefix // a /24
	device netlink.Link // the host's end of the link to the switch
	hub    *os.File     // the switch's namespace
	nodes  []*os.File   // the nodes' namespaces
	open   []io.Closer  // the namespaces, and the sockets of the relays
}

// New builds a network. The nodes also reach the host's name servers, and these TCP ports of the
// host's loopback, under their usual addresses.
func New(nodes int, nameServers, loopback []netip.AddrPort) (_ *Network, err error) {
	n := new(Network)
	defer func() {
		if err != nil {
			n.Close()
		}
	}()
	if n.hub, err = n.newNamespace(); err != nil {
		return nil, fmt.Errorf("creating a network namespace: %w", err)
	}
	if err := n.makeSwitch(); err != nil {
		return nil, fmt.Errorf("creating the switch: %w", err)
	}
	for range nodes {
		if err := n.addNode(); err != nil {
			return nil, fmt.Errorf("connecting a node: %w", err)
		}
	}
	if err := n.relayOutside(nameServers, loopback); err != nil {
		return nil, fmt.Errorf("connecting the nodes to the outside: %w", err)
	}
	return n, nil
}

// Address returns the address of a node.
func (n *Network) Address(node int) netip.Addr { return n.address(firstNode + node) }

// Do calls f in the namespace of a node. A process that f starts stays there.
func (n *Network) Do(node int, f func() error) error { return inside(n.nodes[node], f) }

// Close removes the host's device, and stops accepting connections for the relays.
func (n *Network) Close() {
	if n.device != nil {
		// The device also goes with the switch's namespace, but later.
		_ = netlink.LinkDel(n.device)
	}
	for _, c := range n.open {
		c.Close()
	}
}

func (n *Network) address(last int) netip.Addr {
	a := n.subnet.Addr().As4()
	a[3] = byte(last)
	return netip.AddrFrom4(a)
}

func inside(namespace *os.File, f func() error) error {
	return netns.Do(fmt.Sprintf("/proc/self/fd/%d", namespace.Fd()), f)
}

func (n *Network) newNamespace() (namespace *os.File, err error) {
	err = thread.Run(func() (err error) {
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			return err
		}
		if namespace, err = os.Open("/proc/thread-self/ns/net"); err != nil {
			return err
		}
		n.open = append(n.open, namespace)
		return netns.LoopbackUp()
	})
	return namespace, err
}

const bridge = "switch"

// makeSwitch creates the bridge, and connects the host to it.
func (n *Network) makeSwitch() error {
	if err := n.claimSubnet(); err != nil {
		return err
	}
	if err := bringUp(n.device.Attrs().Name, n.address(hostByte), n.subnet.Bits()); err != nil {
		return err
	}
	return inside(n.hub, func() error {
		// Without an address of its own, a bridge changes its address with its ports.
		attrs := netlink.LinkAttrs{Name: bridge, HardwareAddr: net.HardwareAddr{2, 0, 0, 0, 0, switchByte}}
		if err := netlink.LinkAdd(&netlink.Bridge{LinkAttrs: attrs}); err != nil {
			return err
		}
		return errors.Join(bringUp(bridge, n.address(switchByte), n.subnet.Bits()), plug("host"))
	})
}

// claimSubnet chooses a subnet that no route of the host overlaps, and creates the host's device.
// The device's name has the subnet's number, so two clusters that start at once get different
// subnets. 198.18.0.0/15 is reserved for tests (RFC 2544), but some VPN clients take all of it.
func (n *Network) claimSubnet() error {
	routes, err := netlink.RouteList(nil, netlink.FAMILY_V4)
	if err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) {
		return err
	}
	for i := range byte(100) {
		for _, first := range [][4]byte{{198, 18, i, 0}, {192, 168, 150 + i, 0}} {
			n.subnet = netip.PrefixFrom(netip.AddrFrom4(first), 24)
			if slices.ContainsFunc(routes, func(r netlink.Route) bool {
				to, err := netip.ParsePrefix(r.Dst.String())
				// Shorter prefixes serve as default routes.
				return err == nil && to.Bits() >= 8 && to.Overlaps(n.subnet)
			}) {
				continue
			}
			device := n.cable(fmt.Sprint("veth-warden", i), "host")
			if err := netlink.LinkAdd(device); !errors.Is(err, unix.EEXIST) {
				if err == nil {
					n.device = device
				}
				return err
			}
		}
	}
	return errors.New("this host has routes for all subnets in 198.18.0.0/16 and 192.168.0.0/16 that the cluster could use")
}

// cable describes a pair of devices, whose second end is in the switch's namespace.
func (n *Network) cable(name, port string) *netlink.Veth {
	v := netlink.NewVeth(netlink.NewLinkAttrs())
	v.Name, v.PeerName, v.PeerNamespace = name, port, netlink.NsFd(n.hub.Fd())
	return v
}

func (n *Network) addNode() error {
	namespace, err := n.newNamespace()
	if err != nil {
		return err
	}
	port, address := fmt.Sprint("node", len(n.nodes)), n.Address(len(n.nodes))
	n.nodes = append(n.nodes, namespace)
	err = inside(namespace, func() error {
		if err := netlink.LinkAdd(n.cable("eth0", port)); err != nil {
			return err
		}
		return errors.Join(bringUp("eth0", address, n.subnet.Bits()), netlink.RouteAdd(&netlink.Route{Gw: n.address(switchByte).AsSlice()}))
	})
	if err != nil {
		return err
	}
	return inside(n.hub, func() error { return plug(port) })
}

// bringUp gives a device an address, and brings the device up.
func bringUp(name string, address netip.Addr, bits int) error {
	link, err := netlink.LinkByName(name)
	if err != nil {
		return err
	}
	own := &netlink.Addr{IPNet: &net.IPNet{IP: address.AsSlice(), Mask: net.CIDRMask(bits, 32)}}
	return errors.Join(netlink.AddrReplace(link, own), netlink.LinkSetUp(link))
}

// plug makes a device a port of the bridge.
func plug(name string) error {
	link, err := netlink.LinkByName(name)
	if err != nil {
		return err
	}
	return errors.Join(netlink.LinkSetMaster(link, &netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: bridge}}), netlink.LinkSetUp(link))
}
