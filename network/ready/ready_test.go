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

// newNamespace makes a network namespace whose loopback device has the address of a task, and returns its path.
func newNamespace(t *testing.T) string {
	t.Helper()
	if os.Getuid() != 0 {
		t.Skip("only root makes network namespaces")
	}
	var file *os.File
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked: the thread ends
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

// TestTables: what the kernel says about a listener, and about its port for TCP and UDP.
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
		{"udp4", "0.0.0.0:0", false, false, false}, // as who only asks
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

// TestWatch: a task is reported once, when the last of its ports is open.
func TestWatch(t *testing.T) {
	path := newNamespace(t)
	reports := make(chan string, 10)
	w := New(func(r *api.TaskReady) { reports <- r.GetTaskId() })
	defer w.Close()
	ports := []*api.PortConfig{
		{Protocol: api.Protocol_PROTOCOL_TCP, Target: 80}, {Protocol: api.Protocol_PROTOCOL_UDP, Target: 53}, {Protocol: api.Protocol_PROTOCOL_TCP, Target: 443},
	}
	task := &api.Task{Id: "web", Address: "10.192.0.2"}
	w.Know("older", &api.TaskEndpoint{Ready: true}) // it listens on all three, so the others wait for all three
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
	if err := w.Watch(task, ports[:2], path); err != nil { // the third is published no longer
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

// TestSilent: a task without published ports that never listens, and any task on a kernel without tables, is ready after 5 s.
func TestSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ready := false
		w := New(func(r *api.TaskReady) { ready = r.GetReady() })
		began := time.Now()
		if w.wait(t.Context(), &watched{ports: []*api.PortConfig{{Target: 80}}}, newProgress("", false)); !ready {
			t.Fatal("not ready")
		}
		if d := time.Since(began); d < silentMax || d > silentMax+time.Second {
			t.Errorf("ready after %v", d)
		}
	})
}

// TestQuiet: a task is quiet some time after the last connection came, and was taken.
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
	done := make(chan error, 1)
	go func() { done <- Quiet(t.Context(), path) }() // ends with the test
	take := func() {
		c, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		c.Close()
	}
	for range 8 { // longer than quietTime
		connect()
		take()
		select {
		case err := <-done:
			t.Fatalf("Quiet = %v while connections came", err)
		case <-time.After(quietTime / 5):
		}
	}
	connect()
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

// TestQuietWaitsForHandshakes: a caller whose last packet of the handshake was lost takes itself for connected. If the task ended, the caller would wait for
// an answer that never comes.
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
		config := net.ListenConfig{Control: func(_, _ string, raw syscall.RawConn) (err error) { // until the caller speaks, the kernel acts as if that packet was lost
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

// TestSilentPorts: a task that listens on one of its ports is ready, and is reported with the other
// ports. A task that was ready stays so when its service publishes another port.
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
	task = &api.Task{Id: "known", Address: task.Address, Status: &api.TaskStatus{Ready: true}} // as after a restart
	watch(http, https)
	want("true 443/tcp")
	task = &api.Task{Id: "web", Address: task.Address}
	watch(http, dns)
	if len(reports) > 0 {
		t.Errorf("reported %q though nothing changed", <-reports)
	}
}
