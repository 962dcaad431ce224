package plane

import (
	"warden/api"
	"warden/network/rules"
)

// families returns what the host offers to tasks in IPv4 and IPv6. The caller holds rc.mu.
func (rc *reconciler) families() *api.HostFamilies {
	f, err := rules.HostFamilies()
	if err != nil { // The addresses changed while they were listed. The next look reads them again.
		rc.status.mu.Lock()
		defer rc.status.mu.Unlock()
		return rc.status.network.GetFamilies()
	}
	if rc.made != nil {
		f.Obstacle = rc.made.rules.IPv6Obstacle()
	}
	return f
}
