package rules

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"warden/api"
	"warden/network"
	"warden/test/wire"
)

// routedHost returns a host with routes to the given number of nodes, and its network namespace. A
// VPN has the device vpn0, and a rule that sends all packets to table 52.
func routedHost(t testing.TB, nodes int) (*Host, string) {
	t.Helper()
	wire.NeedRoot(t)
	ns := namespace(t)
	cable(t, ns, "vpn0", ns, "wdf0")
	ipBatch(t, ns, "link set vpn0 up\nlink set wdf0 up\nroute add default dev vpn0 table 52\nrule add table 52 priority 5270")
	h, err := New(Config{Netns: ns, unwatched: true})
	must(t, err)
	t.Cleanup(func() { h.Close() })
	peers := &api.NetworkScope{Id: network.PeersScope("default"), Whole: true}
	for i := range uint32(nodes) {
		block := 0x0ac10000 + i<<6
		peers.PutPeers = append(peers.PutPeers, &api.NetworkPeer{NodeId: fmt.Sprint("node", i), Number: i + 2,
			Address: to4(block + 1).String(), Blocks: []string{to4(block).String() + "/26"}})
	}
	s := &network.State{}
	d, err := s.Take(&api.NetworkSet{Settings: crowd(0, 0).Settings, Scopes: []*api.NetworkScope{peers}})
	must(t, err)
	must(t, h.Apply(s, d, func(string) string { return "wdf0" }))
	return h, ns
}

// addOverlaps adds count routes to a table, one for each address from 10.200.0.0 on.
func addOverlaps(t testing.TB, ns string, table, count int) {
	t.Helper()
	var commands strings.Builder
	for i := range uint32(count) {
		fmt.Fprintf(&commands, "route replace %s dev vpn0 table %d\n", to4(0x0ac80000+i), table)
	}
	ipBatch(t, ns, commands.String())
}

// The host keeps every route that overlaps the pool, but only a few of them get a finding.
func TestManyOverlapsMakeFewFindings(t *testing.T) {
	h, ns := routedHost(t, 2)
	for _, step := range []struct {
		what                                 string
		table, count, wantKept, wantFindings int
	}{
		{"routes in a table that no rule selects", 53, 300, 0, 0},
		{"a few routes of the VPN", 52, overlapsNamed, overlapsNamed, overlapsNamed},
		{"the same routes in the main table", unix.RT_TABLE_MAIN, overlapsNamed, overlapsNamed, overlapsNamed},
		{"many routes of the VPN", 52, 200, 200, overlapsNamed + 1},
	} {
		addOverlaps(t, ns, step.table, step.count)
		h.nextLook = time.Time{}
		if found, err := h.Mend(t.Context()); err != nil || len(found) != step.wantFindings {
			t.Errorf("Mend() with %s = %d findings, %v, want %d", step.what, len(found), err, step.wantFindings)
		}
		throws := &netlink.Route{Table: tableNodes, Type: unix.RTN_THROW}
		kept, err := h.rt.RouteListFiltered(netlink.FAMILY_V4, throws, netlink.RT_FILTER_TABLE|netlink.RT_FILTER_TYPE)
		if err != nil || len(kept) != step.wantKept {
			t.Errorf("the throw routes with %s = %d, %v, want %d", step.what, len(kept), err, step.wantKept)
		}
	}

	ipBatch(t, ns, "route add 10.207.0.0/16 dev vpn0")
	h.nextLook = time.Time{}
	found, err := h.Mend(t.Context())
	want := []string{"10.207.0.0/16", "10.200.0.0/32", "10.200.0.1/32", "10.200.0.2/32", "further routes"}
	if !slices.EqualFunc(found, want, func(f *api.NetworkFinding, text string) bool { return strings.Contains(f.Text, text) }) {
		t.Errorf("Mend() with a wide route = %v, %v, want %q", found, err, want)
	}
}

// BenchmarkOverlaps measures the search for the host's routes that overlap the pool, on one of
// 1,000 nodes. All routes of the VPN overlap the pool, which is the worst case.
func BenchmarkOverlaps(b *testing.B) {
	for _, count := range []int{0, 10_000, 100_000} {
		b.Run(fmt.Sprint(count), func(b *testing.B) {
			h, ns := routedHost(b, 1000)
			addOverlaps(b, ns, 52, count)
			b.ReportAllocs()
			for b.Loop() {
				h.nextLook = time.Time{}
				must(b, h.look())
			}
			if len(h.foreign) != count {
				b.Errorf("look() has found %d overlaps, want %d", len(h.foreign), count)
			}
		})
	}
}
