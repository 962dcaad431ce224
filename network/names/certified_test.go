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
	wantAnswers(t, asker, map[string]string{
		host: "10.200.0.33", "API.Shop.svc.warden.internal.back": "10.200.0.33", host + ".front": "NXDOMAIN", searched: "NXDOMAIN",
		"shop-api.svc.warden.internal": "10.200.0.5", "db.svc.warden.internal": "10.192.1.2 10.192.1.3",
		"hidden.svc.warden.internal": "NXDOMAIN", "www.svc.warden.internal": "NXDOMAIN",
	})
	c.take(&api.NetworkSet{Index: 3, Scopes: []*api.NetworkScope{{Id: id("back"), Index: 3, RemoveServices: []string{id("api")}}}})
	wantAnswers(t, asker, map[string]string{host: "NXDOMAIN"})
}

// TestSlotNames follows a slot through a start-first update, beside a service that imitates its
// name in every way.
func TestSlotNames(t *testing.T) {
	const first, second = "x--1.kv.shop.svc.warden.internal", "x--2.kv.shop.svc.warden.internal"
	c := newCluster(t, "")
	successor := taskIn("new", "10.192.0.12", "back")
	successor.ServiceName, successor.Slot = "Shop_kv", 1
	peer, self := newClient(c.server, taskIn("asker", "10.192.3.2", "front", "back")), newClient(c.server, successor)
	defer peer.close()
	defer self.close()
	index := uint64(1)
	take := func(s *api.NetworkScope) {
		index++
		s.Id, s.Index = id("back"), index
		c.take(&api.NetworkSet{Index: index, Scopes: []*api.NetworkScope{s}})
	}
	old := &api.TaskEndpoint{TaskId: id("old"), ServiceId: id("kv"), Slot: "1", Address: "10.192.0.11", AwaitsHealth: true}
	take(&api.NetworkScope{
		PutServices: []*api.ServiceEndpoint{{ServiceId: id("kv"), Name: "Shop_kv"},
			{ServiceId: id("mimic"), Name: "shop_kv_x--2", Aliases: []string{first, second}, VirtualIp: "10.200.0.5"}},
		PutTasks: []*api.TaskEndpoint{old, {TaskId: id("mimic2"), ServiceId: id("mimic"), Slot: "2", Hostname: second, Address: "10.192.0.9"}},
	})
	wantAnswers(t, peer, map[string]string{first: "10.192.0.11", first + ".back": "10.192.0.11", first + ".front": "NXDOMAIN", second: "NXDOMAIN"})

	take(&api.NetworkScope{PutTasks: []*api.TaskEndpoint{{TaskId: id("new"), ServiceId: id("kv"), Slot: "1", Address: "10.192.0.12"}}})
	wantAnswers(t, peer, map[string]string{first: "10.192.0.11 10.192.0.12"})
	wantAnswers(t, self, map[string]string{first: "10.192.0.12"})

	old = api.Clone(old)
	old.Stopping = true
	take(&api.NetworkScope{PutTasks: []*api.TaskEndpoint{old}})
	wantAnswers(t, peer, map[string]string{first: "10.192.0.12"})
	take(&api.NetworkScope{RemoveTasks: []string{id("new")}})
	wantAnswers(t, peer, map[string]string{first: "10.192.0.11"})
	take(&api.NetworkScope{RemoveTasks: []string{id("old")}})
	wantAnswers(t, peer, map[string]string{first: "NXDOMAIN"})
}

// wantAnswers looks up each name, and compares the summary of the answer.
func wantAnswers(t *testing.T, asker *client, answers map[string]string) {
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
