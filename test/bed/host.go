package bed

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"warden/test/testcluster"
)

// Host is one machine of the bed, with a place for one daemon.
type Host struct {
	Name, IP string
	IP6      string // with WithIPv6; else ""
	// Log is the path of what the daemon prints.
	Log string
	// Programs is the folder with the warden of the next start, and with the host's wardenctl.
	Programs string

	b                *Bed
	ns               *namespace
	bootMu           sync.Mutex // guards ns while Boot replaces it and pid reads it
	dir, state, sock string
	clock            *clock
	tool             *testcluster.Tool
	system           *System // nil without WithSystem
	lacksIPv4        bool    // with WithOnlyIPv6; the host then does not have the address IP
	// port is the host's port on the bridge. b.mu guards port and the fields below.
	port      string
	isRelayed bool     // the host is connected to a relay, not to the bridge
	diskSize  int      // in bytes; 0 without a disk of its own
	args, env []string // of the daemon
	uid       uint32   // of the daemon
	callerEnv []string // the environment of callers
	daemon    program
	engine    *engine // nil without one
}

// program is one that a host runs, and starts again.
type program struct {
	pid   int           // in the host
	ended chan struct{} // closed when it has ended; nil before its first start
}

// Option changes a host.
type Option func(*Host) error

// WithDisk puts the daemon's state on a disk of its own, of so many bytes, which Fill can fill.
func WithDisk(size int) Option {
	return func(h *Host) error {
		h.diskSize = size
		return h.ns.client.Call("Holder.Mount", Disk{Path: h.state, Bytes: size}, nil)
	}
}

// WithArgs gives the daemon more arguments; the last of a flag counts.
func WithArgs(args ...string) Option {
	return func(h *Host) error {
		h.args = append(h.args, args...)
		return nil
	}
}

// WithPrograms gives the host the warden and wardenctl of another version, from the folder bin.
func WithPrograms(bin string) Option {
	return func(h *Host) error {
		h.Programs = bin
		return nil
	}
}

// Host makes a host without a daemon that runs.
func (b *Bed) Host(name string, options ...Option) *Host {
	b.t.Helper()
	h, err := b.newHost(name, options)
	if err != nil {
		b.t.Fatalf("making host %s: %v", name, err)
	}
	return h
}

