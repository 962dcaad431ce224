package orchestrator_test

import (
	"testing"

	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

// A deployer of another zone who takes the name of a removed service does not keep that service's
// volume from its next user, who would otherwise start with an empty volume on another node.
func TestNamesakeInAnotherZoneKeepsNoVolume(t *testing.T) {
	b, next := afterNamesake(t)
	b.want(next, "1:assigned@b")
	if volumes := b.s.View().Volumes(); len(volumes) != 1 || volumes[0].ServiceName != "next" {
		t.Errorf("the volumes are %v, want one that belongs to the service next", volumes)
	}
}

// afterNamesake removes the service db, which leaves a volume on node b, and creates a service db
// in another zone. It returns the ID of a third service, which asks for the volume.
func afterNamesake(t *testing.T) (*bed, string) {
	b := newBed(t)
	b.node("a", b.token)
	b.node("b", b.token)
	db := b.service("db", 1, func(s *api.Service) {
		storetest.Mount(s, "data").Spec.Task.Constraints = []string{"node.hostname==b"}
	})
	b.settle()
	b.want(db, "1:assigned@b")
	b.runAll(db)
	b.apply(store.Delete(b.s.View().Service(db)))
	b.settle()
	b.endAll()
	b.later()
	b.service("db", 0, func(s *api.Service) { s.Spec.Task.Zone = "pci" })
	next := b.service("next", 1, func(s *api.Service) { storetest.Mount(s, "data") })
	b.later()
	return b, next
}
