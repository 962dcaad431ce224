package main

import (
	"slices"

	"warden/api"
)

// worksWithSilentPorts reports whether a ready task has silent ports and works in spite of them: its
// health check succeeds, or it listens on another published port.
func worksWithSilentPorts(s *api.Service, t *api.Task) bool {
	status := t.GetStatus()
	if len(status.GetSilent()) == 0 {
		return false
	}
	return status.GetHealth() == api.Health_HEALTH_HEALTHY || slices.ContainsFunc(s.GetPorts(), func(p *api.PortConfig) bool {
		return !(&api.HostPort{Protocol: p.GetProtocol(), Port: p.GetTarget()}).In(status.GetSilent())
	})
}
