package plane

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
	"google.golang.org/grpc"

	"warden/api"
	"warden/network"
	"warden/network/tunnel"
	"warden/test/testcluster"
	"warden/test/wire"
)

// start returns a client and a function that stops it. All tests share one host, so the test's
// cleanup waits until the process has released the host's network.
func start(t *testing.T, dir, version string) (*Client, context.CancelFunc) {
	t.Helper()
	wire.NeedRoot(t)
	ctx, end := context.WithCancel(t.Context())
	c, err := Start(ctx, Config{StateDir: dir, Version: version, Logger: slog.New(slog.NewTextHandler(t.Output(), nil))})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		testcluster.Until(t, "the process ends with its daemon", func() bool { return pid(dir) == 0 && !hasLock(t) })
	})
	return c, end
}

// pid returns the PID of the network process for a state directory, or 0 if there is none.
func pid(dir string) int {
	all, _ := filepath.Glob("/proc/[0-9]*/cwd")
	for _, link := range all {
		if at, _ := os.Readlink(link); at == filepath.Join(dir, "network") {
			n, _ := strconv.Atoi(strings.Split(link, "/")[2])
			return n
		}
	}
	return 0
}

// manager is a fake of a manager's stream. It sends sets and receives acknowledgements through
// channels.
type manager struct {
	grpc.ServerStream
	ctx  context.Context
	sets chan *api.NetworkSet
	acks chan *api.NetworkAck
}

func (m *manager) Context() context.Context { return m.ctx }
func (m *manager) Recv() (*api.NetworkSet, error) {
	select {
	case set, ok := <-m.sets:
		if !ok {
			return nil, io.EOF
		}
		return set, nil
	case <-m.ctx.Done():
		return nil, m.ctx.Err()
	}
}

func (m *manager) Send(a *api.NetworkAck) error {
	select {
	case m.acks <- a:
		return nil
	case <-m.ctx.Done():
		return m.ctx.Err()
	}
}

func feed(t *testing.T, c *Client) (m *manager, ended <-chan error) {
	ctx, cancel := context.WithCancel(t.Context())
	m = &manager{ctx: ctx, sets: make(chan *api.NetworkSet), acks: make(chan *api.NetworkAck)}
	done := make(chan error, 1)
	go func() { // ends with the test
		done <- c.Feed(m)
		cancel()
	}()
	t.Cleanup(cancel)
	return m, done
}

func TestFeed(t *testing.T) {
	c, _ := start(t, t.TempDir(), "1")
	m, ended := feed(t, c)
	if a := <-m.acks; a.GetIndex() != 0 || len(a.GetHave()) != 0 {
		t.Errorf("the first acknowledgement of a new node = %v, want an empty one", a)
	}
	m.sets <- &api.NetworkSet{Index: 7, Scopes: []*api.NetworkScope{{Id: network.PeersScope("default"), Index: 5, Whole: true}}}
	if a := <-m.acks; a.GetIndex() != 7 {
		t.Errorf("acknowledged = %v, want index 7", a)
	}
	close(m.sets)
	if err := <-ended; err != nil {
		t.Errorf("Feed() = %v at the end of the stream, want nil", err)
	}
	again, _ := feed(t, c)
	if a := <-again.acks; a.GetHave()[network.PeersScope("default")] != 7 || len(a.GetSums()) != 1 {
		t.Errorf("after a reconnect the node has %v, want all up to index 7, with its checksum", a)
	}
}

// address holds the settings that a node needs before it can connect tasks.
var address = &api.NetworkSettings{Zone: "default", Number: 1, Address: "10.192.1.1", Blocks: []string{"10.192.1.0/26"}, Pools: []string{"10.192.0.0/12"}}

