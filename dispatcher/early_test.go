package dispatcher_test

import (
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/dispatcher"
)

// A leaf that is not valid yet is renewed once the time was reset, but not by a manager whose clock
// is behind.
func TestRenewAtOfAnEarlyLeaf(t *testing.T) {
	now := time.Now()
	issued := now.AddDate(1, 0, 0)
	p := dispatcher.Peer{NotBefore: issued.Add(-warden.LeafBackdate), NotAfter: issued.Add(warden.LeafTTLDefault)}
	for changed, want := range map[time.Time]bool{now: true, issued: false} {
		n := &api.Node{Meta: &api.Meta{UpdatedNs: changed.UnixNano()}, Role: api.Role_ROLE_WORKER, DesiredRole: api.Role_ROLE_WORKER, LeafRole: api.Role_ROLE_WORKER}
		if at, reason := dispatcher.RenewAt(n, &api.Cluster{}, p, now); at.Equal(now) != want {
			t.Errorf("RenewAt with a record of %s = %s, %v; want at once: %t", changed, at, reason, want)
		}
	}
}
