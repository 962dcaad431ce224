package control_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/control/internal/zones"
	"warden/store"
	"warden/store/storetest"
)

func TestEgressListNeedsItsVersion(t *testing.T) {
	w := newWorldOf(t, warden.EgressVersion-1)
	_, err := call(t.Context(), w.Server, "UpdateZone", &api.UpdateZoneRequest{Reference: "pci", EgressAdd: []string{"10.1.2.3"}})
	wantError(t, "UpdateZone", err, warden.CodeUnsupported, "older managers")
	_, err = call(t.Context(), w.Server, "CreateZone", &api.CreateZoneRequest{Name: "edge", TaskPolicy: &api.TaskPolicy{EgressListed: true}})
	wantError(t, "CreateZone", err, warden.CodeUnsupported, "older managers")
}

// egressWorld has services in the zone default: web and vault on the node new, late on the node
// old, and agent on the host network.
func egressWorld(t *testing.T) *world {
	upgraded, older := linked("new", 1), linked("old", 2)
	upgraded.Description.ApplyVersion, older.Description.ApplyVersion = warden.EgressVersion, warden.EgressVersion-1
	upgraded.Ip = "192.0.2.1"
	stranger := linked("stranger", 3)
	stranger.Zone, stranger.Ip = "pci", "192.0.2.3"
	closed := &api.Network{Id: warden.NewID(), Name: "closed", Zones: []string{"default"}, Internal: true}
	web := storetest.Service("web", "default")
	web.Ports = []*api.PortConfig{{Protocol: api.Protocol_PROTOCOL_TCP, Published: 80, Target: 80}}
	const own = api.NetworkMode_NETWORK_MODE_OWN
	return newWorld(t, slices.Concat([]store.Record{upgraded, older, stranger, closed}, serving(web, own, nil, upgraded),
		serving(storetest.Service("vault", "default"), own, []*api.Network{closed}, upgraded),
		serving(storetest.Service("late", "default"), own, nil, older),
		serving(storetest.Service("agent", "default"), api.NetworkMode_NETWORK_MODE_HOST, nil, upgraded))...)
}

func TestEgressListSaysWhatEscapesIt(t *testing.T) {
	w := egressWorld(t)
	escapes := []string{"of service agent, which use the host network", "of service late on the older node old"}
	for _, c := range []struct {
		request *api.UpdateZoneRequest
		want    []string
	}{
		{&api.UpdateZoneRequest{EgressAdd: []string{"10.1.2.3:5432", "10.1.0.0/16"}}, []string{"has no effect until"}},
		{&api.UpdateZoneRequest{EgressListed: new(true)}, append([]string{"cannot start new ones: agent", "until they are upgraded: "}, escapes...)},
		{&api.UpdateZoneRequest{HostNetworkForbidden: new(false)}, []string{"stays forbidden"}},
		{&api.UpdateZoneRequest{EgressRemove: []string{"10.1.2.3:5432", "10.2.0.1"}},
			[]string{"still allow these: 10.1.2.3:5432/tcp by 10.1.0.0/16", "does not have these: 10.2.0.1"}},
	} {
		c.request.Reference = "default"
		warnings := do[*api.ChangeReply](t, w.Server, "UpdateZone", c.request).Warnings
		for _, want := range c.want {
			if !strings.Contains(fmt.Sprint(warnings), want) {
				t.Errorf("UpdateZone(%v) warns %q, want %q", c.request, warnings, want)
			}
		}
	}
	unwell := zones.EgressEscapes(w.store.View())
	if !slices.EqualFunc(unwell, escapes, strings.Contains) {
		t.Errorf("EgressEscapes() = %q, want %q", unwell, escapes)
	}
	zone := api.Clone(w.store.View().Zone("default"))
	zone.TaskPolicy.ProtectedServices = []*api.ProtectedService{{Name: "agent", HostNetwork: true}}
	storetest.Propose(t, w.store, store.Delete(w.store.View().ServiceByName("agent")), store.Put(zone, zone.Meta.Version))
	if unwell := zones.EgressEscapes(w.store.View()); !slices.EqualFunc(unwell, escapes[1:], strings.Contains) {
		t.Errorf("EgressEscapes() with an allowance = %q, want %q", unwell, escapes[1:])
	}
}

func TestNetworkCheckNamesTheRuleForAnAddress(t *testing.T) {
	w := egressWorld(t)
	do[*api.ChangeReply](t, w.Server, "UpdateZone", &api.UpdateZoneRequest{Reference: "default", EgressListed: new(true),
		EgressAdd: []string{"10.1.2.3:5432", "0.0.0.0/0:443"}, HostPortsAdd: []*api.HostPort{{Protocol: api.Protocol_PROTOCOL_UDP, Port: 8125}}})
	do[*api.ChangeReply](t, w.Server, "UpdateCluster", &api.UpdateClusterRequest{AddressPoolsAdd: []string{"10.64.0.0/12"}})
	for _, c := range []struct{ service, to, problem, note string }{
		{"web", "10.1.2.3:5432", "", "the entry 10.1.2.3:5432/tcp"},
		{"web", "10.1.2.3:443", "", "the entry 0.0.0.0/0:443/tcp"},
		{"web", "10.1.2.3:5432/udp", "--egress-add 10.1.2.3:5432/udp default", ""},
		{"web", "10.1.2.3/icmp", "no entry allows it", ""},
		{"web", "192.0.2.1:443", "only the published ports of node new", ""},
		{"web", "192.0.2.1:80", "", "a published port"},
		{"web", "192.0.2.1:8125/udp", "", "a host port"},
		{"web", "192.0.2.3:443", "", "the entry 0.0.0.0/0:443/tcp"},
		{"web", "192.0.2.3:80", "no entry allows it", ""},
		{"web", "127.0.0.53:53", "loopback", "does not allow 127.0.0.53:53/udp as a resolver"},
		{"web", "169.254.7.7:443", "link-local", ""},
		{"web", "10.64.9.9:443", "within a shared network", ""},
		{"web", "[2001:db8::1]:443", "no IPv6", ""},
		{"vault", "10.1.2.3:5432", "networks are internal", ""},
		{"late", "10.1.2.3:5432", "ignores the egress list", ""},
		{"agent", "10.1.2.3:22", "", "no rule of Warden limits"},
	} {
		request := &api.DiagnoseNetworkRequest{Services: []string{c.service}, Destination: c.to}
		r := do[*api.DiagnoseNetworkReply](t, w.Server, "DiagnoseNetwork", request)
		problems, notes := fmt.Sprint(r.Findings), fmt.Sprint(r.Notes)
		if !strings.Contains(problems, c.problem) || c.problem == "" && len(r.Findings) > 0 || !strings.Contains(notes, c.note) {
			t.Errorf("DiagnoseNetwork(%s, %s) = %v, want the problem %q and the note %q", c.service, c.to, r, c.problem, c.note)
		}
	}
	for _, to := range []string{"db.example:5432", "10.1.2.3", "10.1.0.0/16:80", "10.1.2.3:80-90"} {
		_, err := call(t.Context(), w.Server, "DiagnoseNetwork", &api.DiagnoseNetworkRequest{Services: []string{"web"}, Destination: to})
		wantError(t, "DiagnoseNetwork", err, warden.CodeInvalid, to)
	}
}
