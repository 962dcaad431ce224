// Package wire gives tests hosts that are network namespaces on one wire, and runs the tests
// themselves in namespaces of their own: nothing of this machine's network changes, and no process
// is left, however a test ends.
package wire

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"syscall"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"warden/internal/netns"
	"warden/internal/thread"
	"warden/test/testcluster"
)

// inside is the name under which the tests run in their namespaces.
const inside = "warden-wire-tests"

// Enter belongs first in TestMain. It returns in the process that is to run the tests, which is in
// namespaces of its own; without root there are none, and the tests skip themselves. verbs are the
// main functions of processes that the tests start from their own binary.
func Enter(verbs ...func(args []string) (handled bool)) {
	for _, f := range verbs {
		if f(os.Args) {
			os.Exit(0)
		}
	}
	if os.Args[0] == inside {
		if err := ownProc(); err != nil {
			fail(err)
		}
		return
	}
	if os.Geteuid() != 0 {
		return
	}
	cmd := exec.Command("/proc/self/exe", os.Args[1:]...)
	cmd.Args[0] = inside
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWNET | unix.CLONE_NEWPID | unix.CLONE_NEWNS, Pdeathsig: unix.SIGKILL}
	runtime.LockOSThread() // whose end would be taken for that of the process
	err := cmd.Run()
	if e, ok := errors.AsType[*exec.ExitError](err); ok {
		os.Exit(max(e.ExitCode(), 1))
	}
	if err != nil {
		fail(err)
	}
	os.Exit(0)
}

func fail(err error) {
	fmt.Fprintln(os.Stderr, err)
	os.Exit(1)
}

// ownProc mounts the /proc of the tests' own processes.
func ownProc() error {
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return fmt.Errorf("making mounts private: %w", err)
	}
	if err := unix.Mount("proc", "/proc", "proc", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, ""); err != nil {
		return fmt.Errorf("mounting /proc: %w", err)
	}
	return nil
}

// NeedRoot skips a test that needs namespaces.
func NeedRoot(t testing.TB) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("needs root, for network namespaces")
	}
}

// Space makes a network namespace that ends with the test, and returns a path that opens it.
func Space(t testing.TB) string {
	t.Helper()
	NeedRoot(t)
	var f *os.File
	if err := thread.Run(func() (err error) {
		if err = unix.Unshare(unix.CLONE_NEWNET); err == nil {
			f, err = os.Open("/proc/thread-self/ns/net")
		}
		return err
	}); err != nil {
		t.Fatalf("making a network namespace: %v", err)
	}
	t.Cleanup(func() { f.Close() })
	return fmt.Sprint("/proc/self/fd/", f.Fd())
}

// Host is one host on the wire. Its device is eth0.
type Host struct {
	Number int
	Netns  string // a path that opens its network namespace
	wire   string // the same for the bridge
}

// IP returns the host's address.
func (h Host) IP() string { return fmt.Sprint("10.99.0.", h.Number) }

// IPv6 returns the host's other address.
func (h Host) IPv6() string { return fmt.Sprint("fd00:99::", h.Number) }

// Do calls f in the host's network.
func (h Host) Do(t testing.TB, f func() error) {
	t.Helper()
	if err := netns.Do(h.Netns, f); err != nil {
		t.Fatalf("host %d: %v", h.Number, err)
	}
}

// Hosts returns hosts with the numbers 1 to count.
func Hosts(t testing.TB, count int) (hosts []Host) {
	t.Helper()
	wire := Host{Netns: Space(t)}
	wire.Do(t, func() error {
		a := netlink.NewLinkAttrs()
		a.Name = "wire"
		return errors.Join(netlink.LinkAdd(&netlink.Bridge{LinkAttrs: a}), setUp("wire"))
	})
	for i := 1; i <= count; i++ {
		h := Host{i, Space(t), wire.Netns}
		ns, err := os.Open(h.Netns)
		if err != nil {
			t.Fatal(err)
		}
		wire.Do(t, func() error {
			bridge, err := netlink.LinkByName("wire")
			if err != nil {
				return err
			}
			v := netlink.NewVeth(netlink.NewLinkAttrs())
			v.Name, v.PeerName, v.PeerNamespace, v.MasterIndex = fmt.Sprint("port", i), "eth0", netlink.NsFd(ns.Fd()), bridge.Attrs().Index
			return errors.Join(netlink.LinkAdd(v), netlink.LinkSetUp(v))
		})
		ns.Close()
		h.Do(t, func() error {
			// else the address is tried for a second
			_ = os.WriteFile("/proc/sys/net/ipv6/conf/eth0/accept_dad", []byte("0"), 0)
			// The kernel gives a client a random port from this range. The default range includes
			// 51820 and 51821, which the tunnels need.
			if err := os.WriteFile("/proc/sys/net/ipv4/ip_local_port_range", []byte("32768 49999"), 0); err != nil {
				return err
			}
			return errors.Join(setUp("lo"), Address("eth0", h.IP()+"/24"), Address("eth0", h.IPv6()+"/64"))
		})
		hosts = append(hosts, h)
	}
	return hosts
}

// SetMTU sets the MTU of the host's device, and that of its port on the wire. The port drops larger
// packets silently.
func (h Host) SetMTU(t testing.TB, device, port int) {
	t.Helper()
	set := func(name string, mtu int) error {
		link, err := netlink.LinkByName(name)
		if err != nil {
			return err
		}
		// A veth would pass a batch of segments whatever their size.
		return errors.Join(netlink.LinkSetMTU(link, mtu), netlink.LinkSetGSOMaxSegs(link, 1))
	}
	Host{Netns: h.wire}.Do(t, func() error {
		// With the module br_netfilter, the bridge would fragment the packets.
		_ = os.WriteFile("/proc/sys/net/bridge/bridge-nf-call-iptables", []byte("0"), 0)
		return set(fmt.Sprint("port", h.Number), port)
	})
	h.Do(t, func() error { return set("eth0", device) })
}

func setUp(name string) error {
	link, err := netlink.LinkByName(name)
	if err != nil {
		return err
	}
	return netlink.LinkSetUp(link)
}

// Address gives a device of the thread's network an address, and takes it up.
func Address(name, prefix string) error {
	link, err := netlink.LinkByName(name)
	if err != nil {
		return err
	}
	a, err := netlink.ParseAddr(prefix)
	if err != nil {
		return err
	}
	return errors.Join(netlink.AddrReplace(link, a), netlink.LinkSetUp(link))
}

// AddIPv6 gives a device of the thread's network an IPv6 address, without duplicate address
// detection. It waits for the address's local route, which the kernel adds in the background.
func AddIPv6(link netlink.Link, a *netlink.Addr) error {
	a.Flags |= unix.IFA_F_NODAD
	if err := netlink.AddrAdd(link, a); err != nil {
		return err
	}
	local := &netlink.Route{Table: unix.RT_TABLE_LOCAL, Dst: netlink.NewIPNet(a.IP)}
	return testcluster.Poll(2*time.Minute, time.Millisecond, func() error {
		found, err := netlink.RouteListFiltered(netlink.FAMILY_V6, local, netlink.RT_FILTER_TABLE|netlink.RT_FILTER_DST)
		if len(found) > 0 {
			return nil
		}
		return errors.Join(fmt.Errorf("%s has no local route", a.IP), err)
	})
}
