package names

import (
	"net"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"warden/internal/fairshare"
)

// FuzzQuery checks that the answer to any input matches the query, fits into a datagram, and
// reveals nothing about other networks.
func FuzzQuery(f *testing.F) {
	c := newCluster(f, "")
	client := newClient(c.server, taskIn("asker", "10.192.3.2", "back"))
	f.Cleanup(client.close)
	for _, name := range []string{"db.", "tasks.db.", "hidden.", "2.2.192.10.in-addr.arpa.", "a." + strings.Repeat("b.", 100), `\000\.x.`} {
		q := new(dns.Msg).SetQuestion(name, dns.TypeA)
		b, err := q.Pack()
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
		f.Add(b[:len(b)-3])
		b, _ = q.SetEdns0(65535, true).Pack()
		f.Add(b)
	}
	loop := "\x12\x34\x01\x00\x00\x01\x00\x00\x00\x00\x00\x00"
	// The name is a compression pointer to itself.
	f.Add([]byte(loop + "\xc0\x0c\x00\x01\x00\x01"))
	// The name is a loop that grows with each round.
	f.Add([]byte(loop + "\x01a\xc0\x0c\x00\x01\x00\x01"))
	// The header claims more records than the message has.
	f.Add([]byte("\x12\x34\x01\x00\xff\xff\xff\xff\xff\xff\xff\xff\x00\x00\x01\x00\x01"))
	// The message is a response.
	f.Add([]byte("\x12\x34\x81\x80\x00\x01\x00\x00\x00\x00\x00\x00\x00\x00\x01\x00\x01"))
	f.Fuzz(func(t *testing.T, query []byte) {
		if len(query) > queryMax {
			return
		}
		v := client.judge(query, dns.MinMsgSize)
		if v.outside != nil {
			t.Fatal("a task without a way out has one")
		}
		if v.answer == nil {
			if len(query) >= 12 && query[2]&0x80 == 0 {
				t.Fatal("a query without an answer")
			}
			return
		}
		var r dns.Msg
		if err := r.Unpack(v.answer); err != nil {
			t.Fatalf("the answer does not parse: %v", err)
		}
		if !r.Response || v.answer[0] != query[0] || v.answer[1] != query[1] || len(v.answer) > datagramMax {
			t.Fatalf("%d bytes: %v", len(v.answer), r)
		}
		for _, a := range r.Answer {
			if s := a.String(); strings.Contains(s, "hidden") || strings.Contains(s, "10.192.2.2") {
				t.Fatalf("an answer about another network: %s", s)
			}
		}
	})
}

// TestFlood checks that a task that floods the server with queries and connections gets only a
// limited share of its resources, and that another task still gets answers.
func TestFlood(t *testing.T) {
	u := newUpstream(t, "127.0.0.1", 0, func(w dns.ResponseWriter, q *dns.Msg) {
		if q.Question[0].Name == "good." {
			give(1)(w, q)
		}
	})
	c := newCluster(t, resolvConf(t, "127.0.0.1"))
	c.server.outside.port = u.port
	flooding, quiet := newNamespace(t), newNamespace(t)
	for ns, name := range map[namespace]string{flooding: "flooding", quiet: "quiet"} {
		if err := c.server.Serve(taskIn(name, "", "front"), ns.path()); err != nil {
			t.Fatal(err)
		}
	}
	before := runtime.NumGoroutine()
	const attempts = 600
	query, _ := new(dns.Msg).SetQuestion("bad.", dns.TypeA).Pack()
	var conns []net.Conn
	defer func() {
		for _, c := range conns {
			c.Close()
		}
	}()
	flooding.do(t, func() {
		udp, err := net.Dial("udp", "127.0.0.11:53")
		if err != nil {
			t.Error(err)
			return
		}
		conns = append(conns, udp)
		for range attempts {
			_, _ = udp.Write(query)
			if c, err := net.DialTimeout("tcp", "127.0.0.11:53", time.Second); err == nil {
				conns = append(conns, c)
			}
		}
	})
	const share = connsMax/16 + 1
	if n := runtime.NumGoroutine() - before; n > 2*share+100 {
		t.Errorf("%d goroutines for one task", n)
	}
	for _, protocol := range []string{"udp", "tcp"} {
		for _, name := range []string{"web.", "good."} {
			client := dns.Client{Net: protocol, Timeout: 4 * time.Second}
			var r *dns.Msg
			var err error
			quiet.do(t, func() { r, _, err = client.Exchange(new(dns.Msg).SetQuestion(name, dns.TypeA), "127.0.0.11:53") })
			if err != nil || len(r.Answer) != 1 {
				t.Errorf("%s over %s beside a flood: %v %v", name, protocol, r, err)
			}
		}
	}
	c.server.Stop("") // stopping an unknown task is a no-op
	// The server frees a place in its pool only after it has sent the answer. The quiet task may
	// therefore hold places until the task is stopped.
	c.server.Stop(id("quiet"))
	c.server.Stop(id("flooding"))
	for _, p := range []*fairshare.Pool{&c.server.queries, &c.server.conns} {
		if p.Used() > 0 {
			t.Errorf("after the tasks %d of %d are in use", p.Used(), p.Size)
		}
	}
}

// TestPace checks that occasional work never has to pause, and that continuous work is limited to
// half of the time.
func TestPace(t *testing.T) {
	var p pace
	now := time.Unix(1000, 0)
	for range 1000 {
		if d := p.done(time.Millisecond, now); d != 0 {
			t.Fatalf("rests for %v", d)
		}
		now = now.Add(3 * time.Millisecond)
	}
	began, worked := now, time.Duration(0)
	for range 10000 {
		now = now.Add(10 * time.Microsecond)
		worked += 10 * time.Microsecond
		now = now.Add(p.done(10*time.Microsecond, now))
	}
	if took := now.Sub(began) + burst; took < 2*worked-time.Millisecond {
		t.Errorf("%v of work took %v", worked, took)
	}
}
