package orchestrator_test

import (
	"crypto/sha256"
	"strings"
	"testing"

	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

// guardedBed has a guarded zone, and a token for that zone.
func guardedBed(t *testing.T) (*bed, *api.Zone, *api.Token) {
	b, zone, token := newBed(t), storetest.Zone("vault"), storetest.Token(api.Role_ROLE_WORKER)
	entry := &api.CharterItem{Id: store.CharterEntryID(zone.Name, 1), Zone: zone.Name, Data: []byte("entry")}
	pin := sha256.Sum256(entry.Data)
	zone.Guard, token.Zone = &api.ZoneGuard{Length: 1, Pin: pin[:]}, zone.Name
	b.apply(store.Put(zone, 0), store.Put(entry, 0), store.Put(token, 0))
	return b, zone, token
}

// Managers cannot delete the old copy that a move has left on a guarded node.
func TestNoHintMovesAVolumeOntoItsGuardedCopy(t *testing.T) {
	b, zone, token := guardedBed(t)
	guarded := func(n *api.Node) { n.Description.Guard = &api.GuardReport{} }
	from, to := b.node("a", token, guarded), b.node("b", token, guarded)
	b.restoreOn(from)
	b.apply(b.holdStep(api.HoldVolume_TAKE, from), b.holdStep(api.HoldVolume_TAKE, to))
	b.apply(b.finishMove(from, to))
	db := b.service("db", 1, writes("data"), func(s *api.Service) { s.Spec.Task.Zone = zone.Name })
	b.runsOn(db, "b")
	b.changeNode(to.Id, func(n *api.Node) { n.Availability = api.Availability_AVAILABILITY_DRAIN })
	b.later()
	b.endAll()
	b.wantReason(db, "drained): activate that node") // An offer to move would come first.
}

// The node would reject every task, and each rejection would count against a rolling update.
func TestAGuardedNodeInTroubleGetsNoTask(t *testing.T) {
	b, zone, token := guardedBed(t)
	n := b.node("a", token, func(n *api.Node) { n.Description.Guard = &api.GuardReport{Trouble: "no zone key"} })
	web := b.service("web", 1, func(s *api.Service) { s.Spec.Task.Zone = zone.Name })
	b.settle()
	if got, want := b.wanted(web)[0].Status.Message, "cannot follow the zone's charter: no zone key"; !strings.Contains(got, want) {
		t.Fatalf("the message of the task = %q, want one with %q", got, want)
	}
	b.changeNode(n.Id, func(n *api.Node) { n.Description.Guard.Trouble = "" })
	b.settle()
	b.want(web, "1:assigned@a")
}
