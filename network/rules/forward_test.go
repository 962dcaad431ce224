package rules

import (
	"encoding/binary"
	"errors"
	"net"
	"os"
	"slices"
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"warden/test/testcluster"
)

// advertise makes the lab's client a router for node b, and waits until b has taken the route. The
// lifetime is in seconds.
func (l *lab) advertise(lifetime uint16) {
	l.Helper()
	message := make([]byte, 16)
	message[0] = 134
	binary.BigEndian.PutUint16(message[6:], lifetime)
	testcluster.Until(l, "node b follows the advertisement", func() bool {
		// fails until the device has its link-local address
		_ = inside(l.at["client"], func() error {
			link, err := netlink.LinkByName("eth0")
			if err != nil {
				return err
			}
			s, err := unix.Socket(unix.AF_INET6, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.IPPROTO_ICMPV6)
			if err != nil {
				return err
			}
			defer unix.Close(s)
			allNodes := &unix.SockaddrInet6{Addr: [16]byte(net.IPv6linklocalallnodes), ZoneId: uint32(link.Attrs().Index)}
			return errors.Join(unix.SetsockoptInt(s, unix.IPPROTO_IPV6, unix.IPV6_MULTICAST_HOPS, 255), unix.Sendto(s, message, 0, allNodes))
		})
		return l.hasAdvertisedRoute() == (lifetime > 0)
	})
}

func (l *lab) hasAdvertisedRoute() (has bool) {
	within(l, l.at["b"], func() error {
		all, err := netlink.RouteList(nil, netlink.FAMILY_V6)
		has = slices.ContainsFunc(all, func(r netlink.Route) bool { return r.Protocol == unix.RTPROT_RA })
		return err
	})
	return has
}

// addLAN gives node b a second network with a server, and the client a route to it.
func (l *lab) addLAN() {
	l.at["lan"] = namespace(l)
	cable(l, l.at["b"], "eth1", l.at["lan"], "eth0")
	address(l, l.at["b"], "eth1", "10.98.0.1/24")
	address(l, l.at["lan"], "eth0", "10.98.0.9/24")
	gate(l, l.at["lan"], "10.98.0.1")
	serve(l, l.at["lan"], "lan", ":22")
	within(l, l.at["client"], func() error { return routeTo(twinOf(l, "10.98.0.0/24"), twinOf(l, "10.99.0.2")) })
}

// With either way of forwarding, the host does not become a router: it keeps and renews its
// advertised route, and forwards nothing between its own devices.
func TestHostStaysAHostOverIPv6(t *testing.T) {
	for name, cannotForce := range map[string]bool{"this kernel's way": false, "the way of older kernels": true} {
		t.Run(name, func(t *testing.T) {
			l := newLab(t, Config{cannotForce: cannotForce}, (*lab).addLAN, func(l *lab) { l.advertise(600) })
			staysAHost := func(when string) {
				t.Helper()
				if !l.hasAdvertisedRoute() {
					t.Errorf("%s, the advertised route is gone", when)
				}
				l.advertise(0)
				l.advertise(600)
				l.try("client", "tcp", "10.98.0.9:22", silence)
			}
			staysAHost("with IPv6 allowed")
			l.try("lan", both, "10.98.0.1:80", "b1 sees 10.98.0.9")
			l.restart("b")
			staysAHost("after a restart")
			l.allowIPv6("b", false)
			staysAHost("with IPv6 forbidden")
			l.allowIPv6("b", true)
			staysAHost("with IPv6 allowed again")

			// `sysctl --system` may turn forwarding off.
			write := func(value string) {
				within(t, l.at["b"], func() error { return os.WriteFile(conf6("all", "forwarding", 0).path(), []byte(value), 0) })
				l.mend("b")
			}
			write("0")
			l.try("client", both, "10.99.0.2:80", "b1 sees 10.99.0.100")
			staysAHost("after forwarding was turned off")

			// Root makes the host a router.
			write("1")
			l.try("client", both, "10.98.0.9:22", "lan sees 10.99.0.100")
			l.allowIPv6("b", false)
			l.try("client", both, "10.98.0.9:22", "lan sees 10.99.0.100")
		})
	}
}

