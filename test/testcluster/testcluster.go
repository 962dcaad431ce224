// Package testcluster runs real daemons for tests: each host is a process of its own with its own
// state directory, socket and loopback address, driven through the real wardenctl. Nothing in it is
// faked, but one process of wardenctl runs many commands (see Tool).
//
// All hosts share this machine's network, and tools/testreport keeps them from changing it. A test
// that publishes a port, or gives a task its own network, needs package bed instead.
//
// The binaries come from WARDEN_TEST_BIN, which the tiers set to the test build; without it they
// are built once. A plain `go test` skips the tests that need them (see [Long]).
//
// Any process can stall for seconds, and any step can be faster than expected, so a test waits for
// an event with [Await] or [Until]. If a timeout only ends a test that has failed anyway, make it a
// minute or more. A test that needs root or a program skips with [Root] or [Need]. It gets its
// programs from [Program], which builds each one once. A test writes its own scripts with
// [WriteProgram].
//
// The suite's duration depends on processor time, not on timers. At most three tests per processor
// run clusters at once, and the Makefile gives GOMAXPROCS=1 to the programs that tests start. The
// test build keeps the release's heartbeats, because with shorter ones a busy machine would make
// healthy nodes look dead. It shortens only the limits in limits_wardentest.go. TestCore uses none
// of these savings.
//
// Tests share no clusters, because that would save little. Starting and ending a host takes about
// half a second of processor time, and a test with a zone of its own would still need its own
// worker. A test's steady traffic costs far more, so give it the slowest pace that shows the fault.
package testcluster

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// Canary is a marker that tests put into secrets. At the end of each test, the harness searches for
// it in all command output, daemon logs and state directories (I10).
const Canary = "canary-7f3a9e51c2"

// Cluster is a set of hosts that end with the test.
type Cluster struct {
	t    testing.TB
	tool *Tool
	Dir  string
	Env  []string   // extra environment variables for the daemons
	Bin  string     // the folder with the programs of new hosts; empty for the test build
	mu   sync.Mutex // guards all and said
	all  []*Host
	// said collects the output of commands and daemons, for the canary search.
	said bytes.Buffer
}

// New returns a cluster without hosts.
func New(t testing.TB) *Cluster {
	t.Helper()
	TakeSlot(t)
	// Daemons may write to the test's temporary folders, so they must end before those are removed.
	// Cleanups run in reverse order, and a test's first call of TempDir registers that removal.
	t.TempDir()
	dir, err := os.MkdirTemp("", "warden-test-") // short, because socket paths have a length limit
	if err != nil {
		t.Fatal(err)
	}
	c := &Cluster{t: t, Dir: dir, tool: NewTool(t)}
	t.Cleanup(func() {
		c.searchCanary()
		for _, h := range c.all {
			ShowLog(t, h.Name, h.LogPath)
		}
		for _, h := range c.all {
			c.reportRace(filepath.Join(h.State, "network", "log")) // Leaving may remove this log.
			h.end()
			c.reportRace(h.LogPath)
		}
		os.RemoveAll(dir)
	})
	return c
}

// Host is one daemon with its files. The daemon may be running or stopped.
type Host struct {
	c                                   *Cluster
	Name, Address, State, Sock, LogPath string
	Args                                []string
	// Daemon is the folder of the warden binary for the next start, and Tool is the folder of
	// wardenctl. An empty value means Bin.
	Daemon, Tool string
	cmd          *exec.Cmd
	exited       chan struct{}
}

// hosts counts the addresses that this process has given out.
var hosts atomic.Int32

// Address returns a loopback address with an IP that this process uses for nothing else. With a
// free port on 127.0.0.1, an outgoing connection could take the port while the daemon is stopped.
func Address(port int) string {
	return fmt.Sprintf("127.%d.%d.%d:%d", 1+os.Getpid()/250%250, 1+os.Getpid()%250, 1+hosts.Add(1)%250, port)
}

// Host starts a daemon with an address of its own and waits for its socket. args go to `warden
// run`.
func (c *Cluster) Host(name string, args ...string) *Host {
	c.t.Helper()
	return c.HostOf(c.Bin, name, args...)
}

// HostOf is like Host, but takes the programs of another version from the folder bin.
func (c *Cluster) HostOf(bin, name string, args ...string) *Host {
	c.t.Helper()
	base := filepath.Join(c.Dir, name)
	if err := os.MkdirAll(base, 0o700); err != nil {
		c.t.Fatal(err)
	}
	h := &Host{
		c: c, Name: name, Address: Address(2377),
		State: filepath.Join(base, "state"), Sock: filepath.Join(base, "sock"), LogPath: filepath.Join(base, "log"), Args: args,
		Daemon: bin, Tool: bin,
	}
	c.mu.Lock()
	c.all = append(c.all, h)
	c.mu.Unlock()
	h.Start()
	return h
}

