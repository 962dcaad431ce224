package clusterkeys

import (
	"strings"
	"testing"

	"warden/api"
)

// An eviction replaces the keyset even if the list of distrusted issuing CAs is full. A new root
// then empties that list.
func TestEvictionsLeaveRoomForANewRoot(t *testing.T) {
	c := newCluster(t)
	c.change(func(r *api.Cluster) error { r.DistrustedIssuers = make([]byte, 32*1010); return nil })
	var todo []string
	for i := range 20 {
		before := c.record().KeysetGeneration
		var err error
		if _, todo, err = c.keys.RotateKeys(t.Context(), tester, 0); err != nil || c.record().KeysetGeneration == before {
			t.Fatalf("RotateKeys() after eviction %d = %v, want a new keyset", i+1, err)
		}
	}
	if !c.record().IssuingExposed || !strings.Contains(todo[0], "a root with a new key") {
		t.Errorf("RotateKeys() with a full list advises %q, want the advice to make a new root", todo)
	}
	c.rotate(&api.RotateCARequest{}, "")
	if c.end(); c.record().IssuingExposed || c.record().Distrusted() != 0 {
		t.Errorf("after a new root, %d issuing CAs are distrusted, want none", c.record().Distrusted())
	}
}
