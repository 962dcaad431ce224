package status

import (
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/internal/clients/finding"
	"warden/store/storetest"
)

func TestStatusNamesFoldersWithTwoWriters(t *testing.T) {
	service := func(name, zone string, isShared bool) *api.Service {
		s := storetest.Service(name, zone)
		s.Spec.Task.Mounts = []*api.Mount{{Type: api.MountType_MOUNT_TYPE_BIND, Source: "/srv/" + name, Target: "/data"}}
		s.Spec.Replicas, s.Spec.SharedWrites = 1, isShared
		return s
	}
	whole := viewWith(t, storetest.Cluster(warden.NewID()), storetest.Zone("default"), storetest.Zone("pci"),
		service("db", "default", false), service("uploads", "default", true), service("cards", "pci", false))
	if got := twoWriters(whole).Lines(); len(got) != 1 || strings.Count(got[0], " of service ") != 2 {
		t.Errorf("twoWriters(all zones) = %q, want one note with two folders", got)
	}
	viewer := &api.Operator{Grants: []*api.Grant{{Role: "viewer", Zones: []string{"default"}}}}
	found := twoWriters(whole.Narrow(viewer))
	const want = "two writers: /srv/db of service db. To allow only one, as a database needs, run `wardenctl service update --exclusive db`"
	if got := found.Lines(); len(got) != 1 || !strings.Contains(got[0], want) || len(finding.Ready(found[0])) != 2 {
		t.Errorf("twoWriters(one zone) = %q, want %q and two remedies", got, want)
	}
}
