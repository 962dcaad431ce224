package dispatcher

import (
	"slices"
	"testing"

	"warden/api"
)

func TestReportedPortsAreBounded(t *testing.T) {
	for _, c := range []struct {
		own      []uint32
		withheld int
		want     bool
	}{
		{slices.Repeat([]uint32{65535}, managerPortsMax), api.WithheldMax, true},
		{slices.Repeat([]uint32{2377}, managerPortsMax+1), 0, false},
		{[]uint32{65536}, 0, false},
		{nil, api.WithheldMax + 1, false},
	} {
		d := &api.NodeDescription{ManagerPorts: c.own, Network: &api.NetworkReport{Withheld: make([]*api.WithheldPort, c.withheld)}}
		if got := portsReported(d); got != c.want {
			t.Errorf("portsReported(%v and %d withheld ports) = %t, want %t", c.own, c.withheld, got, c.want)
		}
	}
}
