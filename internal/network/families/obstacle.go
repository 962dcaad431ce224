package families

import "warden/api"

// An Obstacle says why a node's tasks have no IPv6 although their zone allows it.
type Obstacle struct {
	Word   string // for programs
	Reason string
	Remedy string
}

// ObstacleOf returns the obstacle in a report. It returns the zero value if there is none.
func ObstacleOf(f *api.HostFamilies) Obstacle {
	switch f.GetObstacle() {
	case api.IPv6Obstacle_IPV6_OBSTACLE_UNSPECIFIED:
		return Obstacle{}
	case api.IPv6Obstacle_IPV6_OBSTACLE_TURNED_OFF:
		return Obstacle{"turned-off", "IPv6 is turned off on the host",
			"Warden never turns IPv6 on: set the sysctl net.ipv6.conf.all.disable_ipv6 to 0, and boot without ipv6.disable=1"}
	case api.IPv6Obstacle_IPV6_OBSTACLE_MODULES:
		return Obstacle{"modules", "the kernel cannot filter IPv6", "use a kernel with the modules nft_reject_ipv6, nft_fib_ipv6 and xfrm_user"}
	case api.IPv6Obstacle_IPV6_OBSTACLE_MTU:
		return Obstacle{"mtu", "the MTU of the tunnels is below 1280", "raise the MTU of the host's links to other nodes to at least 1360"}
	}
	return Obstacle{"unknown", "a newer release has found an obstacle on the host", "upgrade the managers to see the reason"}
}