func (b *Bed) newHost(name string, options []Option) (*Host, error) {
	dir := filepath.Join(b.Dir, name)
	h := &Host{Name: name, Programs: b.bin, b: b, dir: dir, Log: filepath.Join(dir, "log"), state: filepath.Join(dir, "state"), sock: filepath.Join(dir, "sock")}
	err := os.Mkdir(h.dir, 0o700)
	if err == nil {
		err = os.Mkdir(h.state, 0o700)
	}
	if err == nil {
		h.clock, err = newClock(filepath.Join(dir, "clock"))
	}
	if err != nil {
		return nil, err
	}
	h.tool = testcluster.NewTool(b.t, h.clock.env())
	if h.ns, err = newNamespace(hostNamespaces); err != nil {
		return nil, err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.all = append(b.all, h)
	n := len(b.all)
	if n > hostsMax {
		return nil, fmt.Errorf("more than %d hosts", hostsMax)
	}
	h.IP = fmt.Sprintf("10.66.0.%d", n)
	h.port = fmt.Sprintf("port%d", n)
	if err := h.plugIn(); err != nil {
		return nil, err
	}
	for _, o := range options {
		if err := o(h); err != nil {
			return nil, err
		}
	}
	if len(b.clients) > 0 {
		if err := h.useRouter(); err != nil {
			return nil, err
		}
	}
	b.note("host %s is %s %s", name, h.IP, h.IP6)
	return h, nil
}

const hostNamespaces = unix.CLONE_NEWNET | unix.CLONE_NEWNS | unix.CLONE_NEWPID | unix.CLONE_NEWUTS

// plugIn connects the host to the bridge. The MAC address follows from the IP address, so that a
// reboot keeps it.
func (h *Host) plugIn() error {
	mac := append(net.HardwareAddr{2, 0}, net.ParseIP(h.IP).To4()...)
	// The host's end of the pair is created in the host, so it is never visible elsewhere.
	wire := fmt.Sprintf("link add %s type veth peer name eth0 address %s netns %d\nlink set %[1]s master bridge0 up\n", h.port, mac, h.pid())
	if _, err := h.b.wire.run(wire, "ip", "-batch", "-"); err != nil {
		return err
	}
	own := fmt.Sprintf("link set lo up\nlink set eth0 addrgenmode none\naddr add %s/24 dev eth0\nlink set eth0 up\n", h.IP)
	if _, err := h.ns.run(own, "ip", "-batch", "-"); err != nil || h.IP6 == "" {
		return err
	}
	return h.addIPv6()
}

// Hosts makes hosts with the same options and starts their daemons, all at once.
func (b *Bed) Hosts(names []string, options ...Option) []*Host {
	b.t.Helper()
	hosts := make([]*Host, len(names))
	b.parallel(len(names), func(i int) (err error) {
		if hosts[i], err = b.newHost(names[i], options); err != nil {
			return fmt.Errorf("making host %s: %w", names[i], err)
		}
		return hosts[i].start()
	})
	return hosts
}

// parallel calls f(0) to f(n-1) at once, and fails the test with their errors.
func (b *Bed) parallel(n int, f func(i int) error) {
	b.t.Helper()
	failed := make([]error, n)
	var wg sync.WaitGroup
	for i := range n {
		wg.Go(func() { failed[i] = f(i) })
	}
	wg.Wait()
	if err := errors.Join(failed...); err != nil {
		b.t.Fatal(err)
	}
}

// Cluster makes a cluster of managers m1, m2, … and workers w1, w2, …, all with the same options,
// and returns them when all are ready.
func (b *Bed) Cluster(managers, workers int, options ...Option) (m, w []*Host) {
	b.t.Helper()
	var names []string
	for i := range managers {
		names = append(names, fmt.Sprintf("m%d", i+1))
	}
	for i := range workers {
		names = append(names, fmt.Sprintf("w%d", i+1))
	}
	all := b.Hosts(names, options...)
	b.Form(all[:managers], all[managers:])
	return all[:managers], all[managers:]
}

// Form makes a cluster of hosts whose daemons run, and returns when all are ready.
func (b *Bed) Form(m, w []*Host) {
	b.t.Helper()
	m[0].Ctl("swarm", "init")
	manager, worker := m[0].Token("manager"), m[0].Token("worker")
	at := make([]*Host, len(m)+len(w))
	for i := range at {
		at[i] = m[b.Rand.IntN(len(m))]
	}
	b.parallel(len(m)-1, func(i int) error { return m[i+1].join(manager, m[0]) })
	b.parallel(len(w), func(i int) error { return w[i].join(worker, at[len(m)+i], m[0]) })
	b.AwaitReady(m[0], len(m)+len(w))
	// before, the loss of the leader would be that of the majority
	testcluster.Await(b.t, time.Minute, func() error {
		out, stderr, _ := m[0].Try("node", "ls", "--format", "{{.ManagerStatus}}")
		if strings.Count(out, "Leader")+strings.Count(out, "Reachable") != len(m) {
			return fmt.Errorf("not all managers have a vote:\n%s%s", out, stderr)
		}
		return nil
	})
}

// AwaitReady waits until n nodes show as ready at h.
func (b *Bed) AwaitReady(at *Host, n int) {
	b.t.Helper()
	testcluster.Await(b.t, time.Minute, func() error {
		out, stderr, _ := at.Try("node", "ls", "--format", "{{.Hostname}} {{.Status}}")
		if got := strings.Count(out, " Ready"); got != n {
			return fmt.Errorf("%d nodes ready of %d:\n%s%s", got, n, out, stderr)
		}
		return nil
	})
}

// Address is where the daemon serves as a manager, unless the test sets WARDEN_LISTEN.
func (h *Host) Address() string {
	if h.lacksIPv4 {
		return h.At(IPv6, 2377)
	}
	return h.At(IPv4, 2377)
}

// Setenv adds variables of the form NAME=VALUE to the environment of the daemon's next starts.
func (h *Host) Setenv(variables ...string) { h.env = append(h.env, variables...) }

// Start starts the daemon and waits until it answers.
func (h *Host) Start() {
	h.b.t.Helper()
	if err := h.start(); err != nil {
		h.b.t.Fatal(err)
	}
}

func (h *Host) start() error {
	if err := h.startOnly(); err != nil {
		return fmt.Errorf("starting the daemon of %s: %w", h.Name, err)
	}
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	deadline := time.After(time.Minute)
	for {
		// Connecting is much cheaper than starting wardenctl.
		conn, err := net.Dial("unix", h.sock)
		if err == nil {
			conn.Close()
			_, stderr, code := h.Try("version")
			if code == 0 {
				return nil
			}
			err = errors.New(stderr)
		}
		select {
		case <-h.daemon.ended:
			log, _ := os.ReadFile(h.Log)
			return fmt.Errorf("the daemon of %s ended at its start:\n%s", h.Name, log[max(0, len(log)-2000):])
		case <-deadline:
			return fmt.Errorf("the daemon of %s does not answer: %w", h.Name, err)
		case <-tick.C:
		}
	}
}

// StartOnly starts the daemon and waits for nothing.
func (h *Host) StartOnly() {
	h.b.t.Helper()
	if err := h.startOnly(); err != nil {
		h.b.t.Fatalf("starting the daemon of %s: %v", h.Name, err)
	}
}

func (h *Host) startOnly() error {
	if h.isRunning() {
		return errors.New("it runs")
	}
	argv := append([]string{"warden", "run", "--state-dir", h.state, "--socket", h.sock, "--hostname", h.Name,
		"--log-level", "debug", "--executor", "process"}, h.args...)
	if h.engine != nil && h.engine.ended == nil {
		if err := h.startEngine(); err != nil {
			return err
		}
	}
	env := append([]string{h.clock.env()}, h.env...)
	if h.system != nil {
		settings, err := h.system.loadUnit()
		if err != nil {
			return err
		}
		env = append(env, settings...)
	}
	if !slices.ContainsFunc(env, func(v string) bool { return strings.HasPrefix(v, "WARDEN_LISTEN=") }) {
		argv = slices.Insert(argv, 2, "--listen", h.Address())
	}
	return h.daemon.start(h, "the daemon", Program{Path: h.Warden(), UID: h.uid, Argv: argv, Env: env, Log: h.Log})
}

func (h *Host) isRunning() bool { return h.daemon.isRunning() }

// start starts the program; what says which.
func (p *program) start(h *Host, what string, how Program) error {
	h.b.note("start %s: %s", h.Name, what)
	if err := h.ns.client.Call("Holder.Start", how, &p.pid); err != nil {
		return err
	}
	ended, pid := make(chan struct{}), p.pid
	p.ended = ended
	go func() { // ends with the program, or its host
		var status syscall.WaitStatus
		if err := h.ns.client.Call("Holder.Wait", pid, &status); err == nil {
			h.b.note("%s of %s ended: status %#x", what, h.Name, int(status))
		}
		close(ended)
	}()
	return nil
}

func (p *program) isRunning() bool {
	if p.ended == nil {
		return false
	}
	select {
	case <-p.ended:
		return false
	default:
		return true
	}
}

func (p *program) signal(h *Host, what string, s syscall.Signal) {
	h.b.t.Helper()
	h.b.note("%s to %s of %s", s, what, h.Name)
	if err := h.ns.client.Call("Holder.Kill", Signal{PID: p.pid, Signal: s}, nil); err != nil {
		h.b.t.Errorf("%s to %s of %s: %v", s, what, h.Name, err)
	}
}

func (p *program) end(h *Host, what string, s syscall.Signal) {
	h.b.t.Helper()
	p.signal(h, what, s)
	select {
	case <-p.ended:
	case <-time.After(time.Minute):
		h.b.t.Fatalf("%s of %s does not end after %s", what, h.Name, s)
	}
}

// Ended is closed when the daemon's process has ended.
func (h *Host) Ended() <-chan struct{} { return h.daemon.ended }

// Kill ends the daemon by SIGKILL and waits. Its tasks go on.
func (h *Host) Kill() { h.b.t.Helper(); h.end(syscall.SIGKILL) }

// Stop ends the daemon by SIGTERM and waits. Its tasks go on.
func (h *Host) Stop() { h.b.t.Helper(); h.end(syscall.SIGTERM) }

// Pause stops the daemon until Resume, by SIGSTOP, and waits until it has stopped: the kernel still
// takes connections for it. Its tasks go on. Pausing a paused one is no error.
func (h *Host) Pause() { h.b.t.Helper(); h.signal(syscall.SIGSTOP) }

// Resume lets a paused daemon go on.
func (h *Host) Resume() { h.b.t.Helper(); h.signal(syscall.SIGCONT) }

func (h *Host) signal(s syscall.Signal) { h.b.t.Helper(); h.daemon.signal(h, "the daemon", s) }

func (h *Host) end(s syscall.Signal) { h.b.t.Helper(); h.daemon.end(h, "the daemon", s) }

// Run runs a program in the host, and returns what it printed. Errors: it cannot be started, or
// ended with another status than 0.
func (h *Host) Run(argv ...string) (string, error) { return h.ns.run("", argv...) }

// Shell runs a command line in the folder dir of the host, as an operator who is logged in there:
// warden and wardenctl use the host's state directory and socket. docker uses the host's engine, if
// the host has one.
func (h *Host) Shell(dir, line string) (string, error) { return h.Run(h.shell(dir, line)...) }

func (h *Host) shell(dir, line string) []string {
	path := h.Programs + ":" + standIns + ":" + os.Getenv("PATH")
	argv := []string{"env", "--chdir", dir, "PATH=" + path, "WARDEN_CONFIG=" + filepath.Join(h.dir, "config"),
		"WARDEN_HOST=unix://" + h.sock, "WARDEN_STATE_DIR=" + h.state, "WARDEN_LISTEN=" + h.Address(), h.clock.env()}
	if h.engine != nil {
		argv = append(argv, "DOCKER_HOST="+h.EngineHost(), "DOCKER_CONFIG="+filepath.Join(h.dir, "docker"))
	}
	return append(argv, "sh", "-c", line)
}

// Root returns the path, from outside, of the host's root directory: its disk and its /proc show
// nowhere else.
func (h *Host) Root() string { return fmt.Sprintf("/proc/%d/root", h.pid()) }

// pid returns the ID that the host's process 1 has outside of the host. Any goroutine may call it.
func (h *Host) pid() int {
	h.bootMu.Lock()
	defer h.bootMu.Unlock()
	return h.ns.holder.Process.Pid
}

// State returns the path, from outside, of the daemon's state directory.
func (h *Host) State() string { return filepath.Join(h.Root(), h.state) }

// ctlTime is how long a command of wardenctl may take.
const ctlTime = 90 * time.Second

// Ctl runs wardenctl against the daemon and returns what it printed; any error ends the test.
func (h *Host) Ctl(args ...string) string {
	h.b.t.Helper()
	return h.CtlFor(ctlTime, args...)
}

// CtlFor is Ctl for a command that may take so long.
func (h *Host) CtlFor(limit time.Duration, args ...string) string {
	h.b.t.Helper()
	out, stderr, code := h.tryFor(limit, "", args...)
	if code != 0 {
		h.b.t.Fatalf("%s: wardenctl %s = exit %d\n%s%s", h.Name, strings.Join(args, " "), code, out, stderr)
	}
	return out
}

// Try runs wardenctl against the daemon and returns all of it. Any goroutine may call it.
func (h *Host) Try(args ...string) (stdout, stderr string, code int) {
	return h.tryFor(ctlTime, "", args...)
}

// TryIn is Try with standard input.
func (h *Host) TryIn(stdin string, args ...string) (stdout, stderr string, code int) {
	return h.tryFor(ctlTime, stdin, args...)
}

func (h *Host) tryFor(limit time.Duration, stdin string, args ...string) (stdout, stderr string, code int) {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	return h.tool.Run(ctx, h.Programs, stdin, append([]string{"--host", "unix://" + h.sock}, args...)...)
}

// Token mints a join token.
func (h *Host) Token(args ...string) string {
	h.b.t.Helper()
	return strings.TrimSpace(h.Ctl(append([]string{"swarm", "join-token", "-q"}, args...)...))
}

// Join lets h join at the others with a token.
func (h *Host) Join(token string, at ...*Host) {
	h.b.t.Helper()
	if err := h.join(token, at...); err != nil {
		h.b.t.Fatal(err)
	}
}

func (h *Host) join(token string, at ...*Host) error {
	args := []string{"swarm", "join", "--token", token}
	for _, a := range at {
		args = append(args, a.Address())
	}
	if _, stderr, code := h.Try(args...); code != 0 {
		return fmt.Errorf("%s: swarm join = exit %d\n%s", h.Name, code, stderr)
	}
	return nil
}
