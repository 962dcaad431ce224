package main

import (
	"path/filepath"
	"strings"
	"testing"

	"warden/api"
)

func TestSignedNetworksWithIPv6(t *testing.T) {
	k := newDesk(t)
	k.write("app.yml", "services: {web: {image: registry.test/a@sha256:"+strings.Repeat("a", 64)+", networks: [back], ports: ['8080:80']}}\n"+
		"networks: {back: {enable_ipv6: true}}")
	const create, deploy = "network create --ipv6 --zone pci front", "stack deploy --detach --zone pci -c app.yml app"
	k.refuses(create, "zone update --ipv6 allow pci")
	k.refuses(deploy, "zone update --ipv6 allow pci")
	k.signs("zone update --ipv6 allow pci", "")
	k.signs(create, "")
	k.signs(deploy, "")
	k.passes(deploy, "")
	k.signs("zone update --ipv6 forbid pci", "")
	k.passes(deploy, "has no effect, because zone pci forbids IPv6")

	// A new cluster gets the signed networks, although the zone has forbidden IPv6 since.
	k.serve(filepath.Join(t.TempDir(), "new"))
	k.passes("zone push --yes pci", "created network front")
	k.signs("zone update --ipv6 allow pci", "deny incoming traffic: app_web at 8080/tcp")
}

func TestTheIPv6SwitchOfAnOrdinaryZone(t *testing.T) {
	k := newDesk(t)
	shows := func(command, want string) {
		t.Helper()
		if got := k.output(command); !strings.Contains(got, want) {
			t.Errorf("%s prints %q, want %q", command, got, want)
		}
	}
	k.passes("zone create edge", "")
	shows("zone inspect edge", `"IPv6": "forbid"`)
	k.refuses("network create --ipv6 --zone edge front", "`wardenctl zone update --ipv6 allow edge`")
	k.refuses("zone update --ipv6 maybe edge", "allow")
	k.passes("zone update --ipv6 allow edge", "")
	k.passes("network create --ipv6 -o "+api.MTUOption+"=1300 --zone edge front", "")
	k.refuses("network create --ipv6 --subnet fd12::/64 --zone edge back", "no IPv6 subnet")
	shows("zone ls --format {{.Name}}={{.IPv6}}", "edge=allow")
	shows("swarm export", "ipv6: allow")

	k.passes("zone create --egress-add fd12::5 closed", "--ipv6 allow closed")
	if got := k.output("zone create --ipv6 allow --egress-add fd12::5 private"); strings.Contains(got, "warning") {
		t.Errorf("a private entry in an open zone with IPv6 prints %q, want no warning", got)
	}
}
