package ready

import (
	"slices"

	"warden"
	"warden/api"
)

// rangeMin is the number of consecutive target ports from which they count as a range.
const rangeMin = 8

// withoutRanges returns the published ports on which a task is expected to listen. It leaves out
// ranges, because programs such as FTP and media servers open those ports on demand, and the client
// arrives sooner than any poll. The result has at most warden.FewPortsMax ports, which bounds the
// cost of a poll and the size of a report.
//
// If the service has no more than warden.FewPortsMax ports, its ranges stay if it has no other port
// that shows when the task is ready, or if it is of an older edition. Pure.
func withoutRanges(ports []*api.PortConfig, edition uint32) []*api.PortConfig {
	few := len(ports) <= warden.FewPortsMax
	if len(ports) < rangeMin || few && edition < warden.FirstEdition {
		return ports
	}
	type target struct {
		protocol api.Protocol
		port     uint32
	}
	targets, kept := map[target]bool{}, map[target]bool{}
	for _, p := range ports {
		targets[target{p.GetProtocol(), p.GetTarget()}] = true
	}
	single := slices.DeleteFunc(slices.Clone(ports), func(p *api.PortConfig) bool {
		at, length := target{p.GetProtocol(), p.GetTarget()}, 1
		for port := at.port + 1; length < rangeMin && targets[target{at.protocol, port}]; port++ {
			length++
		}
		for port := at.port - 1; length < rangeMin && targets[target{at.protocol, port}]; port-- {
			length++
		}
		if length == rangeMin || kept[at] || len(kept) == warden.FewPortsMax {
			return true
		}
		kept[at] = true
		return false
	})
	if few && len(single) == 0 {
		return ports
	}
	return single
}
