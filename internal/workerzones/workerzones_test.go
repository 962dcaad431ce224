package workerzones

import (
	"slices"
	"strings"
	"testing"

	"warden/api"
	"warden/test/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

func TestOf(t *testing.T) {
	const active, drain = api.Availability_AVAILABILITY_ACTIVE, api.Availability_AVAILABILITY_DRAIN
	node := func(role api.Role, zone string, a api.Availability) *api.Node {
		return &api.Node{Role: role, DesiredRole: role, Zone: zone, Availability: a}
	}
	manager, prod := node(api.Role_ROLE_MANAGER, "default", drain), node(api.Role_ROLE_WORKER, "prod", active)
	for name, c := range map[string]struct {
		nodes []*api.Node
		want  Zones
	}{
		"no worker yet":     {[]*api.Node{manager}, nil},
		"one other zone":    {[]*api.Node{manager, prod, prod}, Zones{"prod"}},
		"two other zones":   {[]*api.Node{prod, node(api.Role_ROLE_WORKER, "dmz", active)}, Zones{"dmz", "prod"}},
		"a drained worker":  {[]*api.Node{prod, node(api.Role_ROLE_WORKER, "default", drain)}, nil},
		"an active manager": {[]*api.Node{prod, node(api.Role_ROLE_MANAGER, "default", active)}, nil},
	} {
		if got := Of(slices.Values(c.nodes)); !slices.Equal(got, c.want) || (got == nil) != (c.want == nil) {
			t.Errorf("Of(%s) = %#v, want %#v", name, got, c.want)
		}
	}
}

func TestMoveLeavesNoDataBehind(t *testing.T) {
	db := &api.ServiceSpec{Name: "db", Task: &api.TaskSpec{Mounts: []*api.Mount{{Type: api.MountType_MOUNT_TYPE_VOLUME, Source: "data"}}}}
	for zone, want := range map[string]bool{"default": false, "prod": true} {
		if got := (Zones{"prod"}).Move(db, []*api.Volume{{Name: "data", Zone: zone}}); strings.Contains(got, "--zone prod db") != want {
			t.Errorf("Move(with a volume in zone %s) = %q, want a move: %t", zone, got, want)
		}
	}
}