// TestAttachAwaitsTheState checks that Attach waits until the network state is as new as the task.
func TestAttachAwaitsTheState(t *testing.T) {
	c, _ := start(t, t.TempDir(), "1")
	m, _ := feed(t, c)
	<-m.acks
	attached := make(chan error, 1)
	ns := wire.Space(t)
	go func() { // ends when the state reaches index 9
		attached <- c.Attach(t.Context(), &api.Task{Id: "t1", Address: "10.192.1.2", Meta: &api.Meta{Index: 9}}, ns)
	}()
	m.sets <- &api.NetworkSet{Index: 8, Settings: address}
	<-m.acks
	select {
	case err := <-attached:
		t.Fatalf("Attach() = %v with the state of index 8, want it to wait for 9", err)
	default:
	}
	m.sets <- &api.NetworkSet{Index: 9}
	<-m.acks
	if err := <-attached; err != nil {
		t.Fatal(err)
	}
	if err := c.Remove(t.Context()); err != nil {
		t.Fatal(err)
	}
}

// TestLife checks that the process is restarted after a kill, outlives its daemon while it has a
// task, is replaced by another version, and exits when it is idle.
func TestLife(t *testing.T) {
	dir := t.TempDir()
	c, end := start(t, dir, "1")
	first := pid(dir)
	if first == 0 {
		t.Fatal("Start() has started no process")
	}
	seen := make(chan *api.PlaneStatus)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	go c.Watch(ctx, func(s *api.PlaneStatus) { // ends with ctx
		select {
		case seen <- s:
		case <-ctx.Done():
		}
	})
	well := func() bool { s := <-seen; return s.GetVersion() == "1" && s.GetReport().GetTrouble() == "" }
	testcluster.Until(t, "the process has the host's network", well)
	if err := unix.Kill(first, unix.SIGKILL); err != nil {
		t.Fatal(err)
	}
	testcluster.Until(t, "another process has it", well)
	second := pid(dir)
	if second == first || second == 0 {
		t.Fatalf("process %d serves after %d was killed, want another", second, first)
	}

	m, _ := feed(t, c)
	<-m.acks
	m.sets <- &api.NetworkSet{Index: 1, Settings: address}
	<-m.acks
	if err := c.Attach(t.Context(), &api.Task{Id: "t1", Address: "10.192.1.2"}, wire.Space(t)); err != nil {
		t.Fatal(err)
	}
	cancel()
	end()
	_, end = start(t, dir, "1")
	if got := pid(dir); got != second {
		t.Errorf("process %d serves the next daemon, want %d, which has a task", got, second)
	}
	end()
	c, _ = start(t, dir, "2")
	if s, err := c.remote.Hello(t.Context(), &api.PlaneHello{}); s.GetVersion() != "2" {
		t.Errorf("the process of version %q serves the daemon of version 2, %v", s.GetVersion(), err)
	}
	if err := c.Remove(t.Context()); err != nil {
		t.Fatal(err)
	}
	c, end = start(t, dir, "2")
	if err := c.Detach(t.Context(), "t1"); err != nil {
		t.Errorf("Detach(a task that is not attached) = %v, want nil", err)
	}
	end()
	testcluster.Until(t, "a process that keeps nothing ends with its daemon", func() bool { return pid(dir) == 0 })
}

// TestOnePlane checks that a second daemon cannot manage the same host's network.
func TestOnePlane(t *testing.T) {
	start(t, t.TempDir(), "1")
	c, _ := start(t, t.TempDir(), "1")
	ctx, cancel := context.WithCancel(t.Context())
	c.Watch(ctx, func(s *api.PlaneStatus) {
		if got := s.GetReport().GetTrouble(); !strings.Contains(got, "another Warden daemon") || len(s.GetReport().GetKeys()) > 0 {
			t.Errorf("second daemon's report = %v, want trouble and no key", s.GetReport())
		}
		cancel()
	})
	if err := c.Attach(t.Context(), &api.Task{Id: "t1"}, "/proc/self/ns/net"); err == nil {
		t.Error("Attach() by the second daemon = nil, want an error")
	}
}

