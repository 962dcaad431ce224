package ready

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"runtime"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"warden/api"
	"warden/internal/netns"
	"warden/test/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

// newNamespace makes a network namespace whose loopback device has the address of a task, and
// returns its path.
func newNamespace(t *testing.T) string {
	t.Helper()
	if os.Getuid() != 0 {
		t.Skip("only root makes network namespaces")
	}
	var file *os.File
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked, so the thread exits with the goroutine
		err := unix.Unshare(unix.CLONE_NEWNET)
		if err == nil {
			file, err = os.Open("/proc/thread-self/ns/net")
		}
		done <- err
	}()
	if err := <-done; err != nil {
		t.Fatalf("making a network namespace: %v", err)
	}
	t.Cleanup(func() { file.Close() })
	path := "/proc/self/fd/" + strconv.Itoa(int(file.Fd()))
	if err := netns.Do(path, func() error {
		fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM, 0)
		if err != nil {
			return err
		}
		defer unix.Close(fd)
		lo, _ := unix.NewIfreq("lo")
		if err := lo.SetInet4Addr(net.IPv4(10, 192, 0, 2).To4()); err != nil {
			return err
		}
		if err := unix.IoctlIfreq(fd, unix.SIOCSIFADDR, lo); err != nil {
			return err
		}
		lo.SetUint16(unix.IFF_UP)
		return unix.IoctlIfreq(fd, unix.SIOCSIFFLAGS, lo)
	}); err != nil {
		t.Fatal(err)
	}
	return path
}

// open opens a listener in the namespace and returns a function that closes it.
func open(t *testing.T, path, network, address string) (closeIt func()) {
	t.Helper()
	var c interface{ Close() error }
	if err := netns.Do(path, func() (err error) {
		if network[:3] == "udp" {
			c, err = net.ListenPacket(network, address)
		} else {
			c, err = net.Listen(network, address)
		}
		return err
	}); err != nil {
		t.Fatal(err)
	}
	closeIt = sync.OnceFunc(func() { c.Close() })
	t.Cleanup(closeIt)
	return closeIt
}

// TestTables checks which kinds of listeners the methods listens and any detect, for TCP and UDP.
func TestTables(t *testing.T) {
	path := newNamespace(t)
	tables, err := openTables(path)
	if err != nil {
		t.Fatal(err)
	}
	defer tables.close()
	if !tables.readable {
		t.Skip("this kernel has no sock_diag for TCP and UDP")
	}
	if tables.any() {
		t.Error("an empty namespace has a listener")
	}
	to := netip.MustParseAddrPort("10.192.0.2:80")
	for _, c := range []struct {
		network, address string
		tcp, udp, any    bool
	}{
		{"tcp4", "0.0.0.0:80", true, false, true},
		{"tcp", ":80", true, false, true},
		{"tcp6", "[::]:80", false, false, true}, // IPv6 only
		{"tcp4", "10.192.0.2:80", true, false, true},
		{"tcp4", "127.0.0.1:80", false, false, false},
		{"tcp6", "[::1]:80", false, false, false},
		{"tcp4", "0.0.0.0:81", false, false, true},
		{"udp4", "0.0.0.0:80", false, true, true},
		{"udp", ":80", false, true, true},
		{"udp4", "10.192.0.2:80", false, true, true},
		{"udp4", "127.0.0.1:80", false, false, false},
		{"udp4", "0.0.0.0:0", false, false, false}, // an ephemeral port, as a client has
	} {
		shut := open(t, path, c.network, c.address)
		if got := tables.listens(api.Protocol_PROTOCOL_TCP, to); got != c.tcp {
			t.Errorf("%s %s: TCP port 80 open = %v, want %v", c.network, c.address, got, c.tcp)
		}
		if got := tables.listens(api.Protocol_PROTOCOL_UDP, to); got != c.udp {
			t.Errorf("%s %s: UDP port 80 open = %v, want %v", c.network, c.address, got, c.udp)
		}
		if got := tables.any(); got != c.any {
			t.Errorf("%s %s: any port open = %v, want %v", c.network, c.address, got, c.any)
		}
		shut()
	}
	if err := tables.list(unix.AF_INET, 200, 0, func(socket) bool { return true }); err == nil {
		t.Error("a protocol that the kernel does not know has a table")
	}
}

