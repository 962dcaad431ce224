package taskspec

import "warden"

// From warden.HabitsVersion on, a service may publish more than warden.FewPortsMax ports, within
// these limits.
const (
	// portBackendsMax limits the ports in mode ingress times the replicas. Each node of the zone
	// keeps an element in its packet filter for each such pair.
	portBackendsMax = 1 << 17
	// portZonesMax limits the zones that all ports name together, so that the service's record fits
	// into a command.
	portZonesMax = 2 * warden.PortsMax
)

// checkPortCount is the part of CheckEndpoint about the number of ports.
func checkPortCount(e Endpoint) error {
	n, limit := len(e.Ports), warden.PortsMax
	if e.ApplyVersion < warden.HabitsVersion {
		limit = warden.FewPortsMax
	}
	if n > limit {
		return tooLarge("%d published ports; the limit is %d", n, limit)
	}
	if n <= warden.FewPortsMax {
		return nil
	}
	var ingress, zones uint64
	for _, p := range e.Ports {
		if zones += uint64(len(p.Zones)); p.Mode == PortIngress {
			ingress++
		}
	}
	switch {
	case zones > portZonesMax:
		return warden.Hint(tooLarge("the published ports name %d zones in total; the limit is %d", zones, portZonesMax), "publish fewer ports, or publish them in fewer zones")
	case ingress > warden.FewPortsMax && e.Replicas > portBackendsMax/ingress:
		return warden.Hint(tooLarge("%d replicas; with %d ports in mode ingress, the limit is %d", e.Replicas, ingress, portBackendsMax/ingress),
			"publish the range with mode=host, or publish fewer ports")
	}
	return nil
}
