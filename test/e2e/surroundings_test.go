package e2e

import (
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/miekg/dns"

	"warden/internal/netns"
	"warden/test/bed"
)

// corporateAddress is the address of every name in the search domain of corporateDNS.
const corporateAddress = "192.0.2.7"

// corporateDNS gives the host the search domain corp.example, and a DNS server that knows every
// name in it. The server counts the queries for names that begin with "leak".
func corporateDNS(t *testing.T, h *bed.Host, leaks *atomic.Int32) {
	t.Helper()
	conf := filepath.Join(t.TempDir(), "resolv.conf")
	if err := os.WriteFile(conf, []byte("nameserver 127.0.0.1\nsearch corp.example\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	if out, err := h.Run("mount", "--bind", conf, "/etc/resolv.conf"); err != nil {
		t.Fatalf("giving %s a resolv.conf: %v\n%s", h.Name, err, out)
	}
	started := make(chan struct{})
	server := &dns.Server{NotifyStartedFunc: func() { close(started) }, Handler: dns.HandlerFunc(func(w dns.ResponseWriter, q *dns.Msg) {
		ask, r := q.Question[0], new(dns.Msg).SetReply(q)
		r.RecursionAvailable = true
		if strings.HasPrefix(ask.Name, "leak") {
			leaks.Add(1)
		}
		if !strings.HasSuffix(ask.Name, ".corp.example.") {
			r.Rcode = dns.RcodeNameError
		} else if ask.Qtype == dns.TypeA {
			r.Answer = []dns.RR{&dns.A{Hdr: dns.RR_Header{Name: ask.Name, Rrtype: dns.TypeA, Class: dns.ClassINET}, A: net.ParseIP(corporateAddress)}}
		}
		_ = w.WriteMsg(r) // the lookup fails without it
	})}
	err := netns.Do(filepath.Join(h.Root(), "proc/1/ns/net"), func() (err error) {
		server.PacketConn, err = net.ListenPacket("udp", "127.0.0.1:53")
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- server.ActivateAndServe() }() // ends with Shutdown
	select {
	case <-started:
		t.Cleanup(func() { _ = server.Shutdown(); <-ended })
	case err := <-ended:
		t.Fatal(err)
	}
}

// TestTasksAndTheirNodes: on both executors, a task inherits the search domains of its node and can
// name its node. When its node is drained, a single task that starts first loses no request.
func TestTasksAndTheirNodes(t *testing.T) {
	t.Parallel()
	bed.NeedEngine(t)
	const image = "127.0.0.1:5999/warden-bed-echo:1"
	b := bed.New(t)
	client := b.Client("client")
	plain := b.Hosts([]string{"m1", "w2"})
	m, spare, w := plain[0], plain[1], b.Hosts([]string{"w1"}, bed.WithEngine())[0]
	hosts := []*bed.Host{m, w}
	w.Import(image, b.Echo(m, spare, w, client))
	var leaks atomic.Int32
	for _, h := range hosts {
		corporateDNS(t, h, &leaks)
		h.Serve("own-"+h.Name, "82")
	}
	b.Form([]*bed.Host{m}, []*bed.Host{w, spare})
	m.Ctl("node", "update", "--availability", "active", m.Name)
	m.Ctl("zone", "update", "--host-port-add", "82", "--host-port-add", "82/udp", "default")
	m.Ctl("network", "create", "front")
	m.Ctl("network", "create", "--internal", "back")
	programs := map[*bed.Host][]string{m: {"host", bed.EchoPath}, w: {image, "/echo"}}
	for _, h := range hosts {
		for _, network := range []string{"front", "back"} {
			name := network + "-" + h.Name
			m.Ctl(slices.Concat([]string{"service", "create", "--name", name, "--no-resolve-image", "--network", network, "--constraint", "node.hostname==" + h.Name,
				"--host", "node:host-gateway"}, programs[h], []string{"serve", name, "80"})...)
		}
	}
	m.Ctl("service", "create", "--detach=false", "--name", "web", "-p", "80:80", "--update-order", "start-first", "--update-monitor", "1s",
		// a program that is slow to start
		"host", "sh", "-c", "sleep 2; exec "+bed.EchoPath+" serve web 80")

	for _, h := range hosts {
		open, internal := servers(t, hosts, "front-"+h.Name, 1)[0], servers(t, hosts, "back-"+h.Name, 1)[0]
		if got, err := open.Ask("look wiki"); got != corporateAddress {
			t.Errorf("%s looks up wiki = %q, %v, want %s", open.Name, got, err, corporateAddress)
		}
		if got, err := internal.Ask("look leak"); err == nil || leaks.Load() > 0 {
			t.Errorf("%s looks up leak = %q, %v with %d queries outside, want an error and none", internal.Name, got, err, leaks.Load())
		}
		for _, s := range []*bed.Server{open, internal} {
			if got, err := s.Ask("look " + s.Name); err != nil || got == corporateAddress {
				t.Errorf("%s looks up its service = %q, %v, want the virtual IP", s.Name, got, err)
			}
			for _, protocol := range []string{"tcp", "udp"} {
				if a, err := s.Call(protocol, "node:82"); err != nil || a.Server != "own-"+h.Name {
					t.Errorf("%s calls its node by %s = %+v, %v, want the answer of %s", s.Name, protocol, a, err, h.Name)
				}
			}
		}
	}

	callers(t, client, "tcp", w.IP+":80", 1, client.IP)
	from := m
	if len(spare.Servers("web")) > 0 {
		from = spare
	}
	end := client.Load(w.IP + ":80")
	m.Ctl("node", "update", "--availability", "drain", from.Name)
	servers(t, []*bed.Host{from}, "web", 0)
	if l := end(); l.Failures > 0 || len(l.Answers) != 2 {
		t.Errorf("load during the drain: %d failures, answers %v\n%s", l.Failures, l.Answers, strings.Join(l.Failed, "\n"))
	}
}
