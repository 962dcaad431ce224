package dockerapi

import (
	"fmt"
	"net/url"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/network"

	"warden"
	"warden/api"
	"warden/dockerspec"
	"warden/store/storetest"
)

// TestNetworks creates, inspects and filters networks through Docker's API.
func TestNetworks(t *testing.T) {
	w := newWorld(t)
	const front = `{"Name":"front","CheckDuplicate":true,"Driver":"overlay","Attachable":true,"Labels":{"a":"b"},
		"Options":{"encrypted":"","com.docker.network.driver.mtu":"1400"},"IPAM":{"Driver":"default","Config":[{"Subnet":"192.168.77.0/24"}]}}`
	created := ask[network.CreateResponse](w.client, "POST /networks/create", front)
	if strings.Contains(created.Warning, "mtu") || !strings.Contains(created.Warning, "virtual IPs") {
		t.Errorf("the warning is %q, want only the subnet in it", created.Warning)
	}
	w.fails("POST /networks/create", front, 409, "network with name front already exists")
	ask[any](w.client, "POST /networks/create", `{"Name":"host0","Internal":true,"Labels":{"warden.zones":"pci,default"}}`)
	ask[any](w.client, "POST /networks/create", `{"Name":"kept","Labels":{"keep":""}}`)
	spec := &api.ServiceSpec{Name: "web", Task: &api.TaskSpec{Image: "127.0.0.1:5999/web", Zone: warden.DefaultZone,
		Network: &api.TaskNetwork{Mode: api.NetworkMode_NETWORK_MODE_OWN, Networks: []*api.NetworkAttachment{{NetworkName: "front"}}}}}
	if _, err := api.NewControlClient(w.conn).CreateService(t.Context(), &api.CreateServiceRequest{Spec: spec}); err != nil {
		t.Fatal(err)
	}

	reader := w.reader("task")
	n := ask[network.Inspect](reader, "GET /networks/front?scope=swarm&verbose=true", nil)
	if n.ID != created.ID || !n.Attachable || len(n.Options) != 2 || !n.IPAM.Config[0].Subnet.Contains(n.Services["web"].VIP) {
		t.Errorf("GET /networks/front = %+v", n)
	}
	for ref, want := range map[string]string{"host": "host local", "host?scope=swarm": "host swarm", dockerspec.HostNetworkID[:12]: "host local", "host0": "host0 swarm"} {
		if n := ask[network.Inspect](reader, "GET /networks/"+ref, nil); n.Name+" "+n.Scope != want {
			t.Errorf("GET /networks/%s = %s %s, want %s", ref, n.Name, n.Scope, want)
		}
	}
	reader.fails("GET /networks/front?scope=local", nil, 404, "network front not found")
	for filter, want := range map[string]string{
		`{}`: "[host front host0 kept]", `{"scope":["swarm"]}`: "[front host0 kept]", `{"type":["builtin"]}`: "[host]", `{"driver":["host"]}`: "[host]",
		`{"name":["ron","^k"]}`: "[front kept]", `{"name":["("]}`: "[]", `{"name":["^[a-z]{4}$"]}`: "[host kept]",
		`{"dangling":["true"]}`: "[host0 kept]", `{"dangling":["0"]}`: "[host front]",
		`{"label":["warden.zones=default,pci"]}`: "[host0]",
	} {
		var names []string
		for _, n := range ask[[]network.Summary](reader, "GET /networks?filters="+url.QueryEscape(filter), nil) {
			names = append(names, n.Name)
		}
		if fmt.Sprint(names) != want {
			t.Errorf("GET /networks with %s = %v, want %s", filter, names, want)
		}
	}
	for _, filter := range []string{`{"type":["x"]}`, `{"dangling":["x"]}`, `{"name":["(?:` + strings.Repeat("a", 2000) + `){1000}"]}`} {
		reader.fails("GET /networks?filters="+url.QueryEscape(filter), nil, 400, "filter")
	}

	reader.fails("POST /networks/prune", nil, 403)
	w.fails("DELETE /networks/front", nil, 400, "network front", "service web")
	w.fails("DELETE /networks/host", nil, 403)
	for _, filter := range []string{`{"until":[""]}`, `{"until":["yesterday"]}`} {
		w.fails("POST /networks/prune?filters="+url.QueryEscape(filter), nil, 400, "until")
	}
	for _, c := range [][2]string{{`{"until":["1h"]}`, "[]"}, {`{"label":["warden.zones="]}`, "[]"}, {`{"label!":["keep"]}`, "[host0]"}} {
		if got := ask[network.PruneReport](w.client, "POST /networks/prune?filters="+url.QueryEscape(c[0]), nil); fmt.Sprint(got.NetworksDeleted) != c[1] {
			t.Errorf("pruning with %s = %v, want %s", c[0], got, c[1])
		}
	}
	if status, answer := w.call("DELETE /networks/kept", nil); status != 204 {
		t.Errorf("DELETE /networks/kept = %d %s, want 204", status, answer)
	}
}