// TestNameDecidesNothing checks that an ordinary user cannot block the network process. The user
// binds olderName while imitating a network process, and also tries to take the lock.
func TestNameDecidesNothing(t *testing.T) {
	wire.NeedRoot(t)
	for what, attr := range map[string]*syscall.SysProcAttr{
		"a user":                         {Credential: &syscall.Credential{Uid: 65534, Gid: 65534}},
		"a user with a namespace of own": {Cloneflags: unix.CLONE_NEWUSER, UidMappings: []syscall.SysProcIDMap{{HostID: 65534, Size: 1}}},
	} {
		t.Run(what, func(t *testing.T) {
			hold(t, "user", attr)
			c, _ := start(t, t.TempDir(), "1")
			if s, err := c.remote.Hello(t.Context(), &api.PlaneHello{}); err != nil || s.GetReport().GetTrouble() != "" || len(s.GetReport().GetKeys()) == 0 {
				t.Errorf("report = %v, %v; want a key and no trouble", s.GetReport(), err)
			}
		})
	}
}

// TestOlderProcess checks that the process of an older version, which holds only olderName, keeps
// the host's network until it exits.
func TestOlderProcess(t *testing.T) {
	wire.NeedRoot(t)
	older := hold(t, "older", nil)
	c, end := start(t, t.TempDir(), "1")
	defer end()
	trouble := func() string {
		s, err := c.remote.Hello(t.Context(), &api.PlaneHello{})
		if err != nil {
			t.Fatal(err)
		}
		return s.GetReport().GetTrouble()
	}
	if got := trouble(); !strings.Contains(got, "another Warden daemon") {
		t.Errorf("beside an older process: trouble = %q, want another Warden daemon", got)
	}
	older()
	testcluster.Until(t, "the network is free", func() bool { return trouble() == "" })
	testcluster.Until(t, "the process has the name, so that an older one would not manage the network too", hasName)
}

// hasName reports whether any process has bound olderName.
func hasName() bool {
	sockets, _ := os.ReadFile("/proc/thread-self/net/unix")
	return strings.Contains(string(sockets), " "+olderName+"\n")
}

// holdName makes the test binary imitate an older network process: it has the same command line and
// binds olderName. In the role "user", it also checks that taking the lock is denied.
func holdName(args []string) (handled bool) {
	if len(args) != 3 || args[1] != verb || args[2] != "older" && args[2] != "user" {
		return false
	}
	name, err := bind(olderName)
	defer runtime.KeepAlive(name) // otherwise the garbage collector may close the socket
	if err == nil && args[2] == "user" {
		if _, failed := tunnel.Lock(); !errors.Is(failed, os.ErrPermission) {
			err = fmt.Errorf("a user who takes the lock gets %v, want %v", failed, os.ErrPermission)
		}
	}
	fmt.Println(err)
	_, _ = io.Copy(io.Discard, os.Stdin)
	return true
}

// hold starts a process that binds olderName until the test ends or end is called.
func hold(t *testing.T, who string, attr *syscall.SysProcAttr) (end func()) {
	t.Helper()
	testcluster.Until(t, "no process has the name", func() bool { return !hasName() })
	cmd := &exec.Cmd{Path: "/proc/self/exe", Args: []string{"warden", verb, who}, SysProcAttr: attr}
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	end = sync.OnceFunc(func() { in.Close(); _ = cmd.Wait() })
	t.Cleanup(end)
	if line, _ := bufio.NewReader(out).ReadString('\n'); line != "<nil>\n" {
		t.Fatalf("taking the name: %s", line)
	}
	return end
}

// hasLock reports whether any process holds the lock on the host's network.
func hasLock(t *testing.T) bool {
	t.Helper()
	f, err := tunnel.Lock()
	if errors.Is(err, unix.EBUSY) {
		return true
	}
	if err != nil {
		t.Fatal(err)
	}
	f.Close()
	return false
}

