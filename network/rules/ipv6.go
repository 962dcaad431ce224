package rules

import (
	"net/netip"

	"warden/api"
	"warden/internal/network/ipv6"
)

// HasIPv6 reports whether the zone allows IPv6, and the host gives it to tasks. Apply and Mend can
// change the answer.
func (h *Host) HasIPv6() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.filter.hasIPv6
}

// IPv6Obstacle says why tasks have no IPv6 although the zone allows it.
func (h *Host) IPv6Obstacle() api.IPv6Obstacle {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.obstacle
}

// TaskIPv6 returns the IPv6 address of an attached task, or the zero address if it has none. Apply,
// Attach and Mend can change the answer.
func (h *Host) TaskIPv6(taskID string) netip.Addr {
	h.mu.Lock()
	defer h.mu.Unlock()
	l := h.cluster.locals[taskID]
	if l == nil || !l.hasIPv6 {
		return netip.Addr{}
	}
	return ipv6.OfTask(to4(l.address))
}