// TestWatch checks that a task is reported once, when the last of its ports is open.
func TestWatch(t *testing.T) {
	path := newNamespace(t)
	reports := make(chan string, 10)
	w := New(func(r *api.TaskReady) { reports <- r.GetTaskId() })
	defer w.Close()
	ports := []*api.PortConfig{
		{Protocol: api.Protocol_PROTOCOL_TCP, Target: 80}, {Protocol: api.Protocol_PROTOCOL_UDP, Target: 53}, {Protocol: api.Protocol_PROTOCOL_TCP, Target: 443},
	}
	task := &api.Task{Id: "web", Address: "10.192.0.2"}
	// An older task listens on all three ports, so new tasks must wait for all three.
	w.Know("older", &api.TaskEndpoint{Ready: true})
	if err := w.Watch(task, ports, path); err != nil {
		t.Fatal(err)
	}
	open(t, path, "tcp", ":80")
	open(t, path, "udp", ":53")
	select {
	case <-reports:
		t.Fatal("ready with two of three ports")
	case <-time.After(300 * time.Millisecond):
	}
	// Stop publishing the third port.
	if err := w.Watch(task, ports[:2], path); err != nil {
		t.Fatal(err)
	}
	if got := <-reports; got != "web" {
		t.Errorf("reported %q", got)
	}
	if err := w.Watch(&api.Task{Id: "web again", Address: "10.192.0.2"}, ports[:2], path); err != nil {
		t.Fatal(err)
	}
	if len(reports) != 1 || <-reports != "web again" {
		t.Error("a task that is ready already is not reported by the time that Watch returns")
	}
	silent := &api.Task{Id: "silent", Address: "10.192.0.2"}
	if err := w.Watch(silent, ports, path); err != nil {
		t.Fatal(err)
	}
	w.Stop("silent")
	if len(reports) > 0 {
		t.Errorf("reported %q after Stop", <-reports)
	}
}

// TestSilent checks that a task becomes ready after 5 s if the kernel has no socket tables. The
// same timeout applies to a task that has no published ports and never listens.
func TestSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ready := false
		w := New(func(r *api.TaskReady) { ready = r.GetReady() })
		began := time.Now()
		if w.wait(t.Context(), &watched{goal: goal{ports: []*api.PortConfig{{Target: 80}}}}, newProgress("", false)); !ready {
			t.Fatal("not ready")
		}
		if d := time.Since(began); d < silentMax || d > silentMax+time.Second {
			t.Errorf("ready after %v", d)
		}
	})
}