// Start runs the daemon and waits for its socket.
func (h *Host) Start() {
	h.c.t.Helper()
	h.StartOnly()
	Await(h.c.t, time.Minute, func() error {
		select {
		case <-h.exited:
			h.c.t.Fatalf("%s ended at its start:\n%s", h.Name, tail(h.LogPath, 20))
		default:
		}
		if _, err := os.Stat(h.Sock); err != nil {
			return err
		}
		if _, stderr, code := h.Try("version"); code != 0 {
			return errors.New(stderr)
		}
		return nil
	})
}

// StartOnly runs the daemon and waits for nothing.
func (h *Host) StartOnly() {
	h.c.t.Helper()
	log, err := os.OpenFile(h.LogPath, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		h.c.t.Fatal(err)
	}
	os.Remove(h.Sock)
	args := append([]string{"run", "--state-dir", h.State, "--socket", h.Sock, "--listen", h.Address, "--hostname", h.Name, "--log-level", "debug",
		"--executor", "process"}, h.Args...) // a later flag overrides an earlier one
	cmd := exec.Command(filepath.Join(cmp.Or(h.Daemon, Bin(h.c.t)), "warden"), args...)
	cmd.Stdout, cmd.Stderr, cmd.Env = log, log, append(os.Environ(), h.c.Env...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := cmd.Start(); err != nil {
		h.c.t.Fatal(err)
	}
	exited := make(chan struct{})
	go func() { _ = cmd.Wait(); log.Close(); close(exited) }()
	h.cmd, h.exited = cmd, exited
}

// Exited is closed when the daemon's process has ended.
func (h *Host) Exited() <-chan struct{} { return h.exited }

// Pid returns the daemon's process ID.
func (h *Host) Pid() int { return h.cmd.Process.Pid }

// Kill ends the daemon by SIGKILL and waits.
func (h *Host) Kill() { h.signal(syscall.SIGKILL) }

// Stop ends the daemon by SIGTERM and waits.
func (h *Host) Stop() { h.signal(syscall.SIGTERM) }

// Signal sends a signal and does not wait.
func (h *Host) Signal(s syscall.Signal) { _ = h.cmd.Process.Signal(s) }

func (h *Host) signal(s syscall.Signal) {
	h.c.t.Helper()
	_ = h.cmd.Process.Signal(s)
	select {
	case <-h.exited:
	case <-time.After(30 * time.Second):
		h.c.t.Fatalf("%s did not end after %s", h.Name, s)
	}
}

// end stops the daemon and its tasks.
func (h *Host) end() {
	if h.cmd == nil {
		return
	}
	select {
	case <-h.exited:
		h.StartOnly() // tasks outlive their daemon, and only a daemon can stop them
	default:
	}
	_ = h.cmd.Process.Signal(syscall.SIGCONT)
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	for ; ctx.Err() == nil && !isDone(h.exited); <-time.After(20 * time.Millisecond) {
		if _, err := os.Stat(h.Sock); err != nil {
			continue
		}
		// Stopping the tasks may outlast ctx, and a leave that is cut short leaves them running.
		if _, stderr, code := h.Try("swarm", "leave", "--force"); code == 0 || strings.Contains(stderr, "uninitialized") {
			break
		}
	}
	_ = h.cmd.Process.Signal(syscall.SIGTERM)
	select {
	case <-h.exited:
	case <-time.After(20 * time.Second):
		_ = h.cmd.Process.Kill()
		<-h.exited
	}
}

// reportRace fails the test if the race detector has written a report into a log.
func (c *Cluster) reportRace(path string) {
	log, _ := os.ReadFile(path)
	if i := bytes.Index(log, []byte("WARNING: DATA RACE")); i >= 0 {
		c.t.Errorf("%s reports a data race:\n%.8000s", path, log[i:])
	}
}

func isDone(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// Ctl runs wardenctl against the host and returns what it printed; any error ends the test.
func (h *Host) Ctl(args ...string) string {
	h.c.t.Helper()
	out, stderr, code := h.Try(args...)
	if code != 0 {
		h.c.t.Fatalf("%s: wardenctl %s = exit %d\n%s%s", h.Name, strings.Join(args, " "), code, out, stderr)
	}
	return out
}

// CtlIn is Ctl with standard input.
func (h *Host) CtlIn(stdin string, args ...string) string {
	h.c.t.Helper()
	out, stderr, code := h.try(context.Background(), stdin, args...)
	if code != 0 {
		h.c.t.Fatalf("%s: wardenctl %s = exit %d\n%s%s", h.Name, strings.Join(args, " "), code, out, stderr)
	}
	return out
}

// Try runs wardenctl against the host, and returns its output and exit code.
func (h *Host) Try(args ...string) (stdout, stderr string, code int) {
	return h.try(context.Background(), "", args...)
}

// TryIn is Try with standard input.
func (h *Host) TryIn(stdin string, args ...string) (stdout, stderr string, code int) {
	return h.try(context.Background(), stdin, args...)
}

func (h *Host) try(ctx context.Context, stdin string, args ...string) (stdout, stderr string, code int) {
	ctx, cancel := context.WithTimeout(ctx, 90*time.Second)
	defer cancel()
	stdout, stderr, code = h.c.tool.Run(ctx, h.Tool, stdin, append([]string{"--host", "unix://" + h.Sock}, args...)...)
	h.c.mu.Lock()
	defer h.c.mu.Unlock()
	h.c.said.WriteString(stdout + stderr)
	return stdout, stderr, code
}

// Said returns all that any wardenctl printed, and every daemon logged.
func (c *Cluster) Said() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	var b strings.Builder
	b.Write(c.said.Bytes())
	for _, h := range c.all {
		log, _ := os.ReadFile(h.LogPath)
		b.Write(log)
	}
	return b.String()
}

// searchCanary fails the test where the canary is found.
func (c *Cluster) searchCanary() {
	if strings.Contains(c.Said(), Canary) {
		c.t.Errorf("the canary is in an output or a log")
	}
	for _, h := range c.all {
		_ = filepath.WalkDir(h.State, func(path string, d os.DirEntry, err error) error {
			if err != nil || !d.Type().IsRegular() {
				return nil // gone meanwhile
			}
			if b, err := written(path); err == nil && bytes.Contains(b, []byte(Canary)) {
				c.t.Errorf("the canary is in %s", path)
			}
			return nil
		})
	}
	b, err := os.ReadFile("/proc/self/mounts")
	if err != nil {
		c.t.Error(err)
	}
	for line := range strings.Lines(string(b)) {
		f := strings.Fields(line)
		if len(f) < 3 {
			continue
		}
		if f[1] == "/run/secrets" {
			c.t.Errorf("a mount of secrets shows on the host: %s", line)
		}
		if f[2] == "tmpfs" || f[2] == "ramfs" {
			c.searchMount(f[1])
		}
	}
}

// written returns a file's content without its holes, because a task's file system is a sparse file
// of 10 GiB.
func written(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	var all bytes.Buffer
	for at := int64(0); ; {
		data, err := f.Seek(at, unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) { // nothing but a hole is left
			return all.Bytes(), nil
		}
		hole, herr := f.Seek(data, unix.SEEK_HOLE)
		if err := errors.Join(err, herr); err != nil {
			return nil, err
		}
		if _, err := io.Copy(&all, io.NewSectionReader(f, data, hole-data)); err != nil {
			return nil, err
		}
		at = hole
	}
}

// searchMount searches the small files of an in-memory mount, where a temporary copy of a secret
// could remain.
func (c *Cluster) searchMount(root string) {
	_ = filepath.WalkDir(root, func(path string, d os.DirEntry, err error) error {
		if err == nil && d.IsDir() && isCgroup(path) {
			return fs.SkipDir
		}
		if err != nil || !d.Type().IsRegular() {
			return nil // gone meanwhile
		}
		info, err := d.Info()
		if err != nil || info.Size() > 1<<20 {
			return nil
		}
		if b, err := os.ReadFile(path); err == nil && bytes.Contains(b, []byte(Canary)) {
			c.t.Errorf("the canary is in %s", path)
		}
		return nil
	})
}

// isCgroup reports whether a folder is a cgroup. With cgroups v1, the hierarchies are mounted on a
// tmpfs. They have thousands of files, and none can store a secret.
func isCgroup(dir string) bool {
	var stat unix.Statfs_t
	return unix.Statfs(dir, &stat) == nil && (stat.Type == unix.CGROUP_SUPER_MAGIC || stat.Type == unix.CGROUP2_SUPER_MAGIC)
}

// Line returns the trimmed output of Ctl.
func (h *Host) Line(args ...string) string {
	h.c.t.Helper()
	return strings.TrimSpace(h.Ctl(args...))
}

// Token mints a join token.
func (h *Host) Token(args ...string) string {
	h.c.t.Helper()
	return h.Line(append([]string{"swarm", "join-token", "-q"}, args...)...)
}

// Join joins h to the cluster through the given managers.
func (h *Host) Join(token string, at ...*Host) {
	h.c.t.Helper()
	args := []string{"swarm", "join", "--token", token}
	for _, a := range at {
		args = append(args, a.Address)
	}
	h.Ctl(args...)
}

// ID returns the node's ID, even if the node is unwell. After a restart, managers may list a node
// as ready before it has a session again.
func (h *Host) ID() string {
	h.c.t.Helper()
	out, stderr, code := h.Try("swarm", "status", "--format", "{{.NodeID}}")
	id := strings.TrimSpace(out)
	if id == "" {
		h.c.t.Fatalf("%s has no node ID: exit %d, %s", h.Name, code, stderr)
	}
	return id
}
