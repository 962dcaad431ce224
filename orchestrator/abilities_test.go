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
	node := func(image *api.Ability) *api.NodeDescription {
		image.Kind = warden.KindImage
		return &api.NodeDescription{Abilities: []*api.Ability{host, image}}
	}
	const now = warden.ApplyVersion
	nodes := []struct {
		name string
		*api.NodeDescription
	}{
		{"plain", node(&api.Ability{Executor: "process", IdMax: 65535, LacksBridge: true})},
		{"auto", node(&api.Ability{Executor: "docker", GrantsAny: true})},
		{"stopped", node(&api.Ability{Executor: "docker", Trouble: "the engine is not reachable"})},
		{"remapped", node(&api.Ability{Executor: "docker", IdMax: 65535, LacksFiles: true})},
	}
	const file = "docker-archive:/srv/app.tar"
	none := &api.TaskNetwork{Mode: api.NetworkMode_NETWORK_MODE_NONE}
	adds := func(capability string) *api.Container { return &api.Container{CapabilityAdd: []string{capability}} }
	for _, c := range []struct {
		spec *api.TaskSpec
		want string
	}{
		{&api.TaskSpec{Image: "nginx", Network: none, Container: &api.Container{User: "65535:app"}}, " plain auto remapped"},
		{&api.TaskSpec{Image: "nginx", Network: none, Container: &api.Container{User: "1000650000"}}, " auto"},
		{&api.TaskSpec{Image: "nginx", Network: none, Container: &api.Container{User: "app:65536"}}, " auto"},
		{&api.TaskSpec{Image: "nginx", Network: none, Container: &api.Container{Groups: []string{"70000"}}}, " auto"},
		{&api.TaskSpec{Image: "nginx", Network: none, Container: &api.Container{Init: api.Init_INIT_NEVER}}, " plain auto remapped"},
		{&api.TaskSpec{Image: "nginx", Network: none, Edition: now, Container: &api.Container{Confinement: api.Confinement_CONFINEMENT_ORDINARY}}, " plain auto remapped"},
		{&api.TaskSpec{Image: "nginx", Network: none, Edition: now, Container: adds("NET_RAW")}, " plain auto remapped"},
		{&api.TaskSpec{Image: "nginx", Container: adds("NET_RAW")}, " auto"},
		{&api.TaskSpec{Image: "nginx", Network: none, Container: adds("SYS_CHROOT")}, " plain auto remapped"},
		{&api.TaskSpec{Image: "nginx", Network: none, Edition: now, Container: adds("SYS_CHROOT")}, " plain auto remapped"},
		{&api.TaskSpec{Image: file, Network: none, Container: adds("NET_RAW")}, " plain auto stopped"},
		{&api.TaskSpec{Image: "nginx"}, " auto remapped"},
		{&api.TaskSpec{Image: "oci:1.2", Network: none}, " plain auto remapped"},
		{&api.TaskSpec{Image: file, Network: none, Resources: &api.Resources{LimitMemoryBytes: 1 << 30}}, " plain auto stopped"},
		{&api.TaskSpec{Image: "oci:/srv/app", Network: none}, " plain auto stopped"},
		{&api.TaskSpec{Image: file}, ""},
		{&api.TaskSpec{Image: file, Network: none, Container: &api.Container{User: "1000650000"}}, ""},
		{&api.TaskSpec{Image: file, Network: none, Container: &api.Container{CapabilityAdd: []string{"NET_ADMIN"}}}, ""},
	} {
		needs, got := needsOf(c.spec), ""
		for _, n := range nodes {
			if d := n.NodeDescription; neverRuns(needs) == "" && (abilities(d)|reach(d)|scheduler.TakeTasks)&needs == needs {
				got += " " + n.name
			}
		}
		if got != c.want {
			t.Errorf("nodes for %v = %q, want %q", c.spec, got, c.want)
		}
	}
}
