package control_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/control/internal/zones"
	"warden/internal/network/egress"
	"warden/policy"
	"warden/store"
	"warden/store/storetest"
)

// egressWorld has services in the zone default: web and vault on the node new, late on the node
// old, and agent on the host network.
func egressWorld(t *testing.T) *world {
	upgraded, older := linked("new", 1), linked("old", 2)
	upgraded.Description.ApplyVersion, older.Description.ApplyVersion = warden.OldestVersion, warden.OldestVersion-1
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
	escapes := []string{"of service agent, which use the host network"}
	for _, c := range []struct {
		request *api.UpdateZoneRequest
		want    []string
	}{
		{&api.UpdateZoneRequest{EgressAdd: []string{"10.1.2.3:5432", "10.1.0.0/16"}}, []string{"has no effect until"}},
		{&api.UpdateZoneRequest{EgressListed: new(true)}, append([]string{"cannot start new ones: agent", "until they are upgraded: old"}, escapes...)},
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
	if unwell := zones.EgressEscapes(w.store.View()); len(unwell) > 0 {
		t.Errorf("EgressEscapes() with an allowance = %q, want none", unwell)
	}
}

func TestEgressListWarnsOfSharesLogServersEnginesAndAbsentNodes(t *testing.T) {
	here, away := linked("here", 1), linked("away", 2)
	files, logs, proxy := storetest.Service("files", "default"), storetest.Service("logs", "default"), storetest.Service("proxy", "default")
	files.Spec.Task.Mounts = []*api.Mount{{Type: api.MountType_MOUNT_TYPE_VOLUME, Target: "/data",
		DriverOptions: map[string]string{"type": "nfs", "device": "nas:/data"}}}
	logs.Spec.Task.LogForward = &api.LogForward{Destination: "tcp://192.0.2.9:514"}
	proxy.Spec.Task.Mounts = []*api.Mount{{Type: api.MountType_MOUNT_TYPE_BIND, Source: "/var/run/docker.sock", Target: "/var/run/docker.sock"}}
	const own = api.NetworkMode_NETWORK_MODE_OWN
	w := newWorld(t, slices.Concat([]store.Record{here, away},
		serving(files, own, nil, here), serving(logs, own, nil, here), serving(proxy, own, nil, here))...)
	w.cluster.liveness = map[string]api.Liveness{here.Id: api.Liveness_LIVENESS_READY}
	update := func(r *api.UpdateZoneRequest) string {
		r.Reference = "default"
		return strings.Join(do[*api.ChangeReply](t, w.Server, "UpdateZone", r).Warnings, "\n") + "\n"
	}
	update(&api.UpdateZoneRequest{BindMountsAdd: []string{"/var/run/docker.sock"}})
	const callers = "if its share lacks one: files, logs\n"
	warnings := update(&api.UpdateZoneRequest{EgressListed: new(true)})
	for _, want := range []string{callers, "until they reach a manager: away, m-", "service proxy, which can start any container"} {
		if !strings.Contains(warnings, want) {
			t.Errorf("closing the zone warns %q, want %q", warnings, want)
		}
	}
	if warnings := update(&api.UpdateZoneRequest{EgressAdd: []string{"192.0.2.9:514"}}); strings.Contains(warnings, callers) {
		t.Errorf("a new entry warns %q, want nothing about shares", warnings)
	}
	if warnings := update(&api.UpdateZoneRequest{EgressRemove: []string{"192.0.2.9:514"}}); !strings.Contains(warnings, callers) {
		t.Errorf("removing an entry warns %q, want %q", warnings, callers)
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
		{"web", "127.0.0.53:53", "service update --host-add NAME:host-gateway web", "does not allow 127.0.0.53:53/udp as a resolver"},
		{"web", "169.254.7.7:443", "link-local", ""},
		{"web", "10.64.9.9:443", "within a shared network", ""},
		{"web", "[2001:db8::1]:443", "no IPv6", ""},
		{"vault", "10.1.2.3:5432", "networks are internal", ""},
		{"late", "10.1.2.3:5432", "may not enforce newer rules", ""},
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

func TestNetworkCheckOfADeployerKnowsPortsOfHiddenServices(t *testing.T) {
	node := linked("own", 1)
	node.Ip = "192.0.2.1"
	proxy := storetest.Service("proxy", "pci")
	proxy.Ports = []*api.PortConfig{{Protocol: api.Protocol_PROTOCOL_TCP, Published: 3128, Target: 3128, Zones: []string{"default"}}}
	dan := &api.Operator{Id: warden.NewID(), Name: "dan", Grants: typedGrants("deployer:default"),
		Keys: []*api.OperatorKey{{Id: warden.NewID(), Hash: storetest.Hash(), ExpiresNs: 1 << 62}}}
	w := newWorld(t, append(serving(storetest.Service("web", "default"), api.NetworkMode_NETWORK_MODE_OWN, nil, node), node, proxy, dan)...)
	asDan := w.As(&api.Actor{Kind: policy.KindOperator, Id: dan.Id, Name: dan.Name, KeyId: dan.Keys[0].Id})
	for to, note := range map[string]string{"192.0.2.1:3128": "a published port", "192.0.2.3:443": "a zone that you cannot see"} {
		r, err := asDan.DiagnoseNetwork(t.Context(), &api.DiagnoseNetworkRequest{Services: []string{"web"}, Destination: to})
		if len(r.GetFindings()) > 0 || !strings.Contains(fmt.Sprint(r.GetNotes()), note) {
			t.Errorf("DiagnoseNetwork(web, %s) = %v, %v; want no problem and the note %q", to, r, err, note)
		}
	}
	do[*api.ChangeReply](t, w.Server, "UpdateZone", &api.UpdateZoneRequest{Reference: "default", EgressListed: new(true)})
	r, err := asDan.DiagnoseNetwork(t.Context(), &api.DiagnoseNetworkRequest{Services: []string{"web"}, Destination: "192.0.2.3:3128"})
	if !strings.Contains(fmt.Sprint(r.GetFindings()), "no entry allows it, unless") {
		t.Errorf("DiagnoseNetwork(web, an unlisted address) = %v, %v; want a refusal that allows for hidden nodes", r, err)
	}
}

func TestAllZonesCanBeListedWithFullEgressLists(t *testing.T) {
	var entries []string
	for i := range egress.EntriesMax {
		entries = append(entries, fmt.Sprintf("198.118.%d.%d:8443/tcp", 100+i/100, 100+i%100))
	}
	var all []store.Record
	for i := range warden.ZonesMax - 2 {
		z := storetest.Zone(fmt.Sprint("z", i))
		z.TaskPolicy = &api.TaskPolicy{EgressListed: true, EgressAllowed: entries}
		all = append(all, z)
	}
	w := newWorld(t, all...)
	if got := do[*api.ListReply](t, w.Server, "List", &api.ListRequest{Kind: api.Kind_KIND_ZONE}).Objects; len(got) != warden.ZonesMax {
		t.Errorf("List(all zones) has %d zones, want %d", len(got), warden.ZonesMax)
	}
	named := do[*api.ListReply](t, w.Server, "List", &api.ListRequest{Kind: api.Kind_KIND_ZONE, References: []string{"z7"}})
	if got := named.Objects[0].GetZone().GetTaskPolicy().GetEgressAllowed(); !slices.Equal(got, entries) {
		t.Errorf("List(z7) has %d entries, want all %d", len(got), len(entries))
	}
}