// TestQuiet checks that Quiet returns only after connections have stopped arriving and all have
// been accepted.
func TestQuiet(t *testing.T) {
	path := newNamespace(t)
	var l net.Listener
	connect := func() {
		if err := netns.Do(path, func() error {
			c, err := net.Dial("tcp", "10.192.0.2:80")
			if err == nil {
				err = c.Close()
			}
			return err
		}); err != nil {
			t.Fatal(err)
		}
	}
	if err := netns.Do(path, func() (err error) { l, err = net.Listen("tcp", ":80"); return err }); err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	begin := func() <-chan error {
		done := make(chan error, 1)
		go func() { done <- Quiet(t.Context(), path) }() // ends with the test
		return done
	}
	last := time.Now()
	done := begin()
	// A busy machine can leave quietTime between two connections. Quiet is then right to return, so
	// arrive hands the remaining connections to a new call of Quiet.
	arrive := func() {
		now := time.Now()
		connect()
		if time.Since(last) >= quietTime {
			done = begin()
		}
		last = now
	}
	take := func() {
		c, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		c.Close()
	}
	for range 8 { // longer than quietTime
		arrive()
		take()
		<-time.After(quietTime / 5)
	}
	arrive()
	if len(done) > 0 {
		t.Fatalf("Quiet = %v while connections came", <-done)
	}
	select {
	case err := <-done:
		t.Fatalf("Quiet = %v while a connection waited", err)
	case <-time.After(2 * quietTime):
	}
	take()
	if err := <-done; err != nil {
		t.Errorf("Quiet = %v", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := Quiet(ctx, path); !errors.Is(err, context.Canceled) {
		t.Errorf("Quiet(a context that has ended) = %v", err)
	}
}

// TestQuietWaitsForHandshakes checks that Quiet waits for a handshake whose final ACK was lost. The
// client already considers itself connected, and would wait forever for an answer if the task
// ended.
func TestQuietWaitsForHandshakes(t *testing.T) {
	path := newNamespace(t)
	if tables, err := openTables(path); err != nil || !tables.readable {
		t.Skip("this kernel has no sock_diag for TCP and UDP")
	} else {
		tables.close()
	}
	var l net.Listener
	var c net.Conn
	if err := netns.Do(path, func() (err error) {
		// With TCP_DEFER_ACCEPT, the kernel acts as if the final ACK was lost until the client
		// sends data.
		config := net.ListenConfig{Control: func(_, _ string, raw syscall.RawConn) (err error) {
			return errors.Join(raw.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_DEFER_ACCEPT, 10) }), err)
		}}
		if l, err = config.Listen(t.Context(), "tcp4", ":80"); err == nil {
			c, err = net.Dial("tcp4", "10.192.0.2:80")
		}
		return err
	}); err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	defer c.Close()
	done := make(chan error, 1)
	go func() { done <- Quiet(t.Context(), path) }() // ends with the test
	select {
	case err := <-done:
		t.Fatalf("Quiet = %v while a caller takes itself for connected", err)
	case <-time.After(3 * quietTime):
	}
	if _, err := c.Write([]byte("?")); err != nil {
		t.Fatal(err)
	}
	taken, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	taken.Close()
	if err := <-done; err != nil {
		t.Errorf("Quiet = %v", err)
	}
}

// TestSilentPorts checks that a task that listens on one of its ports becomes ready, and that its
// other ports are reported as silent. A ready task stays ready when its service publishes another
// port.
func TestSilentPorts(t *testing.T) {
	path := newNamespace(t)
	reports := make(chan string, 10)
	w := New(func(r *api.TaskReady) {
		text := fmt.Sprint(r.GetReady())
		for _, p := range r.GetSilent() {
			text += " " + p.Text()
		}
		reports <- text
	})
	defer w.Close()
	want := func(want string) {
		t.Helper()
		select {
		case got := <-reports:
			if got != want {
				t.Fatalf("reported %q, want %q", got, want)
			}
		case <-time.After(30 * time.Second):
			t.Fatalf("nothing was reported, want %q", want)
		}
	}
	http, https, dns := &api.PortConfig{Protocol: api.Protocol_PROTOCOL_TCP, Target: 80}, &api.PortConfig{Protocol: api.Protocol_PROTOCOL_TCP, Target: 443}, &api.PortConfig{Protocol: api.Protocol_PROTOCOL_UDP, Target: 53}
	task := &api.Task{Id: "web", Address: "10.192.0.2"}
	watch := func(ports ...*api.PortConfig) {
		t.Helper()
		if err := w.Watch(task, ports, path); err != nil {
			t.Fatal(err)
		}
	}
	open(t, path, "tcp", ":80")
	open(t, path, "tcp", "127.0.0.1:443")
	watch(http, https)
	want("true 443/tcp")
	watch(http)
	want("true")
	watch(http, dns)
	want("true 53/udp")
	open(t, path, "udp", ":53")
	want("true")
	// After a restart of the network process, the task's status already says that it is ready.
	task = &api.Task{Id: "known", Address: task.Address, Status: &api.TaskStatus{Ready: true}}
	watch(http, https)
	want("true 443/tcp")
	task = &api.Task{Id: "web", Address: task.Address}
	watch(http, dns)
	if len(reports) > 0 {
		t.Errorf("reported %q though nothing changed", <-reports)
	}
}
