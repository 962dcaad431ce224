package names

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miekg/dns"

	"warden/api"
)

// upstream is a fake external resolver on a loopback address. It counts the queries that it
// receives.
type upstream struct {
	asked atomic.Int32
	port  uint16
}

// newUpstream starts a resolver on UDP and TCP that handles queries with answer. If port is 0, it
// picks a free port.
func newUpstream(t *testing.T, ip string, port uint16, answer func(w dns.ResponseWriter, q *dns.Msg)) *upstream {
	t.Helper()
	u := &upstream{}
	l, err := net.Listen("tcp", fmt.Sprintf("%s:%d", ip, port))
	if err != nil {
		t.Fatal(err)
	}
	u.port = uint16(l.Addr().(*net.TCPAddr).Port)
	p, err := net.ListenPacket("udp", fmt.Sprintf("%s:%d", ip, u.port))
	if err != nil {
		t.Fatal(err)
	}
	handler := dns.HandlerFunc(func(w dns.ResponseWriter, q *dns.Msg) {
		u.asked.Add(1)
		answer(w, q)
	})
	for _, s := range []*dns.Server{{Listener: l, Handler: handler}, {PacketConn: p, Handler: handler}} {
		started := make(chan struct{})
		s.NotifyStartedFunc = func() { close(started) }
		go func() { _ = s.ActivateAndServe() }() // ends with Shutdown
		<-started
		t.Cleanup(func() { _ = s.Shutdown() })
	}
	return u
}

// give returns a handler that answers with n addresses, truncated to the size that the client
// accepts.
func give(n int) func(dns.ResponseWriter, *dns.Msg) {
	return func(w dns.ResponseWriter, q *dns.Msg) {
		r := new(dns.Msg).SetReply(q)
		for i := range n {
			r.Answer = append(r.Answer, &dns.A{Hdr: header(q.Question[0].Name, dns.TypeA), A: net.IPv4(192, 0, 2, byte(i))})
		}
		size := dns.MaxMsgSize
		if w.LocalAddr().Network() == "udp" {
			size = dns.MinMsgSize
			if opt := q.IsEdns0(); opt != nil {
				size = int(opt.UDPSize())
			}
		}
		r.Truncate(size)
		_ = w.WriteMsg(r)
	}
}

func silent(dns.ResponseWriter, *dns.Msg) {}

func fail(w dns.ResponseWriter, q *dns.Msg) {
	_ = w.WriteMsg(new(dns.Msg).SetRcode(q, dns.RcodeServerFailure))
}

func resolvConf(t *testing.T, ips ...string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "resolv.conf")
	writeResolvConf(t, path, ips...)
	return path
}

