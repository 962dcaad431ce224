package bed

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"warden/test/testcluster"
)

// Clients are in a network of their own, 10.67.0.0/24 and 2001:db8:67::/64. The namespace with the
// bridge is the router between it and the hosts'.

// Client makes a machine without a daemon outside of the hosts' network. Hosts reach it, and all
// else that is not in their own network, by a router, from the first client on.
func (b *Bed) Client(name string) *Host {
	b.t.Helper()
	h, err := b.newClient(name)
	if err != nil {
		b.t.Fatalf("making client %s: %v", name, err)
	}
	return h
}

func (b *Bed) newClient(name string) (*Host, error) {
	h := &Host{Name: name, b: b, dir: filepath.Join(b.Dir, name)}
	if err := os.Mkdir(h.dir, 0o700); err != nil {
		return nil, err
	}
	var err error
	if h.ns, err = newNamespace(unix.CLONE_NEWNET | unix.CLONE_NEWNS | unix.CLONE_NEWPID); err != nil {
		return nil, err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.clients = append(b.clients, h)
	n := len(b.clients)
	h.IP, h.IP6 = fmt.Sprintf("10.67.0.%d", n), clientsIPv6+strconv.Itoa(n)
	if n == 1 {
		if err := b.makeRouter(); err != nil {
			return nil, err
		}
		for _, host := range b.all {
			if err := host.useRouter(); err != nil {
				return nil, err
			}
		}
	}
	wire := fmt.Sprintf("link add client%d type veth peer name eth0 netns %d\nlink set client%d master bridge1 up\n", n, h.ns.holder.Process.Pid, n)
	if _, err := b.wire.run(wire, "ip", "-batch", "-"); err != nil {
		return nil, err
	}
	own := fmt.Sprintf("link set lo up\naddr add %s/24 dev eth0\naddr add %s/64 dev eth0 nodad\nlink set eth0 up\n"+
		"route add default via 10.67.0.254\nroute add default via %sfe\n", h.IP, h.IP6, clientsIPv6)
	if _, err := h.ns.run(own, "ip", "-batch", "-"); err != nil {
		return nil, err
	}
	b.note("client %s is %s %s", name, h.IP, h.IP6)
	return h, nil
}

// makeRouter makes the clients' network and joins it to the hosts'.
func (b *Bed) makeRouter() error {
	const lines = "link add bridge1 address 02:00:0a:43:00:fe type bridge\nlink set bridge1 up\n" +
		"addr add 10.67.0.254/24 dev bridge1\naddr add 10.66.0.254/24 dev bridge0\n" +
		"addr add " + clientsIPv6 + "fe/64 dev bridge1 nodad\naddr add " + routerLinkLocal + "/64 dev bridge1 nodad\n" +
		"addr add " + hostsIPv6 + "fe/64 dev bridge0 nodad\naddr add " + routerLinkLocal + "/64 dev bridge0 nodad\n"
	_, err := b.wire.run(lines, "ip", "-batch", "-")
	if err == nil {
		_, err = b.wire.run("", "sh", "-c", "echo 1 > /proc/sys/net/ipv4/ip_forward && echo 1 > /proc/sys/net/ipv6/conf/all/forwarding")
	}
	return err
}

// useRouter gives the host the way to the outside.
func (h *Host) useRouter() error {
	if h.lacksIPv4 {
		return nil // see Advertise
	}
	_, err := h.ns.run("", "ip", "route", "replace", "default", "via", "10.66.0.254")
	if err == nil && h.IP6 != "" {
		_, err = h.ns.run("", "ip", "route", "replace", "default", "via", hostsIPv6+"fe")
	}
	return err
}

// AwaitTasks repeats a call until n different tasks have answered it.
//
// Each call reaches a task by chance. A round of 20 calls for each task, without pauses, misses a
// task that works less than once in 10⁸ rounds, however slow the machine is.
func AwaitTasks(t testing.TB, limit time.Duration, n int, what string, call func() (Answer, error)) {
	t.Helper()
	tasks := map[string]bool{}
	testcluster.Await(t, limit, func() error {
		for range 20 * n {
			a, err := call()
			if err != nil {
				return fmt.Errorf("calling %s: %w", what, err)
			}
			if tasks[a.Task] = true; len(tasks) >= n {
				return nil
			}
		}
		return fmt.Errorf("calling %s: only the tasks %v answer, want %d", what, slices.Sorted(maps.Keys(tasks)), n)
	})
}

// EchoPath is where hosts and their tasks have the program echo (see its folder) after Bed.Echo.
const EchoPath = echoDir + "/echo"

// echoDir is an empty folder of every Debian that tasks of the image host see.
const echoDir = "/usr/local/games"

// EchoVar names the environment variable with the path of an echo that is already built. Without
// the variable, the first bed builds one.
const EchoVar = "WARDEN_TEST_ECHO"

// Echo gives these hosts and clients the program echo, and returns its path outside of them.
func (b *Bed) Echo(hosts ...*Host) string {
	b.t.Helper()
	program := os.Getenv(EchoVar)
	if program == "" {
		program = testcluster.Program(b.t, "test/bed/echo")
	}
	content, err := os.ReadFile(program)
	if err != nil {
		b.t.Fatal(err)
	}
	for _, h := range hosts {
		err := h.ns.client.Call("Holder.Mount", Disk{Path: echoDir, Bytes: 64 << 20}, nil)
		dir := filepath.Join(h.Root(), echoDir)
		if err = errors.Join(err, os.Chmod(dir, 0o755), testcluster.WriteProgram(filepath.Join(h.Root(), EchoPath), content)); err != nil {
			b.t.Fatalf("giving %s the program echo: %v", h.Name, err)
		}
	}
	return program
}

// Answer is what a server of echo says of a call.
type Answer struct{ Server, Task, Caller, Address, Port string }

func parseAnswer(text string) (a Answer, err error) {
	if n, _ := fmt.Sscan(text, &a.Server, &a.Task, &a.Caller, &a.Address, &a.Port); n != 5 {
		err = fmt.Errorf("the answer is %q", text)
	}
	return a, err
}

// Call calls a server of echo from the host. The network is tcp or udp.
func (h *Host) Call(network, address string) (Answer, error) {
	out, err := h.Run(EchoPath, "call", network, address)
	if err != nil {
		return Answer{}, err
	}
	return parseAnswer(out)
}

// Server is one that runs on a host: a task, or started by Serve. It does what a test wants to see
// from inside of it, whatever network it has.
type Server struct {
	Name, Task string
	PID        int // in the host
	socket     string
}

// Servers returns the servers of that name that run on the host.
func (h *Host) Servers(name string) (all []*Server) {
	found, _ := filepath.Glob(filepath.Join(h.Root(), "proc/[0-9]*/cmdline"))
	for _, path := range found {
		b, err := os.ReadFile(path)
		if argv := strings.Split(string(b), "\x00"); err != nil || len(argv) < 3 || filepath.Base(argv[0]) != "echo" || argv[1] != "serve" || argv[2] != name {
			continue
		}
		s := &Server{Name: name, socket: filepath.Join(filepath.Dir(path), "root/tmp/echo")}
		_, _ = fmt.Sscan(filepath.Base(filepath.Dir(path)), &s.PID)
		if s.Task, err = s.Ask("name"); err == nil {
			all = append(all, s)
		}
	}
	return all
}

// Ask has the server do something; see the folder echo.
func (s *Server) Ask(order string) (string, error) {
	c, err := net.DialTimeout("unix", s.socket, 10*time.Second)
	if err != nil {
		return "", err
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(30 * time.Second))
	if _, err := fmt.Fprintln(c, order); err != nil {
		return "", err
	}
	return result(bufio.NewReader(c))
}

func result(r *bufio.Reader) (string, error) {
	line, err := r.ReadString('\n')
	if err != nil {
		return "", err
	}
	if text, ok := strings.CutPrefix(line, "ok "); ok {
		return strings.TrimSpace(text), nil
	}
	return "", errors.New(strings.TrimSpace(line))
}

// Call has the server call another one.
func (s *Server) Call(network, address string) (Answer, error) {
	text, err := s.Ask("call " + network + " " + address)
	if err != nil {
		return Answer{}, err
	}
	return parseAnswer(text)
}

// Open has the server open a connection and use it. close ends it, and returns an error if it broke
// before.
func (s *Server) Open(address string) (to Answer, close func() error, err error) {
	c, err := net.DialTimeout("unix", s.socket, 10*time.Second)
	if err != nil {
		return to, nil, err
	}
	r := bufio.NewReader(c)
	_, err = fmt.Fprintln(c, "open "+address)
	line := ""
	if err == nil {
		line, err = r.ReadString('\n')
	}
	text, ok := strings.CutPrefix(line, "open ")
	if err == nil && !ok {
		err = errors.New(strings.TrimSpace(line))
	}
	if err == nil {
		to, err = parseAnswer(text)
	}
	if err != nil {
		c.Close()
		return to, nil, err
	}
	return to, func() error {
		defer c.Close()
		if _, err := fmt.Fprintln(c, "end"); err != nil {
			return err
		}
		_, err := result(r)
		return err
	}, nil
}

// Patience has Hold, Load and Crowd wait this long for each answer, instead of 5 s.
func (h *Host) Patience(d time.Duration) {
	h.callerEnv = append(h.callerEnv, "ECHO_TIMEOUT="+d.String())
}

// Pace has each of the four callers of Load wait this long between two calls, instead of 100 ms.
func (h *Host) Pace(d time.Duration) { h.callerEnv = append(h.callerEnv, "ECHO_PACE="+d.String()) }

// Hold opens a connection from the host and uses it. end ends it, and returns an error if it broke
// before.
func (h *Host) Hold(address string) (end func() error) {
	h.b.t.Helper()
	log := filepath.Join(h.dir, fmt.Sprintf("hold-%d", time.Now().UnixNano()))
	var p program
	if err := p.start(h, "hold "+address, Program{Path: EchoPath, Argv: []string{"echo", "hold", address}, Env: h.callerEnv, Log: log}); err != nil {
		h.b.t.Fatal(err)
	}
	said := func(want string) error {
		b, err := os.ReadFile(log)
		if err == nil && !strings.Contains(string(b), want) {
			err = fmt.Errorf("%s holds a connection to %s: %q", h.Name, address, b)
		}
		return err
	}
	testcluster.Await(h.b.t, time.Minute, func() error { return said("open ") })
	return func() error {
		h.b.t.Helper()
		if p.isRunning() {
			p.end(h, "hold "+address, syscall.SIGTERM)
		}
		return said(" lines\n")
	}
}

// Load is what many requests came to.
type Load struct {
	Answers  map[string]int // of each task
	Callers  map[string]int // as whom the tasks saw the caller
	Failures int
	Failed   []string // the first ones
	Longest  time.Duration
}

// SurvivedUpgrade reports whether no call failed, except for one refused connection. A new network
// process replaces the packet filter, and for about a microsecond the kernel applies neither the
// old rules nor the new ones to a packet in flight.
func (l Load) SurvivedUpgrade() bool {
	return l.Failures == 0 || l.Failures == 1 && strings.HasSuffix(l.Failed[0], "connect: connection refused")
}

// Load calls a server by TCP, again and again, until end is called. A first round of calls is
// complete when Load returns, and end makes a last round.
func (h *Host) Load(address string) (end func() Load) {
	h.b.t.Helper()
	return h.callers("load", address)
}

// Crowd keeps n connections to a server open until end is called. Each of them is in use for 10 s,
// or 10 ms for each of the n if that is longer; then another takes its place. It returns when all
// are open.
func (h *Host) Crowd(address string, n int) (end func() Load) {
	h.b.t.Helper()
	return h.callers("crowd", address, strconv.Itoa(n))
}

// callers runs the program echo, which says when it is ready, and at its end what came of it.
func (h *Host) callers(args ...string) (end func() Load) {
	h.b.t.Helper()
	what := strings.Join(args, " ")
	log := filepath.Join(h.dir, fmt.Sprintf("%s-%d", args[0], time.Now().UnixNano()))
	var p program
	if err := p.start(h, what, Program{Path: EchoPath, Argv: append([]string{"echo"}, args...), Env: h.callerEnv, Log: log}); err != nil {
		h.b.t.Fatal(err)
	}
	const ready = "ready\n"
	testcluster.Await(h.b.t, time.Minute, func() error {
		b, err := os.ReadFile(log)
		if err == nil && string(b) != ready {
			err = fmt.Errorf("%s: %s has not begun: %q", h.Name, what, b)
		}
		return err
	})
	return func() (l Load) {
		h.b.t.Helper()
		p.end(h, what, syscall.SIGTERM)
		b, err := os.ReadFile(log)
		if err == nil {
			err = json.Unmarshal(bytes.TrimPrefix(b, []byte(ready)), &l)
		}
		if err != nil {
			h.b.t.Fatalf("%s: %v\n%s", what, err, b)
		}
		return l
	}
}

// Crowd is Host.Crowd from within a task.
func (s *Server) Crowd(address string, n int) (end func() (Load, error), err error) {
	c, err := net.DialTimeout("unix", s.socket, 10*time.Second)
	if err != nil {
		return nil, err
	}
	r := bufio.NewReader(c)
	_, err = fmt.Fprintln(c, "crowd", address, n)
	if err == nil {
		_ = c.SetReadDeadline(time.Now().Add(time.Minute + time.Duration(n)*20*time.Millisecond))
		_, err = r.ReadString('\n') // that all are open
	}
	if err != nil {
		c.Close()
		return nil, err
	}
	return func() (l Load, err error) {
		defer c.Close()
		_ = c.SetDeadline(time.Now().Add(time.Minute))
		if _, err := fmt.Fprintln(c, "end"); err != nil {
			return l, err
		}
		text, err := result(r)
		if err == nil {
			err = json.Unmarshal([]byte(text), &l)
		}
		return l, err
	}, nil
}

// Serve starts a server of echo on the host itself, as a program that has nothing to do with the
// daemon.
func (h *Host) Serve(name string, ports ...string) {
	h.b.t.Helper()
	var p program
	err := p.start(h, "echo "+name, Program{Path: EchoPath, Argv: append([]string{"echo", "serve", name}, ports...), Env: []string{"ECHO_DEAF=1"}, Log: filepath.Join(h.dir, "echo-"+name)})
	if err != nil {
		h.b.t.Fatal(err)
	}
}
