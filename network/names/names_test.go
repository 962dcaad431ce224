package names

import (
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"warden/api"
	"warden/internal/sandbox"
	"warden/network"
)

// id returns an ID that begins with s.
func id(s string) string { return s + strings.Repeat("0", 25-len(s)) }

// cluster is a server of each kind and their network state: three networks with their services and
// tasks.
type cluster struct {
	t        testing.TB
	state    network.State
	server   *Server
	confined *Confined
}

func newCluster(t testing.TB, resolvers string) *cluster {
	return newTimedCluster(t, resolvers, sandbox.Timing{})
}

func newTimedCluster(t testing.TB, resolvers string, timing sandbox.Timing) *cluster {
	s := New(Config{Log: slog.New(slog.DiscardHandler), Resolvers: resolvers})
	t.Cleanup(s.Close)
	c := &cluster{t: t, server: s, confined: newConfined(Config{Log: slog.New(slog.NewTextHandler(t.Output(), nil)), Resolvers: resolvers}, timing)}
	t.Cleanup(c.confined.Close)
	c.take(&api.NetworkSet{
		Index: 1, Settings: &api.NetworkSettings{Zone: "default", Pools: []string{"10.192.0.0/12"}},
		Scopes: []*api.NetworkScope{{
			Id: id("front"), Whole: true, Network: &api.Network{Id: id("front"), Name: "front"},
			PutServices: []*api.ServiceEndpoint{
				{ServiceId: id("web"), Name: "web", Aliases: []string{"www", "site"}, VirtualIp: "10.200.0.1"},
				{ServiceId: id("blog"), Name: "blog", Aliases: []string{"site", "web"}, VirtualIp: "10.200.0.2"},
				{ServiceId: id("sly"), Name: "tasks.web", VirtualIp: "10.200.0.3"},
			},
			PutTasks: []*api.TaskEndpoint{
				{TaskId: id("web1"), ServiceId: id("web"), Address: "10.192.0.2", Ready: true},
				{TaskId: id("web2"), ServiceId: id("web"), Address: "10.192.0.3", Ready: true},
				{TaskId: id("web3"), ServiceId: id("web"), Address: "10.192.0.4"},
			},
		}, {
			Id: id("back"), Whole: true, Network: &api.Network{Id: id("back"), Name: "back", Internal: true},
			PutServices: []*api.ServiceEndpoint{
				{ServiceId: id("db"), Name: "db", Aliases: []string{"sql.example"}},
				{ServiceId: id("idle"), Name: "idle"},
			},
			PutTasks: []*api.TaskEndpoint{
				{TaskId: id("db1"), ServiceId: id("db"), Address: "10.192.1.2", Ready: true},
				{TaskId: id("db2"), ServiceId: id("db"), Address: "10.192.1.3", Ready: true},
			},
		}, {
			Id: id("other"), Whole: true, Network: &api.Network{Id: id("other"), Name: "other"},
			PutServices: []*api.ServiceEndpoint{{ServiceId: id("hidden"), Name: "hidden", VirtualIp: "10.200.0.65"}},
			PutTasks:    []*api.TaskEndpoint{{TaskId: id("hidden1"), ServiceId: id("hidden"), Address: "10.192.2.2", Ready: true}},
		}},
	})
	return c
}

func (c *cluster) take(set *api.NetworkSet) {
	c.t.Helper()
	d, err := c.state.Take(set)
	if err != nil {
		c.t.Fatal(err)
	}
	c.server.Update(&c.state, d)
	c.confined.Update(&c.state, d)
}

func newClient(s *Server, task *api.Task) *client { return s.newClient(profileOf(task, s.outside)) }

// taskIn returns a task in these networks.
func taskIn(name, address string, networks ...string) *api.Task {
	n := &api.TaskNetwork{Mode: api.NetworkMode_NETWORK_MODE_OWN}
	for _, s := range networks {
		n.Networks = append(n.Networks, &api.NetworkAttachment{NetworkId: id(s), NetworkName: s})
	}
	return &api.Task{Id: id(name), Address: address, Spec: &api.TaskSpec{Network: n}}
}

// summary formats an answer as its sorted addresses or names, followed by its error code, if any.
func summary(m *dns.Msg) string {
	var all []string
	for _, r := range m.Answer {
		if r.Header().Ttl != 0 {
			all = append(all, "TTL")
		}
		switch r := r.(type) {
		case *dns.A:
			all = append(all, r.A.String())
		case *dns.PTR:
			all = append(all, r.Ptr)
		default:
			all = append(all, r.String())
		}
	}
	slices.Sort(all)
	if m.Rcode != dns.RcodeSuccess {
		all = append(all, dns.RcodeToString[m.Rcode])
	}
	if m.Truncated {
		all = append(all, "truncated")
	}
	return strings.Join(all, " ")
}

