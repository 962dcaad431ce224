package control_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/internal/clients/specrule"
	"warden/internal/network/egress"
	"warden/store"
	"warden/store/storetest"
)

func TestTheIPv6SwitchSaysWhatItOpens(t *testing.T) {
	upgraded := linked("new", 1)
	web, guest := storetest.Service("web", "default"), storetest.Service("guest", "pci")
	web.Ports = []*api.PortConfig{{Protocol: api.Protocol_PROTOCOL_TCP, Published: 80, Target: 80}}
	guest.Ports = []*api.PortConfig{{Protocol: api.Protocol_PROTOCOL_UDP, Published: 53, Target: 53, Zones: []string{"default"}}}
	const own = api.NetworkMode_NETWORK_MODE_OWN
	w := newWorld(t, slices.Concat([]store.Record{upgraded}, serving(web, own, nil, upgraded), serving(guest, own, nil))...)
	w.cluster.liveness = map[string]api.Liveness{upgraded.Id: api.Liveness_LIVENESS_READY}
	add := func(entries ...string) *api.UpdateZoneRequest { return &api.UpdateZoneRequest{EgressAdd: entries} }
	const away = "until they reach a manager"
	for _, c := range []struct {
		request *api.UpdateZoneRequest
		want    []string // a part of each warning
	}{
		{add("[fd12::5]:5432"), []string{"`wardenctl zone update --ipv6 allow default`"}},
		{add("::/0"), []string{"has no effect until"}},
		{&api.UpdateZoneRequest{Ipv6Allowed: new(true)},
			[]string{"deny incoming traffic: web at 80/tcp\n", "also apply to tasks: [fd12::5]:5432/tcp\n"}},
		{&api.UpdateZoneRequest{Ipv6Allowed: new(true)}, nil},
		{add("fd12::6"), nil},
		{add("2001:db8::1"), []string{"Only the entries for private IPv6 addresses apply already"}},
		{add("fd00:ec2::254"), []string{"no metadata service: fd00:ec2::254\n"}},
		{&api.UpdateZoneRequest{EgressRemove: []string{"fd12::6", "[fd12::5]:5432"}}, []string{away}},
		{&api.UpdateZoneRequest{Ipv6Allowed: new(false)}, []string{away}},
		{&api.UpdateZoneRequest{Reference: "pci", Ipv6Allowed: new(true)}, []string{": guest at 53/udp\n"}},
		{&api.UpdateZoneRequest{Ipv6Allowed: new(true)}, []string{": guest at 53/udp, web at 80/tcp\n"}},
	} {
		if c.request.Reference == "" {
			c.request.Reference = "default"
		}
		warnings := do[*api.ChangeReply](t, w.Server, "UpdateZone", c.request).Warnings
		if !slices.EqualFunc(warnings, c.want, func(warning, want string) bool { return strings.Contains(warning+"\n", want) }) {
			t.Errorf("UpdateZone(%v) warns %q, want %q", c.request, warnings, c.want)
		}
	}
}

func TestAZoneWithIPv6NeedsRoomForItsEgressList(t *testing.T) {
	entries := []string{"[::/0]:22", "[::/0]:80", "[::/0]:443", "[::/0]:514"}
	for i := range egress.EntriesMax - len(entries) {
		entries = append(entries, fmt.Sprintf("[2001:db8::%x]:1-1000", i+1))
	}
	w := newWorld(t)
	do[*api.ChangeReply](t, w.Server, "UpdateZone", &api.UpdateZoneRequest{Reference: "pci", EgressListed: new(true), EgressAdd: entries})
	_, err := call(t.Context(), w.Server, "UpdateZone", &api.UpdateZoneRequest{Reference: "pci", Ipv6Allowed: new(true)})
	wantError(t, "UpdateZone", err, warden.CodeTooLarge, "8000 ranges")
	_, err = call(t.Context(), w.Server, "CreateZone", &api.CreateZoneRequest{Name: "edge",
		TaskPolicy: &api.TaskPolicy{Ipv6Allowed: true, EgressListed: true, EgressAllowed: entries}})
	wantError(t, "CreateZone", err, warden.CodeTooLarge, "8000 ranges")
}

func TestANetworkWithIPv6NeedsItInAllItsZones(t *testing.T) {
	w := newWorld(t)
	request := &api.CreateNetworkRequest{Name: "front", Zones: []string{"default", "pci"}, Options: map[string]string{specrule.IPv6Option: "true"}}
	for _, zone := range request.Zones {
		_, err := call(t.Context(), w.Server, "CreateNetwork", request)
		wantError(t, "CreateNetwork", err, warden.CodeWrongZone, "zone "+zone+" forbids IPv6")
		do[*api.ChangeReply](t, w.Server, "UpdateZone", &api.UpdateZoneRequest{Reference: zone, Ipv6Allowed: new(true)})
	}
	do[*api.ChangeReply](t, w.Server, "CreateNetwork", request)
}
