package ready

import (
	"slices"
	"testing"

	"warden"
	"warden/api"
)

// withoutRanges drops runs of consecutive ports, and returns at most FewPortsMax distinct targets.
// A short run stays if it is all that the service has, or if the service is of an older edition.
func TestWithoutRanges(t *testing.T) {
	row := func(first, n, step uint32) (all []uint32) {
		for i := range n {
			all = append(all, first+i*step)
		}
		return all
	}
	const now = warden.FirstEdition
	for name, c := range map[string]struct {
		edition       uint32
		targets, want []uint32
	}{
		"passive FTP":               {now, append(row(30000, rangeMin, 1), 20, 21), []uint32{20, 21}},
		"too short for a range":     {now, append(row(30000, rangeMin-1, 1), 21), append(row(30000, rangeMin-1, 1), 21)},
		"an older service":          {0, append(row(30000, rangeMin, 1), 21), append(row(30000, rangeMin, 1), 21)},
		"a short range alone":       {now, row(8000, warden.FewPortsMax, 1), row(8000, warden.FewPortsMax, 1)},
		"a long range alone":        {0, row(8000, warden.FewPortsMax+1, 1), nil},
		"a long range and a port":   {0, append(row(10000, 1000, 1), 5060), []uint32{5060}},
		"many ports for one target": {now, row(80, 1000, 0), []uint32{80}},
		"many single ports":         {now, row(1000, 100, 2), row(1000, warden.FewPortsMax, 2)},
	} {
		var ports []*api.PortConfig
		for _, target := range c.targets {
			ports = append(ports, &api.PortConfig{Protocol: api.Protocol_PROTOCOL_TCP, Target: target})
		}
		var got []uint32
		for _, p := range withoutRanges(ports, c.edition) {
			got = append(got, p.GetTarget())
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("withoutRanges(%s) = %v, want %v", name, got, c.want)
		}
	}
}
