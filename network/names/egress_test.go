package names

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"warden/api"
)

// The second resolver counts only the queries that the first one does not get.
func TestQueriesGoOnlyToListedResolvers(t *testing.T) {
	first := newUpstream(t, "127.0.0.1", 0, give(1))
	second := newUpstream(t, "127.0.0.2", first.port, give(2))
	c := newCluster(t, resolvConf(t, "127.0.0.1", "127.0.0.2"))
	c.confined.outside.port = first.port
	ns := newNamespace(t)
	if err := c.confined.Serve(taskIn("task", "", "front"), ns.path()); err != nil {
		t.Fatal(err)
	}
	ask := func(protocol, name string) string {
		var r *dns.Msg
		var err error
		client := dns.Client{Net: protocol, Timeout: 10 * time.Second}
		if ns.do(t, func() { r, _, err = client.Exchange(new(dns.Msg).SetQuestion(name, dns.TypeA), "127.0.0.11:53") }); err != nil {
			t.Fatal(err)
		}
		return fmt.Sprint(dns.RcodeToString[r.Rcode], " ", len(r.Answer))
	}
	for _, row := range []struct{ entries, udp, tcp string }{
		{"", "REFUSED 0", "REFUSED 0"},
		{"0.0.0.0/0:443", "REFUSED 0", "REFUSED 0"},
		{fmt.Sprintf("127.0.0.2:%d/udp", first.port), "NOERROR 2", "REFUSED 0"},
		{"127.0.0.2", "NOERROR 2", "NOERROR 2"},
	} {
		c.take(&api.NetworkSet{Settings: &api.NetworkSettings{Zone: "default", EgressListed: true, EgressAllowed: strings.Fields(row.entries)}})
		udp, tcp, inside := ask("udp", "outside.example."), ask("tcp", "outside.example."), ask("udp", "web.")
		if udp != row.udp || tcp != row.tcp || inside != "NOERROR 1" {
			t.Errorf("with the list %q, the answers = %s, %s, and %s for a service; want %s, %s", row.entries, udp, tcp, inside, row.udp, row.tcp)
		}
		if barred := c.confined.BarredResolvers(); (barred != nil) != (row.udp == "REFUSED 0") {
			t.Errorf("with the list %q, BarredResolvers() = %v", row.entries, barred)
		}
	}
	if first.asked.Load() != 0 || second.asked.Load() != 3 {
		t.Errorf("the resolvers got %d and %d queries, want 0 and 3", first.asked.Load(), second.asked.Load())
	}
}