// TestNames checks the answers to each kind of query, sent from a task's namespace over UDP and
// TCP.
func TestNames(t *testing.T) {
	c := newCluster(t, "")
	ns := newNamespace(t)
	asker := taskIn("asker", "10.192.3.2", "front", "back")
	if err := c.confined.Serve(asker, ns.path()); err != nil {
		t.Fatal(err)
	}
	for _, protocol := range []string{"udp", "tcp"} {
		var conn *dns.Conn
		ns.do(t, func() {
			var err error
			if conn, err = dns.DialTimeout(protocol, "127.0.0.11:53", 5*time.Second); err != nil {
				t.Error(err)
			}
		})
		if conn == nil {
			t.FailNow()
		}
		defer conn.Close()
		for _, c := range []struct {
			kind       uint16
			name, want string
		}{
			{dns.TypeA, "web.", "10.200.0.1"},
			{dns.TypeA, "WeB.", "10.200.0.1"},
			{dns.TypeA, "www.", "10.200.0.1"},
			{dns.TypeA, "site.", "10.200.0.1 10.200.0.2"},
			{dns.TypeA, "blog.", "10.200.0.2"},
			{dns.TypeA, "tasks.web.", "10.192.0.2 10.192.0.3"},
			{dns.TypeA, "tasks.www.", "10.192.0.2 10.192.0.3"},
			{dns.TypeA, "web.front.", "10.200.0.1"},
			{dns.TypeA, "tasks.web.front.", "10.192.0.2 10.192.0.3"},
			{dns.TypeA, "web.back.", "REFUSED"},
			{dns.TypeA, "db.", "10.192.1.2 10.192.1.3"},
			{dns.TypeA, "sql.example.", "10.192.1.2 10.192.1.3"},
			{dns.TypeA, "idle.", ""},
			{dns.TypeA, "tasks.idle.", ""},
			{dns.TypeA, "db1000000000.", "10.192.1.2"},
			{dns.TypeA, "asker0000000.", "10.192.3.2"},
			{dns.TypeAAAA, "web.", ""},
			{dns.TypeMX, "web.", ""},
			{dns.TypeHTTPS, "tasks.db.", ""},
			{dns.TypeA, "hidden.", "REFUSED"},
			{dns.TypeA, "hidden.other.", "REFUSED"},
			{dns.TypeA, "tasks.hidden.", "REFUSED"},
			{dns.TypeA, "hidden100000.", "REFUSED"},
			{dns.TypePTR, "1.0.200.10.in-addr.arpa.", "web.front."},
			{dns.TypePTR, "2.1.192.10.in-addr.arpa.", "db1000000000.back."},
			{dns.TypePTR, "2.3.192.10.in-addr.arpa.", "asker0000000."},
			{dns.TypePTR, "2.2.192.10.in-addr.arpa.", "NXDOMAIN"},
			{dns.TypePTR, "1.2.0.192.in-addr.arpa.", "REFUSED"},
		} {
			q := new(dns.Msg).SetQuestion(c.name, c.kind)
			_ = conn.SetDeadline(time.Now().Add(10 * time.Second))
			if err := conn.WriteMsg(q); err != nil {
				t.Fatal(err)
			}
			r, err := conn.ReadMsg()
			if err != nil {
				t.Fatalf("%s %s over %s: %v", dns.TypeToString[c.kind], c.name, protocol, err)
			}
			if got := summary(r); got != c.want || r.Id != q.Id || r.Question[0] != q.Question[0] {
				t.Errorf("%s %s over %s = %q, want %q", dns.TypeToString[c.kind], c.name, protocol, got, c.want)
			}
		}
	}
}

// TestOwnPort checks that a task can listen on port 53 itself, and still gets answers from
// 127.0.0.11.
func TestOwnPort(t *testing.T) {
	c := newCluster(t, "")
	ns := newNamespace(t)
	if err := c.server.Serve(taskIn("asker", "", "front"), ns.path()); err != nil {
		t.Fatal(err)
	}
	var own net.PacketConn
	var answer *dns.Msg
	var err error
	ns.do(t, func() {
		if own, err = net.ListenPacket("udp", ":53"); err == nil {
			client := dns.Client{Timeout: time.Minute}
			answer, _, err = client.Exchange(new(dns.Msg).SetQuestion("web.", dns.TypeA), "127.0.0.11:53")
		}
	})
	if own != nil {
		defer own.Close()
	}
	if err != nil {
		t.Fatal(err)
	}
	if got := summary(answer); got != "10.200.0.1" {
		t.Errorf("beside a server at port 53: %q", got)
	}
}