// With br_netfilter, the filter also sees what a bridge of the host switches between its ports.
func TestBridgesKeepSwitching(t *testing.T) {
	l := newLab(t, Config{}, func(l *lab) {
		bridge(t, l.at["b"])
		address(t, l.at["b"], "br0", "10.97.0.254/24")
		for name, prefix := range map[string]string{"vm1": "10.97.0.1/24", "vm2": "10.97.0.2/24"} {
			l.at[name] = namespace(t)
			cable(t, l.at["b"], name, l.at[name], "eth0")
			enslave(t, l.at["b"], name)
			address(t, l.at[name], "eth0", prefix)
			gate(t, l.at[name], "10.97.0.254")
		}
		err := inside(l.at["b"], func() error {
			return setAll(sysctl{"ipv4/ip_forward", 0}, sysctl{"bridge/bridge-nf-call-iptables", 1}, sysctl{"bridge/bridge-nf-call-ip6tables", 1})
		})
		if errors.Is(err, os.ErrNotExist) {
			t.Skip("needs the module br_netfilter")
		}
		must(t, err)
	})
	serve(t, l.at["vm2"], "vm2", ":22")
	l.try("vm1", both, "10.97.0.2:22", "vm2 sees 10.97.0.1")
	l.try("vm1", "udp", "10.99.0.100:7000", silence)
	if l.servers["client"].sawFrom(twinOf(t, "10.97.0.1")) {
		t.Error("the host routes from its bridge to its network card")
	}
	path, _ := l.save("b")
	program(t, namespace(t), "nft", "--check", "-f", path)
}

// The devices that an earlier process let forward are known only from its table.
func TestHostStaysAHostWithoutTheOldTableOverIPv6(t *testing.T) {
	for name, cannotForce := range map[string]bool{"this kernel's way": false, "the way of older kernels": true} {
		t.Run(name, func(t *testing.T) {
			l := newLab(t, Config{unwatched: true, cannotForce: cannotForce}, (*lab).addLAN)
			l.flush("b")
			l.restart("b")
			l.try("client", "tcp", "10.98.0.9:22", silence)
			l.allowIPv6("b", false)
			l.try("client", "tcp", "10.98.0.9:22", silence)
		})
	}
}

// A host may keep its way out in a table that follows the main one, for example as a spare line.
func TestTasksUseALateRoutingTable(t *testing.T) {
	l := newLab(t, Config{})
	within(t, l.at["b"], func() error {
		router := net.ParseIP(twinOf(t, "10.99.0.100"))
		late := netlink.NewRule()
		late.Family, late.Priority, late.Table = familyUnder(t).number(), 40000, 9
		return errors.Join(netlink.RouteDel(&netlink.Route{Gw: router}), netlink.RouteAdd(&netlink.Route{Table: 9, Gw: router}), netlink.RuleAdd(late))
	})
	address(t, l.at["client"], "eth0", "192.0.2.9/32")
	serve(t, l.at["client"], "far", ":443")
	l.try("b1", "tcp", "192.0.2.9:443", "far sees 10.99.0.2")
}

// Without a route, the kernel would answer only a few connections a second, with ICMP.
func TestCallsWithoutARouteAreReset(t *testing.T) {
	l := newLab(t, Config{})
	within(t, l.at["b"], func() error { return netlink.RouteDel(&netlink.Route{Gw: net.ParseIP(twinOf(t, "10.99.0.100"))}) })
	call := func(from string) error {
		return inside(l.at[from], func() error {
			_, err := net.DialTimeout("tcp", twinOf(t, "192.0.2.9:443"), patience)
			return err
		})
	}
	for i := range 12 {
		if err := call("b1"); !errors.Is(err, unix.ECONNREFUSED) {
			t.Fatalf("call %d of the task = %v, want a reset", i, err)
		}
	}
	if err := call("b"); !errors.Is(err, unix.ENETUNREACH) {
		t.Errorf("the call of the host's own program = %v, want that the network is unreachable", err)
	}
}
