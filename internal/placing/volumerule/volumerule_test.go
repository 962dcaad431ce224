package volumerule_test

import (
	"slices"
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/internal/placing/volumerule"
	"warden/test/leaktest"
)

// The tests of packages orchestrator and control apply the rule to a real store.

func TestMain(m *testing.M) { leaktest.Main(m) }

func service(name, source string, reads bool) *api.Service {
	return &api.Service{Id: name, FollowsData: true, Meta: &api.Meta{CreatedNs: 2}, Spec: &api.ServiceSpec{Name: name, Replicas: 1,
		Task: &api.TaskSpec{Zone: "z", Mounts: []*api.Mount{{Type: api.MountType_MOUNT_TYPE_VOLUME, Source: source, ReadOnly: reads}}}}}
}

func volume(node, owner string, created int64) *api.Volume {
	return &api.Volume{Name: "data-1", Zone: "z", NodeId: node, ServiceName: owner, Slot: 1, BeganEmpty: true,
		Meta: &api.Meta{CreatedNs: created}}
}

// Check objects if a volume has ambiguous data on two nodes, or if a guarded reader names it with
// placeholders. An empty want means no objection.
func TestCheck(t *testing.T) {
	node := func(id string) *api.Node {
		if id == "" {
			return nil
		}
		return &api.Node{Id: id, Hostname: id, Zone: "z", Availability: api.Availability_AVAILABILITY_ACTIVE}
	}
	db, ofDB, guarded := service("db", "data-1", false), volume("a", "db", 2), &api.Zone{Guard: &api.ZoneGuard{}}
	for name, c := range map[string]struct {
		service *api.Service
		zone    *api.Zone
		second  *api.Volume
		want    string
	}{
		"guarded":             {service("s", "data-1", true), guarded, nil, ""},
		"placeholder":         {service("s", "data-{{.Task.Slot}}", true), nil, nil, ""},
		"guarded placeholder": {service("s", "data-{{.Task.Slot}}", true), guarded, nil, "name it without placeholders"},
		"two copies":          {service("s", "data-1", true), nil, volume("b", "db", 2), "will not share"},
		"earlier data":        {db, nil, volume("b", "gone", 1), "no service owns. To put that data in place"},
		"guarded copy":        {db, guarded, volume("b", "gone", 1), "on node b, and run `wardenctl volume restore"},
		"empty leftover":      {service("s", "data-1", true), nil, volume("b", "", 1), ""},
		"trial restore":       {service("s", "data-1", true), nil, volume("b", "gone", 3), ""},
		"later data":          {db, nil, volume("b", "gone", 3), "no service owns. To go on without that data"},
	} {
		rule := volumerule.New(volumerule.State{ApplyVersion: warden.ApplyVersion, Node: node,
			Nodes:    func() []*api.Node { return []*api.Node{node("a"), node("b"), node("c")} },
			Zone:     func(string) *api.Zone { return c.zone },
			Services: func() []*api.Service { return []*api.Service{db, c.service} },
			Service:  func(name string) *api.Service { return map[string]*api.Service{"db": db, "s": c.service}[name] },
			Volumes: func(string) []*api.Volume {
				return slices.DeleteFunc([]*api.Volume{ofDB, c.second}, func(v *api.Volume) bool { return v == nil })
			},
		})
		got := ""
		for _, v := range rule.Check(c.service, volumerule.TaskOf(c.service, 1), nil) {
			got += v.Text()
		}
		if !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%s: Check says %q, want %q", name, got, c.want)
		}
	}
}

func TestOnlyANodeThatKeepsReplacedDataYields(t *testing.T) {
	for version, want := range map[uint32]bool{warden.OldestVersion - 1: false, warden.OldestVersion: true} {
		n := &api.Node{Description: &api.NodeDescription{ApplyVersion: version}}
		if got := volumerule.Yields(n, &api.Volume{Unwritten: true}); got != want {
			t.Errorf("Yields(a node of version %d) = %v, want %v", version, got, want)
		}
	}
}
