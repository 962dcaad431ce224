package state_test

import (
	"slices"
	"testing"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

func TestATokenEndsWithItsZone(t *testing.T) {
	for _, removedUnder := range []uint32{warden.ZoneTokensVersion - 1, warden.ZoneTokensVersion} {
		w := newWorldOf(t, removedUnder)
		zone, token, other := storetest.Zone("t"), storetest.Token(api.Role_ROLE_WORKER), storetest.Token(api.Role_ROLE_WORKER)
		token.Zone = "t"
		w.ok(store.Put(zone, 0), store.Put(token, 0), store.Put(other, 0))
		w.ok(remove(w.s.View().Zone("t")))
		if revoked := w.s.View().Token(token.Id).RevokedNs != 0; revoked != (removedUnder >= warden.ZoneTokensVersion) {
			t.Errorf("apply version %d: the removal of the zone revokes its token: %t", removedUnder, revoked)
		}
		w.ok(put(w.s.View().Cluster(), func(c *api.Cluster) { c.ApplyVersion = warden.ApplyVersion }))
		w.ok(store.Put(storetest.Zone("t"), 0))
		if r := w.apply(storetest.Join(storetest.Node("old", token))...); warden.Code(r.Code) != warden.CodeRevoked {
			t.Errorf("apply version %d: a join with the old zone's token = [%s] %s, want %s", removedUnder, r.Code, r.Text, warden.CodeRevoked)
		}
		w.ok(storetest.Join(storetest.Node("other", other))...)
	}
}

func TestARenameIsAudited(t *testing.T) {
	describe := func(w *world, d *api.NodeDescription) {
		w.ok(&api.Operation{Of: &api.Operation_DescribeNode{DescribeNode: &api.DescribeNode{NodeId: w.worker.Id, Description: d}}})
	}
	w := newWorldOf(t, warden.RenamesVersion-1)
	describe(w, &api.NodeDescription{Hostname: "other"})
	w.wantActions()

	w = newWorld(t)
	was := w.s.View().Node(w.worker.Id).Hostname
	describe(w, &api.NodeDescription{Hostname: "other"})
	o := w.wantActions("rename node")[0].Objects[0]
	if o.Id != w.worker.Id || o.Name != "other" || !slices.Equal(o.Field("old_hostname"), []string{was}) {
		t.Errorf("the object of the record = %v, want the ID and both names", o)
	}
	describe(w, &api.NodeDescription{Hostname: "other", Os: "linux"})
	w.wantActions()
}
