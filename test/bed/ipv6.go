package bed

import (
	"encoding/binary"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"warden/internal/netns"
	"warden/test/testcluster"
)

// The bed's IPv6 networks lie in the prefix for documentation (RFC 3849). To a task, they are a
// part of the internet.
const (
	hostsIPv6   = "2001:db8:66::"
	clientsIPv6 = "2001:db8:67::"
	// routerLinkLocal is the router's link-local address in both networks.
	routerLinkLocal = "fe80::1:fe"
)

// Family is a version of IP.
type Family int

const (
	IPv4 Family = 4
	IPv6 Family = 6
)

// Families lets a story make each of its checks in both families.
var Families = []Family{IPv4, IPv6}

func (f Family) String() string { return fmt.Sprintf("IPv%d", int(f)) }

// IPOf returns the host's IP address of a family.
func (h *Host) IPOf(f Family) string {
	if f == IPv6 {
		return h.IP6
	}
	return h.IP
}

// At returns the address of one of the host's ports in a family.
func (h *Host) At(f Family, port int) string { return net.JoinHostPort(h.IPOf(f), strconv.Itoa(port)) }

// WithIPv6 gives the host an IPv6 address, too.
func WithIPv6() Option {
	return func(h *Host) error {
		h.IP6 = hostsIPv6 + h.number()
		return h.addIPv6()
	}
}

// WithOnlyIPv6 gives the host an IPv6 address in place of its IPv4 address. The host has no default
// route until Bed.Advertise, and it cannot boot again.
func WithOnlyIPv6() Option {
	return func(h *Host) error {
		h.lacksIPv4 = true
		if _, err := h.ns.run("", "ip", "-4", "addr", "flush", "dev", "eth0"); err != nil {
			return err
		}
		return WithIPv6()(h)
	}
}

// number returns the last part of the host's addresses.
func (h *Host) number() string { return h.IP[strings.LastIndex(h.IP, ".")+1:] }

func (h *Host) addIPv6() error {
	lines := fmt.Sprintf("addr add %s/64 dev eth0 nodad\naddr add fe80::%s/64 dev eth0 nodad\n", h.IP6, h.number())
	_, err := h.ns.run(lines, "ip", "-batch", "-")
	return err
}

// Imitate gives a client further IPv6 addresses, and has the router send their packets to it. The
// client can then stand in for a server behind NAT64, or for a cloud's metadata service.
func (h *Host) Imitate(ips ...string) {
	h.b.t.Helper()
	var addresses, routes strings.Builder
	for _, ip := range ips {
		fmt.Fprintf(&addresses, "addr add %s/128 dev lo\n", ip)
		fmt.Fprintf(&routes, "route add %s/128 via %s\n", ip, h.IP6)
	}
	_, err := h.ns.run(addresses.String(), "ip", "-batch", "-")
	if err == nil {
		_, err = h.b.wire.run(routes.String(), "ip", "-batch", "-")
	}
	if err != nil {
		h.b.t.Fatalf("giving %s the addresses %q: %v", h.Name, ips, err)
	}
}

// Advertise has the router send one router advertisement, which gives the hosts a default route
// with this lifetime. The router never sends one by itself, so a route that a host loses stays
// lost. The bed must have a client.
func (b *Bed) Advertise(lifetime time.Duration) {
	b.t.Helper()
	b.note("advertise a route for %s", lifetime)
	err := netns.Do(netns.Of(b.wire.holder.Process.Pid), func() error { return advertise(lifetime) })
	if err != nil {
		b.t.Fatalf("sending a router advertisement: %v", err)
	}
}

// advertise sends the message of RFC 4861, section 4.2, in the router's namespace.
func advertise(lifetime time.Duration) error {
	bridge, err := net.InterfaceByName("bridge0")
	if err != nil {
		return err
	}
	onLink := func(ip string) unix.Sockaddr {
		return &unix.SockaddrInet6{Addr: [16]byte(net.ParseIP(ip)), ZoneId: uint32(bridge.Index)}
	}
	fd, err := unix.Socket(unix.AF_INET6, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.IPPROTO_ICMPV6)
	if err != nil {
		return os.NewSyscallError("socket", err)
	}
	defer unix.Close(fd)
	if err := unix.SetsockoptInt(fd, unix.IPPROTO_IPV6, unix.IPV6_MULTICAST_HOPS, 255); err != nil {
		return os.NewSyscallError("setsockopt", err)
	}
	if err := unix.Bind(fd, onLink(routerLinkLocal)); err != nil {
		return os.NewSyscallError("bind", err)
	}
	const routerAdvertisement = 134
	message := [16]byte{routerAdvertisement}
	binary.BigEndian.PutUint16(message[6:], uint16(lifetime.Seconds()))
	return os.NewSyscallError("sendto", unix.Sendto(fd, message[:], 0, onLink("ff02::1")))
}

const networkd = "/lib/systemd/systemd-networkd"

// runNetworkd runs in a mount namespace of its own. $0 is the folder that stands for /run, and $1
// is the host's address. If /sys is read-only, systemd-networkd does not wait for udev.
const runNetworkd = `mkdir -p "$0/systemd/network"; mount -n --bind "$0" /run; mount -n -t sysfs -o ro sysfs /sys
printf '[Match]\nName=eth0\n[Address]\nAddress=%s/64\nDuplicateAddressDetection=none\n' "$1" >/run/systemd/network/00-bed.network
exec ` + networkd

// StartNetworkd lets systemd-networkd manage the link of a host WithOnlyIPv6, until stop is called.
// It then reads the router's advertisements in place of the kernel.
func (h *Host) StartNetworkd() (stop func()) {
	t := h.b.t
	t.Helper()
	testcluster.Need(t, networkd)
	run := filepath.Join(h.dir, "networkd")
	links := filepath.Join(run, "systemd/netif/links")
	if err := os.RemoveAll(links); err != nil {
		t.Fatal(err)
	}
	var p program
	argv := []string{"unshare", "--mount", "sh", "-ec", runNetworkd, run, h.IP6}
	log := filepath.Join(h.dir, "networkd.log")
	if err := p.start(h, "systemd-networkd", Program{Path: "/usr/bin/unshare", Argv: argv, Log: log}); err != nil {
		t.Fatal(err)
	}
	testcluster.Await(t, time.Minute, func() error {
		states, _ := filepath.Glob(filepath.Join(links, "*"))
		for _, path := range states {
			if state, _ := os.ReadFile(path); strings.Contains(string(state), "ADMIN_STATE=configur") {
				return nil
			}
		}
		said, _ := os.ReadFile(log)
		return fmt.Errorf("systemd-networkd does not manage the link of %s:\n%s", h.Name, said)
	})
	return func() { p.end(h, "systemd-networkd", syscall.SIGTERM) }
}
