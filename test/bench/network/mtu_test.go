package network

import (
	"fmt"
	"strings"
	"testing"

	"warden/api"
	"warden/test/testcluster"
)

// BenchmarkLargePackets compares two pairs of tasks on the same two nodes, whose links have an MTU
// of 9,000. One pair uses the size that the probes find. The network of the other pair has an MTU
// of 1,420, which tasks get on ordinary links.
func BenchmarkLargePackets(b *testing.B) {
	all, equip := newBed(b)
	m, w := all.Cluster(1, 2)
	equip(w...)
	all.SwitchMTU(9000, w...)
	all.MTU(9000, w...)
	m[0].Ctl("network", "create", "inner")
	m[0].Ctl("network", "create", "--opt", api.MTUOption+"=1420", "usual")
	pair := func(name string, flags ...string) path {
		createService(m[0], name+"-caller", w[0], flags...)
		createService(m[0], name, w[1], flags...)
		from, _ := server(b, w[0], name+"-caller", "10.")
		p := path{from, virtualIP(m[0], name) + ":" + port}
		p.await(b)
		return p
	}
	large, usual := pair("large"), pair("small", "--network", "usual")
	for _, h := range w {
		testcluster.Await(b, limit, func() error {
			if out, err := h.Run("ip", "route", "show", "table", "all"); !strings.Contains(out, "mtu 8920") {
				return fmt.Errorf("%s has no route for large packets: %v\n%s", h.Name, err, out)
			}
			return nil
		})
	}
	beside(b, large, usual, "1420")
}