func TestSocketIsRootsAlone(t *testing.T) {
	dir := t.TempDir()
	start(t, dir, "1")
	for path, want := range map[string]os.FileMode{"network": 0o700, "network/" + socketFile: 0o600, "network/" + logFile: 0o600} {
		info, err := os.Stat(filepath.Join(dir, path))
		if err != nil || info.Mode().Perm() != want {
			t.Errorf("mode of %s = %v, %v, want %v", path, info, err, want)
		}
	}
}

// TestMemory checks that a new process gets its predecessor's network state without a manager, both
// after a crash and after a change of version.
func TestMemory(t *testing.T) {
	dir := t.TempDir()
	c, end := start(t, dir, "1")
	m, _ := feed(t, c)
	<-m.acks
	var tasks []*api.TaskEndpoint
	for i := range 30_000 { // more than fits into one set
		tasks = append(tasks, &api.TaskEndpoint{TaskId: fmt.Sprintf("t%024d", i), Address: "10.192.0.5"})
	}
	id := network.PortsScope("default")
	m.sets <- &api.NetworkSet{Settings: address, Scopes: []*api.NetworkScope{{Id: id, Whole: true, PutTasks: tasks[1:]}}}
	<-m.acks
	m.sets <- &api.NetworkSet{Index: 7, Scopes: []*api.NetworkScope{{Id: id, Index: 5, PutTasks: tasks[:1]}}}
	<-m.acks

	knows := func(c *Client, what string) {
		t.Helper()
		var got network.State
		stream, err := c.remote.State(t.Context(), &api.PlaneHello{})
		for err == nil {
			var set *api.NetworkSet
			if set, err = stream.Recv(); err == nil {
				_, err = got.Take(set)
			}
		}
		if !errors.Is(err, io.EOF) || got.Index != 7 || got.Settings.GetAddress() != address.Address || len(got.Ports().Tasks) != len(tasks) || got.Have()[id] != 7 {
			t.Errorf("%s knows index %d, address %q and %d tasks, %v; want 7, %q and %d", what, got.Index, got.Settings.GetAddress(), len(got.Ports().Tasks), err, address.Address, len(tasks))
		}
	}
	knows(c, "the first process")
	was := pid(dir)
	if err := unix.Kill(was, unix.SIGKILL); err != nil {
		t.Fatal(err)
	}
	testcluster.Until(t, "another process serves", func() bool { _, err := c.remote.Hello(t.Context(), &api.PlaneHello{}); return err == nil })
	knows(c, "the one after its death")
	next, _ := start(t, dir, "2")
	// Start returns after callTime, even if the new process is still reading the large state.
	testcluster.Until(t, "the next version serves", func() bool { _, err := next.remote.Hello(t.Context(), &api.PlaneHello{}); return err == nil })
	knows(next, "the one of another version")
	end()
}

// TestMemoryThatDiffersIsFilledAgain simulates a session that ended while a set was on its way to
// the process, so that the daemon's copy differs from the process's state. The node must request
// whole scopes. Incremental changes would leave the daemon with partial scopes, which the next
// process would treat as complete.
func TestMemoryThatDiffersIsFilledAgain(t *testing.T) {
	c, _ := start(t, t.TempDir(), "1")
	m, _ := feed(t, c)
	<-m.acks
	id := network.PortsScope("default")
	m.sets <- &api.NetworkSet{Index: 7, Scopes: []*api.NetworkScope{{Id: id, Index: 7, Whole: true}}}
	<-m.acks
	c.memory.take(&api.NetworkSet{Index: 8})

	next, _ := feed(t, c)
	if ack := <-next.acks; ack.GetHave()[id] != 7 || len(ack.GetSums()) != 0 {
		t.Errorf("the node greets with %v; want index 7 and no checksum, which asks for the whole scope", ack)
	}
}
