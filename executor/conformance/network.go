package conformance

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"warden"
	"warden/executor"
	"warden/taskspec"
)

// These are the addresses of the veth pair that connects a task to its Neighbour.
const (
	NeighbourAddress = "10.231.0.1"
	taskAddress      = "10.231.0.2"
)

// Neighbour is a network namespace that belongs to a test and can be connected to one task.
type Neighbour struct {
	ns     netns.NsHandle
	net    *netlink.Handle
	listen net.Listener // listens on port 7 and sends each caller the caller's address
}

// NewNeighbour returns a Neighbour that lives until the test ends. A connected task can dial port 7
// of NeighbourAddress, and receives its own address in reply.
func NewNeighbour(t *testing.T) *Neighbour {
	t.Helper()
	n := &Neighbour{}
	runtime.LockOSThread()
	home, err := netns.Get()
	if err == nil {
		if n.ns, err = netns.New(); err == nil {
			n.listen, err = (&net.ListenConfig{}).Listen(t.Context(), "tcp4", ":7")
			if back := netns.Set(home); back != nil {
				// the thread stays locked, so it exits with the test
				t.Fatalf("leaving a network namespace: %v", back)
			}
		}
		home.Close()
	}
	runtime.UnlockOSThread()
	must(t, err)
	go func() { // ends when the listener is closed
		for {
			c, err := n.listen.Accept()
			if err != nil {
				return
			}
			host, _, _ := net.SplitHostPort(c.RemoteAddr().String())
			fmt.Fprintf(c, "you are %s\n", host)
			c.Close()
		}
	}()
	if n.net, err = netlink.NewHandleAt(n.ns, unix.NETLINK_ROUTE); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		n.listen.Close()
		n.net.Close()
		n.ns.Close()
	})
	return n
}

// Connect links a task's network namespace to the Neighbour with a veth pair. It is meant for
// executor.Spec.Connect.
func (n *Neighbour) Connect(_ context.Context, path string) error {
	ns, err := netns.GetFromPath(path)
	if err != nil {
		return err
	}
	defer ns.Close()
	task, err := netlink.NewHandleAt(ns, unix.NETLINK_ROUTE)
	if err != nil {
		return err
	}
	defer task.Close()
	links, err := task.LinkList()
	if err != nil || len(links) != 1 || links[0].Attrs().Name != "lo" {
		return fmt.Errorf("a new network namespace has %d devices, %w", len(links), err)
	}
	attrs := netlink.NewLinkAttrs()
	attrs.Name = "task"
	if err := n.net.LinkAdd(&netlink.Veth{LinkAttrs: attrs, PeerName: "eth0", PeerNamespace: netlink.NsFd(ns)}); err != nil {
		return err
	}
	return errors.Join(plug(n.net, "task", NeighbourAddress), plug(task, "eth0", taskAddress))
}

// plug gives a device its address and brings it up.
func plug(h *netlink.Handle, name, address string) error {
	link, err := h.LinkByName(name)
	if err != nil {
		return err
	}
	addr, err := netlink.ParseAddr(address + "/24")
	if err != nil {
		return err
	}
	return errors.Join(h.AddrAdd(link, addr), h.LinkSetUp(link))
}

// netScript prints the properties of a task's network. It also tries to connect to the abstract
// socket that $ABSTRACT names.
const netScript = `use strict; use Socket; $| = 1;
	sub tcp { socket(my $s, PF_INET, SOCK_STREAM, 0) or die; $s }
	my $s = tcp(); my $peer = tcp();
	print connect($peer, pack_sockaddr_in(7, inet_aton("` + NeighbourAddress + `"))) ? <$peer> : "no neighbour\n" if $ENV{NEIGHBOUR};
	print "devices", (map { /^\s*(\w+):/ ? " $1" : "" } do { open(my $f, "<", "/proc/net/dev"); <$f> }), "\n";
	print "port 80 ", (bind($s, pack_sockaddr_in(80, INADDR_LOOPBACK)) && listen($s, 1) ? "bound" : $!), "\n";
	print "loopback ", (connect(tcp(), pack_sockaddr_in(80, INADDR_LOOPBACK)) ? "works" : $!), "\n";
	print "ping ", (socket(my $p, PF_INET, SOCK_DGRAM, 1) ? "allowed" : $!), "\n";
	print "down ", (ioctl($s, 0x8914, my $r = pack("a16sx22", "lo", 0)) ? "done" : "refused"), "\n"; # SIOCSIFFLAGS
	socket(my $u, PF_UNIX, SOCK_STREAM, 0);
	print "abstract ", (connect($u, pack("Sa*", AF_UNIX, "\0$ENV{ABSTRACT}")) ? "reached" : "hidden"), "\n";
	print "sys ", join(" ", map { s{.*/}{}r } glob("/sys/class/net/*")), "\n";
	print "names ", join("|", map { s/\n//r } grep { !/^(#|$)/ } do { open(my $f, "<", "/etc/resolv.conf"); <$f> }), "\n";
	print "resolv.conf ", (open(my $w, ">>", "/etc/resolv.conf") ? "writable" : "read-only"), "\n";
`