func writeResolvConf(t *testing.T, path string, ips ...string) {
	t.Helper()
	if err := os.WriteFile(path, []byte("search example\nnameserver "+strings.Join(ips, "\nnameserver ")+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
}

// TestOutside checks that queries for external names are forwarded to the node's resolver, except
// for a task whose networks are all internal.
func TestOutside(t *testing.T) {
	u := newUpstream(t, "127.0.0.1", 0, give(100))
	c := newCluster(t, resolvConf(t, "127.0.0.1"))
	c.confined.outside.port = u.port
	ask := func(ns namespace, protocol, name string, edns uint16) string {
		t.Helper()
		q := new(dns.Msg).SetQuestion(name, dns.TypeA)
		if edns > 0 {
			q.SetEdns0(edns, false)
		}
		client := dns.Client{Net: protocol, UDPSize: 4096, Timeout: 10 * time.Second}
		var r *dns.Msg
		var err error
		ns.do(t, func() { r, _, err = client.Exchange(q, "127.0.0.11:53") })
		if err != nil {
			t.Fatalf("%s over %s: %v", name, protocol, err)
		}
		cut := ""
		if r.Truncated {
			cut = " cut"
		}
		return fmt.Sprintf("%s %d%s", dns.RcodeToString[r.Rcode], len(r.Answer), cut)
	}
	free, closed, alone := newNamespace(t), newNamespace(t), newNamespace(t)
	for ns, task := range map[namespace][]string{free: {"front", "back"}, closed: {"back"}, alone: nil} {
		if err := c.confined.Serve(taskIn(fmt.Sprint("task", ns.Fd()), "", task...), ns.path()); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct {
		ns             namespace
		protocol, name string
		edns           uint16
		want           string
		asked          int32
	}{
		{free, "udp", "example.org.", 0, "NOERROR 30 cut", 1},
		{free, "tcp", "example.org.", 0, "NOERROR 100", 1},
		{free, "udp", "example.org.", 4096, "NOERROR 100", 1},
		{free, "udp", "web.", 0, "NOERROR 1", 0}, // the cluster's name wins
		{free, "udp", "hidden.", 4096, "NOERROR 100", 1},
		{closed, "udp", "secret.example.org.", 0, "REFUSED 0", 0},
		{closed, "tcp", "secret.example.org.", 0, "REFUSED 0", 0},
		{closed, "udp", "db.", 0, "NOERROR 2", 0},
		{alone, "udp", "example.org.", 4096, "NOERROR 100", 1},
	} {
		before := u.asked.Load()
		if got := ask(c.ns, c.protocol, c.name, c.edns); got != c.want {
			t.Errorf("%s over %s, EDNS %d = %s, want %s", c.name, c.protocol, c.edns, got, c.want)
		}
		if n := u.asked.Load() - before; n != c.asked {
			t.Errorf("%s over %s: the resolver was asked %d times, want %d", c.name, c.protocol, n, c.asked)
		}
	}
}

// TestOwnResolvers checks that the DNS servers in a task's spec replace the node's resolvers. They
// must be queried from the task's namespace, so a server with the same address on the node receives
// nothing.
func TestOwnResolvers(t *testing.T) {
	node := newUpstream(t, "127.0.0.2", 0, give(1))
	c := newCluster(t, resolvConf(t, "127.0.0.2"))
	c.confined.outside.port = node.port
	ns, task := newNamespace(t), taskIn("asker", "", "front")
	// The first address is Warden's own server, which must be skipped.
	task.Spec.Container = &api.Container{DnsServers: []string{"127.0.0.11", "127.0.0.2"}}
	if err := c.confined.Serve(task, ns.path()); err != nil {
		t.Fatal(err)
	}
	ask := func(protocol string) (r *dns.Msg, err error) {
		client := dns.Client{Net: protocol, Timeout: 10 * time.Second}
		ns.do(t, func() {
			r, _, err = client.Exchange(new(dns.Msg).SetQuestion("example.org.", dns.TypeA), "127.0.0.11:53")
		})
		return r, err
	}
	for _, protocol := range []string{"udp", "tcp"} {
		if r, err := ask(protocol); err != nil || r.Rcode != dns.RcodeServerFailure || node.asked.Load() != 0 {
			t.Errorf("over %s without a server in the task's network: %v, %v; the node's was asked %d times", protocol, r, err, node.asked.Load())
		}
	}
	var own *upstream
	ns.do(t, func() { own = newUpstream(t, "127.0.0.2", node.port, give(2)) })
	for i, protocol := range []string{"udp", "tcp"} {
		if r, err := ask(protocol); err != nil || len(r.Answer) != 2 || own.asked.Load() != int32(i+1) || node.asked.Load() != 0 {
			t.Errorf("over %s: %v, %v; the task's server was asked %d times, the node's %d times", protocol, r, err, own.asked.Load(), node.asked.Load())
		}
	}
}

// TestResolvers checks that the next resolver is tried when one fails, and that a change of
// resolv.conf takes effect.
func TestResolvers(t *testing.T) {
	good := newUpstream(t, "127.0.0.1", 0, give(1))
	newUpstream(t, "127.0.0.2", good.port, fail)
	newUpstream(t, "127.0.0.3", good.port, silent)
	// This resolver sends answers that do not match the query.
	newUpstream(t, "127.0.0.4", good.port, func(w dns.ResponseWriter, q *dns.Msg) {
		r := new(dns.Msg).SetReply(q)
		r.Id++
		_ = w.WriteMsg(r)
		r = new(dns.Msg).SetQuestion("evil.", dns.TypeA)
		r.Id, r.Response = q.Id, true
		_ = w.WriteMsg(r)
	})
	q := new(dns.Msg).SetQuestion("example.org.", dns.TypeA)
	ask := func(r *resolvers, protocol string, patience time.Duration) string {
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		var m dns.Msg
		if err := m.Unpack(forwarder{r.dial, 100 * time.Millisecond}.ask(ctx, protocol, q)); err != nil || m.Id != q.Id || !m.Response {
			t.Fatalf("an answer that is none: %v %v", err, m)
		}
		return fmt.Sprint(dns.RcodeToString[m.Rcode], len(m.Answer))
	}
	for _, c := range []struct {
		ips  []string
		want string
	}{
		{[]string{"127.0.0.2", "127.0.0.1"}, "NOERROR1"},
		{[]string{"127.0.0.3", "127.0.0.1"}, "NOERROR1"},
		{[]string{"127.0.0.4", "127.0.0.5", "127.0.0.1"}, "NOERROR1"}, // nothing listens on .5
		{[]string{"127.0.0.2", "127.0.0.2"}, "SERVFAIL0"},
	} {
		r := &resolvers{file: resolvConf(t, c.ips...), port: good.port}
		for _, protocol := range []string{"udp", "tcp"} {
			if got := ask(r, protocol, time.Minute); got != c.want {
				t.Errorf("%v over %s = %s, want %s", c.ips, protocol, got, c.want)
			}
		}
	}
	r := &resolvers{file: resolvConf(t, "127.0.0.3"), port: good.port}
	if got := ask(r, "udp", 50*time.Millisecond); got != "SERVFAIL0" {
		t.Errorf("no answer in time = %s", got)
	}
	writeResolvConf(t, r.file, "127.0.0.1")
	r.read = r.read.Add(-fresh)
	if got := ask(r, "udp", time.Minute); got != "NOERROR1" {
		t.Errorf("after a change of the file = %s", got)
	}
	if got := r.current(); !slices.Equal(got, r.list) || len(got) != 1 {
		t.Errorf("resolvers = %v", got)
	}
}

// The first resolver answers only after the second one was asked.
func TestALateAnswerCounts(t *testing.T) {
	asked := make(chan struct{}, 1)
	late := newUpstream(t, "127.0.0.1", 0, func(w dns.ResponseWriter, q *dns.Msg) {
		<-asked
		give(1)(w, q)
	})
	newUpstream(t, "127.0.0.2", late.port, func(dns.ResponseWriter, *dns.Msg) { asked <- struct{}{} })
	r := &resolvers{file: resolvConf(t, "127.0.0.1", "127.0.0.2"), port: late.port}
	for _, protocol := range protocols {
		if answer := (forwarder{r.dial, 0}).ask(t.Context(), protocol, new(dns.Msg).SetQuestion("example.org.", dns.TypeA)); !isGood(answer) {
			t.Errorf("ask() over %s = %x, want the late answer", protocol, answer)
		}
	}
}
