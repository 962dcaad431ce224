package manager

import (
	"testing"

	"warden/api"
)

// An eviction ends all connections that other managers have dialled to the evicted one, including
// raft's idle connections.
func TestNobodyStaysConnectedToAnEvictedManager(t *testing.T) {
	c := newCluster(t)
	evil := c.join(api.Role_ROLE_MANAGER, "evil")
	c.join(api.Role_ROLE_MANAGER, "third")
	await(t, "others are connected to it", func() bool { return evil.m.doors.Live() > 0 })
	c.evict(evil)
	await(t, "nobody is connected to it", func() bool { return evil.m.doors.Live() == 0 })
}