// netTask starts a task that runs netScript and then sleeps. It returns the task and the printed
// properties.
func (s suite) netTask(t *testing.T, network string, connect func(context.Context, string) error) (executor.Task, map[string]string) {
	t.Helper()
	// The name avoids "warden", because test/adversary would take the socket for one of the
	// product's.
	name := "conformance-" + warden.NewID()
	l, err := (&net.ListenConfig{}).Listen(t.Context(), "unix", "@"+name)
	must(t, err)
	t.Cleanup(func() { l.Close() })
	spec := s.spec("")
	spec.Command = []string{"/usr/bin/perl", "-e", netScript + `print "end\n"; sleep 600`}
	spec.Env = []string{"ABSTRACT=" + name}
	if connect != nil {
		spec.Env = append(spec.Env, "NEIGHBOUR=1")
	}
	spec.Network, spec.Connect = network, connect
	task, line := s.startFollowed(t, spec)
	said := map[string]string{}
	for l := line(); l != "end"; l = line() {
		if l == "" {
			t.Fatalf("network %q: the task ended: %v", network, said)
		}
		i := strings.LastIndex(l, " ")
		for _, key := range []string{"devices", "sys", "names"} {
			if strings.HasPrefix(l, key+" ") || l == key {
				i = len(key)
			}
		}
		said[l[:i]] = strings.TrimSpace(l[i:])
	}
	return task, said
}

// sameNetns reports whether two paths refer to the same network namespace.
func sameNetns(t *testing.T, a, b string) bool {
	t.Helper()
	one, err := os.Stat(a)
	other, otherErr := os.Stat(b)
	must(t, errors.Join(err, otherErr))
	return os.SameFile(one, other)
}

// ourNetns is the host's network namespace. /proc/self would show the namespace of the main thread,
// which a parallel test may have moved to its Neighbour.
const ourNetns = "/proc/thread-self/ns/net"

// testNetworkHost checks that a task with NetworkHost shares the host's network. A task that names
// no network shares it too, unless Host.OwnNetns or Host.Bridgeless is set.
func testNetworkHost(t *testing.T, s suite) {
	for _, network := range []string{taskspec.NetworkHost, ""} {
		if network == "" && s.Bridgeless {
			spec := s.spec("exit 0")
			spec.Network = ""
			s.refuses(t, "no network", spec, warden.CodeInvalid)
			continue
		}
		task, said := s.netTask(t, network, nil)
		want := "reached"
		if network == "" && s.OwnNetns {
			want = "hidden"
		}
		if said["abstract"] != want {
			t.Errorf("network %q: abstract sockets of the host are %s, want %s", network, said["abstract"], want)
		}
		if got := task.Netns(); (got == "") != (want == "reached") || got != "" && sameNetns(t, got, ourNetns) {
			t.Errorf("network %q: Netns() = %q", network, got)
		}
	}
}

// testNetworkNone checks that a task with NetworkNone has only a loopback device.
func testNetworkNone(t *testing.T, s suite) {
	task, said := s.netTask(t, taskspec.NetworkNone, nil)
	for key, want := range map[string]string{"devices": "lo", "port 80": "bound", "loopback": "works", "ping": "allowed", "down": "refused", "abstract": "hidden"} {
		if said[key] != want {
			t.Errorf("%s: %q, want %q", key, said[key], want)
		}
	}
	if path := task.Netns(); path == "" || sameNetns(t, path, ourNetns) {
		t.Errorf("Netns() = %q", path)
	}
}