// TestUpdates checks that answers follow changes at once, even if a task arrives before its service
// or a name moves to another service.
func TestUpdates(t *testing.T) {
	c := newCluster(t, "")
	ask := func(want string) {
		t.Helper()
		client := newClient(c.server, taskIn("asker", "", "front"))
		defer client.close()
		var got []string
		for _, name := range []string{"web.", "tasks.web.", "new."} {
			q, _ := new(dns.Msg).SetQuestion(name, dns.TypeA).Pack()
			var r dns.Msg
			if v := client.judge(q, 512); v.outside != nil {
				got = append(got, name+" outside")
			} else if err := r.Unpack(v.answer); err != nil {
				t.Fatal(err)
			} else {
				got = append(got, name+" "+summary(&r))
			}
		}
		if s := strings.Join(got, "; "); s != want {
			t.Errorf("got  %s\nwant %s", s, want)
		}
	}
	ask("web. 10.200.0.1; tasks.web. 10.192.0.2 10.192.0.3; new. outside")
	c.take(&api.NetworkSet{Index: 2, Scopes: []*api.NetworkScope{{Id: id("front"), Index: 2, PutTasks: []*api.TaskEndpoint{
		{TaskId: id("web1"), ServiceId: id("web"), Address: "10.192.0.2"},
		{TaskId: id("web3"), ServiceId: id("web"), Address: "10.192.0.4", Ready: true},
		{TaskId: id("new1"), ServiceId: id("new"), Address: "10.192.0.5", Ready: true},
	}}}})
	ask("web. 10.200.0.1; tasks.web. 10.192.0.3 10.192.0.4; new. outside")
	c.take(&api.NetworkSet{Index: 3, Scopes: []*api.NetworkScope{{Id: id("front"), Index: 3,
		RemoveServices: []string{id("web")}, RemoveTasks: []string{id("web1"), id("web2"), id("web3")},
		PutServices: []*api.ServiceEndpoint{{ServiceId: id("new"), Name: "new"}, {ServiceId: id("web9"), Name: "web", VirtualIp: "10.200.0.9"}},
	}}})
	ask("web. 10.200.0.9; tasks.web. ; new. 10.192.0.5")
	c.take(&api.NetworkSet{Index: 4, Scopes: []*api.NetworkScope{{Id: id("front"), Dropped: true}}})
	client := newClient(c.server, taskIn("asker", "", "front"))
	defer client.close()
	q, _ := new(dns.Msg).SetQuestion("web.", dns.TypeA).Pack()
	if v := client.judge(q, 512); v.outside != nil {
		t.Error("a task whose network is not known has a way out")
	}
}

// TestManyTasks checks that an answer holds as many addresses as fit, that the selection varies,
// and that an incomplete answer is marked as truncated.
func TestManyTasks(t *testing.T) {
	c := newCluster(t, "")
	var tasks []*api.TaskEndpoint
	for i := range 1000 {
		tasks = append(tasks, &api.TaskEndpoint{TaskId: id(fmt.Sprintf("t%d", 1000+i)), ServiceId: id("db"), Address: fmt.Sprintf("10.193.%d.%d", i/250, i%250), Ready: true})
	}
	c.take(&api.NetworkSet{Index: 2, Scopes: []*api.NetworkScope{{Id: id("back"), Index: 2, PutTasks: tasks}}})
	client := newClient(c.server, taskIn("asker", "", "back"))
	defer client.close()
	for _, c := range []struct {
		room, edns, least, most int
		cut                     bool
	}{
		{512, 0, 28, 31, true},
		{512, 1232, 70, 77, true},
		{512, 65535, 500, 512, true},
		{dns.MaxMsgSize, 0, 1002, 1002, false},
	} {
		q := new(dns.Msg).SetQuestion("tasks.db.", dns.TypeA)
		size := c.room
		if c.edns > 0 {
			q.SetEdns0(uint16(c.edns), false)
			size = c.edns
		}
		b, _ := q.Pack()
		seen := map[string]bool{}
		for range 30 {
			v := client.judge(b, c.room)
			var r dns.Msg
			if err := r.Unpack(v.answer); err != nil {
				t.Fatal(err)
			}
			if n := len(r.Answer); n < c.least || n > c.most || r.Truncated != c.cut || len(v.answer) > size {
				t.Fatalf("room %d, EDNS %d: %d addresses in %d bytes, cut: %v", c.room, c.edns, n, len(v.answer), r.Truncated)
			}
			seen[r.Answer[0].(*dns.A).A.String()] = true
		}
		if len(seen) < 15 {
			t.Errorf("the first of 1002 addresses was one of %d in 30 answers", len(seen))
		}
	}
}

// TestHostname checks that a task can resolve the custom host name that its service gives it.
func TestHostname(t *testing.T) {
	c := newCluster(t, "")
	task := taskIn("asker", "10.192.3.2", "front")
	task.Spec.Container = &api.Container{Hostname: "DB-1.example"}
	client := newClient(c.server, task)
	defer client.close()
	query, err := new(dns.Msg).SetQuestion("db-1.example.", dns.TypeA).Pack()
	if err != nil {
		t.Fatal(err)
	}
	var r dns.Msg
	if err := r.Unpack(client.judge(query, dns.MinMsgSize).answer); err != nil || summary(&r) != "10.192.3.2" {
		t.Errorf("the task's own hostname stands for %q, %v", summary(&r), err)
	}
}
