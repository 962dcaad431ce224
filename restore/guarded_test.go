package restore_test

import (
	"slices"
	"testing"

	"warden/api"
	"warden/guard"
	"warden/restore"
	"warden/store"
	"warden/store/storetest"
)

// sign stores a made-up entry as the head of the zone's chain.
func (c cluster) sign(name string, number uint64) {
	zone, body := storetest.Zone(name), storetest.Hash()
	if old := c.View().Zone(name); old != nil {
		zone = api.Clone(old)
	}
	zone.Guard = &api.ZoneGuard{Length: number, Pin: guard.Sum(body).Bytes()}
	c.do(store.Put(zone, zone.GetMeta().GetVersion()), store.Put(&api.CharterItem{Id: store.CharterEntryID(name, number), Zone: name, Data: body}, 0))
}

func TestTheReportLeavesGuardedZonesToAPush(t *testing.T) {
	c := newCluster(t)
	for _, name := range []string{"grown", "replaced", "same"} {
		c.sign(name, 1)
	}
	token := storetest.Token(api.Role_ROLE_WORKER)
	token.Zone = "grown"
	stolen := storetest.Node("stolen", token)
	c.do(store.Put(token, 0))
	c.do(storetest.Join(stolen)...)
	file := c.backUp()

	c.sign("grown", 2)
	c.sign("replaced", 1)
	c.sign("replaced", 2)
	c.sign("new", 1)
	c.do(store.Put(storetest.Service("web", "grown"), 0))
	c.do(store.Put(&api.Tombstone{Id: stolen.Id, Hostname: "stolen", Role: stolen.Role, Zone: "grown", Compromised: true}, 0), store.Delete(stored(c, stolen)))

	_, report := prepare(t, input(file, c.export(1)))
	if want := []restore.GuardedZone{{Name: "grown"}, {Name: "new"}, {Name: "replaced", Replaced: true}, {Name: "same"}}; !slices.Equal(report.Guarded, want) {
		t.Errorf("Guarded = %v, want %v", report.Guarded, want)
	}
	wantLines(t, report.Lost, "service web was created; `wardenctl zone push grown`", "zone new was created; `wardenctl zone push new`",
		"zone grown got signed changes, up to entry 2; `wardenctl zone push grown`",
		"zone replaced got signed changes, up to entry 2; `wardenctl zone push --replace replaced`")
	wantLines(t, report.Warnings, "node stolen was removed as compromised, and had the key of zone grown")
}

func TestASecondRestoreRemembersTheFirst(t *testing.T) {
	c := newCluster(t)
	lost, worker := c.secret("lost"), c.join("w1", api.Role_ROLE_WORKER)
	edit(c, c.View().Cluster(), func(c *api.Cluster) {
		c.Restore = &api.Restore{Outdated: []*api.OutdatedFile{{Id: lost.Id, Version: 1}, {Id: "removed", Version: 1}}}
	})
	v, _ := prepare(t, input(c.backUp(), c.export(1)))
	if got := v.Cluster().Restore; len(got.Outdated) != 1 || got.Outdated[0].Id != lost.Id || !got.Exported {
		t.Errorf("Restore = %v, want only the secret that is still outdated, and an export", got)
	}
	edit(c, worker, func(n *api.Node) { n.Restored = true })
	if v, _ := prepare(t, input(c.backUp(), c.export(1))); v.Cluster().Restore.Exported {
		t.Error("the export vouches for a node that has waited since a restore without an export")
	}
}