// ResolvConf returns the lines that /etc/resolv.conf has on this machine in a task with NetworkOwn.
func ResolvConf() []string {
	lines := []string{"nameserver " + executor.Nameserver}
	if domains := executor.NodeSearchDomains(); len(domains) > 0 {
		lines = append(lines, "search "+strings.Join(domains, " "))
	}
	return append(lines, "options ndots:0")
}

// testNetworkOwn checks that a task with NetworkOwn is connected before its first instruction,
// cannot change its network, and keeps the network when the daemon dies.
func testNetworkOwn(t *testing.T, s suite) {
	n := NewNeighbour(t)
	task, said := s.netTask(t, taskspec.NetworkOwn, n.Connect)
	for key, want := range map[string]string{
		"you are": taskAddress, "devices": "eth0 lo", "port 80": "bound", "loopback": "works", "ping": "allowed", "down": "refused", "abstract": "hidden",
		"names": strings.Join(ResolvConf(), "|"), "resolv.conf": "read-only",
	} {
		got := strings.Fields(said[key])
		if key == "devices" {
			slices.Sort(got)
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s: %q, want %q", key, said[key], want)
		}
	}
	for device := range strings.FieldsSeq(said["sys"]) {
		if device != "lo" && device != "eth0" {
			t.Errorf("/sys shows device %s of the host", device)
		}
	}
	path := task.Netns()
	if path == "" || sameNetns(t, path, ourNetns) {
		t.Fatalf("Netns() = %q", path)
	}
	ns, err := netns.GetFromPath(path)
	must(t, err)
	defer ns.Close()
	adopted := s.adoptOnly(t)
	if again, err := netns.GetFromPath(adopted.Netns()); err != nil || !again.Equal(ns) {
		t.Errorf("Netns() of an adopted task = %q, %v", adopted.Netns(), err)
	} else {
		again.Close()
	}
	must(t, adopted.Stop(t.Context(), 0))
	wait(t, task)
	for _, ended := range []executor.Task{task, adopted} {
		if got := ended.Netns(); got != "" {
			t.Errorf("Netns() of an ended task = %q", got)
		}
	}
}

// testNetworkFails checks that Start returns an error that occurs while it connects a task, and
// leaves nothing behind.
func testNetworkFails(t *testing.T, s suite) {
	failed := warden.Errorf(warden.CodeConflict, "connecting", "the address is taken")
	cancelled, cancel := context.WithCancel(t.Context())
	for name, c := range map[string]struct {
		ctx     context.Context
		network string
		connect func(context.Context, string) error
		command string
		want    error
		code    warden.Code
	}{
		"an error":   {t.Context(), taskspec.NetworkOwn, func(context.Context, string) error { return failed }, "exit 0", failed, warden.CodeConflict},
		"cancelled":  {cancelled, taskspec.NetworkOwn, func(ctx context.Context, _ string) error { cancel(); <-ctx.Done(); return ctx.Err() }, "exit 0", context.Canceled, ""},
		"no program": {t.Context(), taskspec.NetworkOwn, NewNeighbour(t).Connect, "", nil, warden.CodeInvalid},
	} {
		spec := s.spec(c.command)
		if c.command == "" {
			spec.Command = []string{"warden-no-such-command"}
		}
		var path string
		spec.Network, spec.Connect = c.network, func(ctx context.Context, netns string) error {
			path = netns
			return c.connect(ctx, netns)
		}
		_, err := s.e.Start(c.ctx, spec)
		if err == nil || c.want != nil && !errors.Is(err, c.want) || c.code != "" && warden.CodeOf(err) != c.code {
			t.Errorf("%s: Start() = %v", name, err)
		}
		s.leftNothing(t, name+": Start()", spec.TaskID)
		if _, err := os.Stat(path); path == "" || !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ESRCH) {
			t.Errorf("%s: the namespace at %q outlives the start: %v", name, path, err)
		}
	}
	for _, network := range []string{"", taskspec.NetworkHost, taskspec.NetworkNone} {
		if network == "" && s.Bridgeless {
			continue
		}
		spec := s.spec("exit 0")
		spec.Network, spec.Connect = network, func(context.Context, string) error { return failed }
		if exit := wait(t, s.start(t, spec)); exit.Code != 0 {
			t.Errorf("network %q: ended with %+v", network, exit)
		}
	}
}
