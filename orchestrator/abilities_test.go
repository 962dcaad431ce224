package orchestrator

import (
	"testing"

	"warden"
	"warden/api"
	"warden/scheduler"
)

// TestPlacementAgreesWithExecutors checks that a node counts as able to run a spec exactly if its
// executors would accept the spec.
func TestPlacementAgreesWithExecutors(t *testing.T) {
	host := &api.Ability{Kind: warden.KindHost, Executor: "process", LimitsMemory: true}
	node := func(version uint32, image *api.Ability) *api.NodeDescription {
		image.Kind = warden.KindImage
		return &api.NodeDescription{ApplyVersion: version, Abilities: []*api.Ability{host, image}}
	}
	const now, old = warden.ApplyVersion, warden.GatewayVersion
	nodes := []struct {
		name string
		*api.NodeDescription
	}{
		{"plain", node(now, &api.Ability{Executor: "process", IdMax: 65535, LacksBridge: true})},
		{"auto", node(now, &api.Ability{Executor: "docker", GrantsAny: true})},
		{"stopped", node(now, &api.Ability{Executor: "docker", Trouble: "the engine is not reachable"})},
		{"remapped", node(now, &api.Ability{Executor: "docker", IdMax: 65535, LacksFiles: true})},
		{"old-plain", node(old, &api.Ability{Executor: "process"})},
		{"old-engine", node(old, &api.Ability{Executor: "docker", GrantsAny: true})},
	}
	const file = "docker-archive:/srv/app.tar"
	none := &api.TaskNetwork{Mode: api.NetworkMode_NETWORK_MODE_NONE}
	adds := func(capability string) *api.Container { return &api.Container{CapabilityAdd: []string{capability}} }
	for _, c := range []struct {
		spec *api.TaskSpec
		want string
	}{
		{&api.TaskSpec{Image: "nginx", Network: none, Container: &api.Container{User: "65535:app"}}, " plain auto remapped old-plain old-engine"},
		{&api.TaskSpec{Image: "nginx", Network: none, Container: &api.Container{User: "1000650000"}}, " auto old-engine"},
		{&api.TaskSpec{Image: "nginx", Network: none, Container: &api.Container{User: "app:65536"}}, " auto old-engine"},
		{&api.TaskSpec{Image: "nginx", Network: none, Container: &api.Container{Groups: []string{"70000"}}}, " auto old-engine"},
		{&api.TaskSpec{Image: "nginx", Network: none, Container: &api.Container{Init: api.Init_INIT_NEVER}}, " plain auto remapped"},
		{&api.TaskSpec{Image: "nginx", Network: none, Edition: now, Container: &api.Container{Confinement: api.Confinement_CONFINEMENT_ORDINARY}}, " plain auto remapped old-plain old-engine"},
		{&api.TaskSpec{Image: "nginx", Network: none, Edition: now, Container: adds("NET_RAW")}, " plain auto remapped old-engine"},
		{&api.TaskSpec{Image: "nginx", Container: adds("NET_RAW")}, " auto old-engine"},
		{&api.TaskSpec{Image: "nginx", Network: none, Container: adds("SYS_CHROOT")}, " plain auto remapped old-engine"},
		{&api.TaskSpec{Image: "nginx", Network: none, Edition: now, Container: adds("SYS_CHROOT")}, " plain auto remapped"},
		{&api.TaskSpec{Image: file, Network: none, Container: adds("NET_RAW")}, " plain auto stopped"},
		{&api.TaskSpec{Image: "nginx"}, " auto remapped old-plain old-engine"},
		{&api.TaskSpec{Image: "oci:1.2", Network: none}, " plain auto remapped old-plain old-engine"},
		{&api.TaskSpec{Image: file, Network: none, Resources: &api.Resources{LimitMemoryBytes: 1 << 30}}, " plain auto stopped old-plain"},
		{&api.TaskSpec{Image: "oci:/srv/app", Network: none}, " plain auto stopped old-plain"},
		{&api.TaskSpec{Image: file}, ""},
		{&api.TaskSpec{Image: file, Network: none, Container: &api.Container{User: "1000650000"}}, ""},
		{&api.TaskSpec{Image: file, Network: none, Container: &api.Container{CapabilityAdd: []string{"NET_ADMIN"}}}, ""},
	} {
		needs, got := needsOf(c.spec), ""
		for _, n := range nodes {
			if d := n.NodeDescription; neverRuns(needs) == "" && (abilities(d)|reach(d)|knowledge(d))&needs == needs {
				got += " " + n.name
			}
		}
		if got != c.want {
			t.Errorf("nodes for %v = %q, want %q", c.spec, got, c.want)
		}
	}
}

// An older node reports no level of amd64. Without an engine, it runs only images for the baseline.
func TestLevelOfOlderNodes(t *testing.T) {
	for _, c := range []struct {
		version            uint32
		executor, reported string
		want               string
	}{
		{warden.GatewayVersion, "process", "", "v1"},
		{warden.GatewayVersion, "docker", "", ""},
		{warden.ApplyVersion, "process", "v3", "v3"},
	} {
		d := &api.NodeDescription{ApplyVersion: c.version, Arch: "amd64", ArchVariant: c.reported, Abilities: []*api.Ability{{Kind: warden.KindImage, Executor: c.executor}}}
		if got := variant(d); got != c.want {
			t.Errorf("variant(%v) = %q, want %q", d, got, c.want)
		}
	}
}

// An older node would refuse the node's /sys at /sys, and a mount that propagates.
func TestHostMountsNeedANewNode(t *testing.T) {
	for _, m := range []*api.Mount{{Target: "/sys", ReadOnly: true}, {Target: "/host", Propagation: "rslave"}} {
		m.Type, m.Source = api.MountType_MOUNT_TYPE_BIND, "/sys"
		needs := needsOf(&api.TaskSpec{Image: "app", Mounts: []*api.Mount{m}}) & scheduler.MountHost
		for version, want := range map[uint32]bool{warden.HostMountsVersion - 1: false, warden.HostMountsVersion: true} {
			if got := needs&^knowledge(&api.NodeDescription{ApplyVersion: version}) == 0; got != want {
				t.Errorf("a node of apply version %d can mount %v: %t, want %t", version, m, got, want)
			}
		}
	}
}
