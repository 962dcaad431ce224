package names

import (
	"testing"

	"github.com/miekg/dns"

	"warden/api"
)

// TestCertifiedNames checks that the host name of a service leads to that service or nowhere,
// whatever names the other services have.
func TestCertifiedNames(t *testing.T) {
	const host, searched = "api.shop.svc.warden.internal", "api.shop.svc.warden.internal.example.org"
	c := newCluster(t, "")
	asker := newClient(c.server, taskIn("asker", "10.192.3.2", "front", "back"))
	defer asker.close()
	ask := func(answers map[string]string) {
		t.Helper()
		for name, want := range answers {
			var r dns.Msg
			query, _ := new(dns.Msg).SetQuestion(name+".", dns.TypeA).Pack()
			if v := asker.judge(query, dns.MinMsgSize); v.outside != nil {
				t.Errorf("A %s is forwarded, want %q", name, want)
			} else if err := r.Unpack(v.answer); err != nil || summary(&r) != want {
				t.Errorf("A %s = %q, %v, want %q", name, summary(&r), err, want)
			}
		}
	}
	c.take(&api.NetworkSet{Index: 2, Scopes: []*api.NetworkScope{{
		Id: id("front"), Index: 2,
		PutServices: []*api.ServiceEndpoint{
			{ServiceId: id("named"), Name: host, VirtualIp: "10.200.0.4"},
			{ServiceId: id("hyphen"), Name: "shop-api", Aliases: []string{host, searched}, VirtualIp: "10.200.0.5"},
		},
		PutTasks: []*api.TaskEndpoint{{TaskId: id("blog1"), ServiceId: id("blog"), Hostname: host, Address: "10.192.0.9"}},
	}, {
		Id: id("back"), Index: 2, PutServices: []*api.ServiceEndpoint{{ServiceId: id("api"), Name: "Shop_API", VirtualIp: "10.200.0.33"}},
	}}})
	ask(map[string]string{
		host: "10.200.0.33", "API.Shop.svc.warden.internal.back": "10.200.0.33", host + ".front": "NXDOMAIN", searched: "NXDOMAIN",
		"shop-api.svc.warden.internal": "10.200.0.5", "db.svc.warden.internal": "10.192.1.2 10.192.1.3",
		"hidden.svc.warden.internal": "NXDOMAIN", "www.svc.warden.internal": "NXDOMAIN",
	})
	c.take(&api.NetworkSet{Index: 3, Scopes: []*api.NetworkScope{{Id: id("back"), Index: 3, RemoveServices: []string{id("api")}}}})
	ask(map[string]string{host: "NXDOMAIN"})
}
