package workerzones

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"warden/api"
	"warden/test/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

// Of returns the workers' zones, sorted, only if the zone default has neither a worker nor an
// active manager.
func TestOf(t *testing.T) {
	const active, drain = api.Availability_AVAILABILITY_ACTIVE, api.Availability_AVAILABILITY_DRAIN
	node := func(role api.Role, zone string, a api.Availability) *api.Node {
		return &api.Node{Role: role, DesiredRole: role, Zone: zone, Availability: a}
	}
	manager, prod := node(api.Role_ROLE_MANAGER, "default", drain), node(api.Role_ROLE_WORKER, "prod", active)
	for name, c := range map[string]struct {
		nodes []*api.Node
		want  string
	}{
		"no worker yet":     {[]*api.Node{manager}, "<nil>"},
		"one other zone":    {[]*api.Node{manager, prod, prod}, "all workers are in zone prod"},
		"only servers":      {[]*api.Node{manager, node(api.Role_ROLE_MANAGER, "prod", active)}, "all nodes that run tasks are in zone prod"},
		"two other zones":   {[]*api.Node{prod, node(api.Role_ROLE_WORKER, "dmz", active)}, "all workers are in the zones dmz, prod"},
		"a drained worker":  {[]*api.Node{prod, node(api.Role_ROLE_WORKER, "default", drain)}, "<nil>"},
		"an active manager": {[]*api.Node{prod, node(api.Role_ROLE_MANAGER, "default", active)}, "<nil>"},
	} {
		if got := fmt.Sprint(Of(slices.Values(c.nodes))); got != c.want {
			t.Errorf("Of(%s) = %#v, want %#v", name, got, c.want)
		}
	}
}

func TestTheFirstWorkerMayHaveAZoneOfItsOwn(t *testing.T) {
	for role, want := range map[api.Role]string{api.Role_ROLE_MANAGER: "<nil>", api.Role_ROLE_WORKER: "all workers are in zone default"} {
		n := &api.Node{Role: role, DesiredRole: role, Zone: "default", Availability: api.Availability_AVAILABILITY_ACTIVE}
		if got := fmt.Sprint(besides("prod", slices.Values([]*api.Node{n}))); got != want {
			t.Errorf("besides(prod, a %s) = %q, want %q", role.Word(), got, want)
		}
	}
}

// Move suggests the command that moves a service or its stack, but none if data could be left
// behind. A spec that a deployer wrote is to be inspected first.
func TestMove(t *testing.T) {
	db := &api.ServiceSpec{Name: "db", Task: &api.TaskSpec{Mounts: []*api.Mount{{Type: api.MountType_MOUNT_TYPE_VOLUME, Source: "data"}}}}
	inStack := func(name string) *api.Service {
		return &api.Service{Spec: &api.ServiceSpec{Name: "db", Labels: map[string]string{api.StackLabel: name}}}
	}
	for name, c := range map[string]struct {
		service          *api.Service
		volumeZone, want string // want is the first command
	}{
		"no data":           {&api.Service{Spec: db}, "prod", "service update --zone prod db"},
		"data in the zone":  {&api.Service{Spec: db}, "default", ""},
		"lost data":         {&api.Service{Spec: db, LostVolumes: []*api.LostVolume{{}}}, "prod", ""},
		"unknown data":      {&api.Service{Spec: db, VolumesHeld: true}, "prod", ""},
		"a deployer's spec": {&api.Service{Spec: db, DeployerWrote: true}, "prod", "service inspect db"},
		"a stack":           {inStack("shop"), "prod", "stack deploy --zone prod -c FILE shop"},
		"no stack's name":   {inStack("a;b"), "prod", "service update --zone prod db"},
	} {
		move := (&Zones{names: []string{"prod"}}).Move(c.service, []*api.Volume{{Name: "data", Zone: c.volumeZone}})
		_, rest, _ := strings.Cut(move, "`wardenctl ")
		if got, _, _ := strings.Cut(rest, "`"); got != c.want {
			t.Errorf("Move(%s) = %q, want the first command %q", name, move, c.want)
		}
	}
}