func TestNetworksThatAreRefused(t *testing.T) {
	w := newWorld(t)
	w.fails("POST /networks/create", `{"Name":"n","Driver":"macvlan","Scope":"local","EnableIPv4":false,"EnableIPv6":true,"Ingress":true,"ConfigOnly":true,
		"ConfigFrom":{"Network":"x"},"Options":{"parent":"eth0"},"IPAM":{"Driver":"dhcp","Options":{"a":"b"},"Config":[{"Subnet":"10.9.0.0/24"},
		{"Subnet":"10.8.0.0/24","Gateway":"10.8.0.1","IPRange":"10.8.0.0/25","AuxiliaryAddresses":{"a":"10.8.0.2"}}]}}`, 400,
		"Driver: ", "Scope: ", "EnableIPv4: ", "Ingress: ", "ConfigOnly: ", "ConfigFrom: ", `option "parent"`, "IPAM.Driver: ", "IPAM.Options: ",
		"Config[1].Subnet: ", "Config[1].Gateway: ", "Config[1].IPRange: ", "Config[1].AuxiliaryAddresses: ")
}

func TestEnableIPv6NeedsAZoneWithIPv6(t *testing.T) {
	const create, posted = "POST /networks/create", `{"Name":"n","EnableIPv6":true}`
	zone := storetest.Zone("edge")
	zone.TaskPolicy = &api.TaskPolicy{Ipv6Allowed: true}
	w := newWorld(t, zone)
	w.fails(create, posted, 403, "wardenctl zone update --ipv6 allow default")
	edge := w.with("Warden-Zone", "edge")
	edge.fails(create, `{"Name":"n","EnableIPv6":true,"IPAM":{"Config":[{"Subnet":"fd12::/64"}]}}`, 400, "no IPv6 subnet")
	ask[network.CreateResponse](edge, create, posted)
	if n := ask[network.Network](edge, "GET /networks/n", nil); !n.EnableIPv6 || len(n.Options) > 0 {
		t.Errorf("GET /networks/n = %+v, want EnableIPv6 and no options", n)
	}
}

func TestTheMTUOptionCountsOrIsWarnedOf(t *testing.T) {
	w := newWorld(t)
	for _, c := range []struct {
		value string
		want  uint32
	}{{"1200", 1200}, {"65535", 65535}, {"1199", 0}, {"65536", 0}, {"large", 0}} {
		request := network.CreateRequest{Name: "n" + c.value, Options: map[string]string{api.MTUOption: c.value}}
		created := ask[network.CreateResponse](w.client, "POST /networks/create", request)
		got := w.store.View().Network(created.ID).GetMtu()
		if got != c.want || strings.Contains(created.Warning, "no effect") != (c.want == 0) {
			t.Errorf("the option %q gives the MTU %d and the warning %q, want %d", c.value, got, created.Warning, c.want)
		}
	}
}
