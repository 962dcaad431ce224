package names

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miekg/dns"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"warden/api"
	"warden/internal/netns"
	"warden/internal/sandbox"
	"warden/network/vetted"
	"warden/test/testcluster"
	"warden/test/wire"
)

// childPid returns the PID of this process's DNS child, or 0 if it has none.
func childPid() int {
	all, _ := filepath.Glob("/proc/[0-9]*")
	for _, dir := range all {
		args, _ := os.ReadFile(dir + "/cmdline")
		status, _ := os.ReadFile(dir + "/status")
		if strings.Contains(string(args), sandbox.DNS.Verb) && strings.Contains(string(status), fmt.Sprintf("\nPPid:\t%d\n", os.Getpid())) {
			pid, _ := strconv.Atoi(filepath.Base(dir))
			return pid
		}
	}
	return 0
}

// signalChild returns when the child is stopped or dead.
func signalChild(t *testing.T, signal unix.Signal) (pid int) {
	t.Helper()
	if pid = childPid(); pid == 0 {
		t.Fatal("no child runs")
	}
	if err := unix.Kill(pid, signal); err != nil {
		t.Fatal(err)
	}
	// fails if it was reaped
	_ = unix.Waitid(unix.P_PID, pid, &unix.Siginfo{}, unix.WSTOPPED|unix.WEXITED|unix.WNOWAIT, nil)
	return pid
}

func (c *cluster) serve(task *api.Task) namespace {
	c.t.Helper()
	ns := newNamespace(c.t)
	if err := c.confined.Serve(task, ns.path()); err != nil {
		c.t.Fatal(err)
	}
	return ns
}

// expect sends one query over each protocol, and never repeats it.
func (n namespace) expect(t testing.TB, name, want string) {
	t.Helper()
	for _, protocol := range protocols {
		var r *dns.Msg
		var err error
		client := dns.Client{Net: protocol, Timeout: time.Minute}
		n.do(t, func() { r, _, err = client.Exchange(new(dns.Msg).SetQuestion(name, dns.TypeA), "127.0.0.11:53") })
		if err != nil || summary(r) != want {
			t.Fatalf("A %s over %s = %v, %v, want %q", name, protocol, r, err, want)
		}
	}
}

func (c *cluster) moveWeb(address string) {
	web := &api.ServiceEndpoint{ServiceId: id("web"), Name: "web", VirtualIp: address}
	c.take(&api.NetworkSet{Index: 2, Scopes: []*api.NetworkScope{{Id: id("front"), PutServices: []*api.ServiceEndpoint{web}}}})
}

func TestAChildIsReplacedAndNoQueryIsLost(t *testing.T) {
	c := newTimedCluster(t, resolvConf(t, "127.0.0.1"), sandbox.Timing{Probe: 100 * time.Millisecond, Answer: 3 * time.Second, Idle: 1})
	c.confined.outside.port = newUpstream(t, "127.0.0.1", 0, give(1)).port
	ns := c.serve(taskIn("asker", "", "front", "back"))
	ns.expect(t, "signed.", "192.0.2.0")
	c.confined.Reserve(vetted.NewCharter(&api.PlaneCharter{Orders: []*api.ServiceSpec{{Name: "signed"}}}))
	c.take(&api.NetworkSet{Index: 2, Scopes: []*api.NetworkScope{{Id: id("back"), Dropped: true},
		{Id: id("front"), RemoveServices: []string{id("blog")}, RemoveTasks: []string{id("web1")}}}})
	check := func() {
		t.Helper()
		for name, want := range map[string]string{"signed.": "NXDOMAIN", "db.": "192.0.2.0", "blog.": "192.0.2.0", "tasks.web.": "10.192.0.3",
			"9.9.192.10.in-addr.arpa.": "NXDOMAIN"} {
			ns.expect(t, name, want)
		}
		if err := sandbox.DNS.Check(childPid()); err != nil {
			t.Error(err)
		}
	}
	check()
	for _, signal := range []unix.Signal{unix.SIGKILL, unix.SIGSTOP} {
		was := signalChild(t, signal)
		if check(); childPid() == was {
			t.Errorf("the child is the same after %v", signal)
		}
	}
	c.confined.Stop(id("asker"))
	testcluster.Until(t, "the child ends after its last task", func() bool { return childPid() == 0 })
	c.moveWeb("10.200.0.9")
	c.serve(taskIn("next", "", "front")).expect(t, "web.", "10.200.0.9")
}

// The child is never replaced here, so the test times out if the calls wait for it.
func TestAHungChildHoldsUpNoCaller(t *testing.T) {
	c := newTimedCluster(t, "", sandbox.Timing{Answer: time.Hour})
	c.serve(taskIn("asker", "", "front")).expect(t, "web.", "10.200.0.1")
	pid := signalChild(t, unix.SIGSTOP)
	for i := range 2000 {
		c.moveWeb(fmt.Sprint("10.200.1.", i%100))
	}
	c.confined.Stop(id("asker"))
	moved := c.serve(taskIn("asker", "", "front"))
	if err := unix.Kill(pid, unix.SIGCONT); err != nil {
		t.Fatal(err)
	}
	moved.expect(t, "web.", "10.200.1.99")
}

func TestSourcePortsAreFreshAndStopClosesAllSockets(t *testing.T) {
	c := newCluster(t, "")
	c.confined.outside.port = 5353
	task := taskIn("asker", "", "front")
	task.Spec.Container = &api.Container{DnsServers: []string{"127.0.0.2"}}
	ns := c.serve(task)
	var mu sync.Mutex
	ports := map[int]bool{}
	ns.do(t, func() {
		newUpstream(t, "127.0.0.2", 5353, func(w dns.ResponseWriter, q *dns.Msg) {
			if from, ok := w.RemoteAddr().(*net.UDPAddr); ok {
				mu.Lock()
				ports[from.Port] = true
				mu.Unlock()
			}
			give(1)(w, q)
		})
	})
	for range 100 {
		ns.expect(t, "example.org.", "192.0.2.0")
	}
	udpSockets := func() int {
		var table []byte
		ns.do(t, func() { table, _ = os.ReadFile("/proc/thread-self/net/udp") })
		return strings.Count(string(table), "\n") - 1
	}
	testcluster.Until(t, "the spare sockets expire", func() bool { return udpSockets() == 2 })
	for range 4 {
		ns.expect(t, "example.org.", "192.0.2.0")
	}
	if c.confined.Stop(task.Id); udpSockets() != 1 {
		t.Error("after Stop(), the namespace has UDP sockets other than the resolver's")
	}
	mu.Lock()
	defer mu.Unlock()
	if len(ports) < 90 {
		t.Errorf("104 queries came from %d ports", len(ports))
	}
}

func TestResolversWithIPv6(t *testing.T) {
	c := newCluster(t, "")
	ns := newNamespace(t)
	ns.do(t, func() {
		address, _ := netlink.ParseAddr("fe80::53/64")
		lo := &netlink.Device{LinkAttrs: netlink.LinkAttrs{Name: "lo", Index: 1}}
		if err := errors.Join(netns.LoopbackUp(), wire.AddIPv6(lo, address)); err != nil {
			t.Error(err)
		}
		c.confined.outside.port = 5353
		newUpstream(t, "[::1]", 5353, give(1))
		newUpstream(t, "[fe80::53%1]", 5353, give(1))
	})
	for _, server := range []string{"::1", "fe80::53%lo", "fe80::53%1"} {
		task := taskIn("asker", "", "front")
		task.Spec.Container = &api.Container{DnsServers: []string{server}}
		if err := c.confined.Serve(task, ns.path()); err != nil {
			t.Fatal(err)
		}
		ns.expect(t, "example.org.", "192.0.2.0")
		c.confined.Stop(task.Id)
	}
}

func TestTheChildFollowsResolvConf(t *testing.T) {
	file := resolvConf(t, "127.0.0.1")
	c := newCluster(t, file)
	c.confined.outside.port = newUpstream(t, "127.0.0.1", 0, give(1)).port
	newUpstream(t, "127.0.0.2", c.confined.outside.port, give(2))
	ns := c.serve(taskIn("asker", "", "front"))
	ns.expect(t, "example.org.", "192.0.2.0") // leaves no spare socket
	writeResolvConf(t, file, "127.0.0.2")
	testcluster.Until(t, "the file is read again", func() bool { return c.confined.outside.current()[0].Addr().String() == "127.0.0.2" })
	ns.expect(t, "example.org.", "192.0.2.0 192.0.2.1")
}

// BenchmarkChange measures how long the change of one task takes to reach the child.
func BenchmarkChange(b *testing.B) {
	for _, size := range []int{100, 100_000} {
		b.Run(fmt.Sprint(size), func(b *testing.B) {
			c := newCluster(b, "")
			scope := &api.NetworkScope{Id: id("front")}
			for i := range size {
				scope.PutTasks = append(scope.PutTasks, &api.TaskEndpoint{TaskId: id(fmt.Sprint("t", 100_000+i)), ServiceId: id("web"),
					Address: fmt.Sprintf("10.%d.%d.%d", 193+i>>16, i>>8&255, i&255), Ready: true})
			}
			set := &api.NetworkSet{Index: 2, Scopes: []*api.NetworkScope{scope}}
			c.take(set)
			began := time.Now()
			c.serve(taskIn("asker", "", "front")).expect(b, "web.", "10.200.0.1")
			first := time.Since(began)
			scope.PutTasks = scope.PutTasks[:1]
			for b.Loop() {
				c.take(set)
			}
			b.ReportMetric(first.Seconds(), "s/first-answer")
		})
	}
}

func TestABadRequestGetsNoSocket(t *testing.T) {
	c := newCluster(t, resolvConf(t, "127.0.0.1"))
	for request, isMalformed := range map[string]bool{"": true, "\x00\x00": true, "\x02\x00\x01": true, "\x00\x00\xff": true,
		"\x00\x00\x01" + strings.Repeat("x", 1000): true, "\x00\x01\x01": false, "\x00\x00\x01unknown": false} {
		if m, err := c.confined.supply([]byte(request)); len(m.Files) > 0 || (err != nil) != isMalformed {
			t.Errorf("supply(%q) = %v, %v", request, m, err)
		}
	}
}

func TestTheChildGetsOnlyChangedNames(t *testing.T) {
	c := newCluster(t, "")
	d, err := c.state.Take(&api.NetworkSet{Index: 2, Settings: &api.NetworkSettings{Zone: "private"}, Scopes: []*api.NetworkScope{
		{Id: "peers/private", PutPeers: []*api.NetworkPeer{{NodeId: "private"}}},
		{Id: "ports/private", PutServices: []*api.ServiceEndpoint{{Name: "private"}}},
		{Id: id("front"), RemoveTasks: []string{id("web1")}}}})
	got := changes(&c.state, d).String()
	if err != nil || strings.Contains(got, "private") || strings.Count(got, "web") != 1 {
		t.Errorf("changes() = %s, %v, want only the removal of web1", got, err)
	}
}
