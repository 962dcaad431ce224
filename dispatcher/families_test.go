package dispatcher_test

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"warden"
	"warden/api"
	"warden/internal/network/families"
	"warden/store/storetest"
)

// The node describes itself only once, as it does while nothing changes on its host.
func TestFamiliesAreBoundedAndClaimedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newManager(t)
		said := &api.HostFamilies{RoutesIpv6: true, Ipv6Ips: append([]string{"x"}, slices.Repeat([]string{"2001:db8::1"}, 100)...)}
		next := &api.NodeDescription{Hostname: "n", Network: &api.NetworkReport{Tunnel: "kernel", Families: said}}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go m.serve(ctx, &node{describe: func(context.Context) (*api.DescribeReply, error) {
			defer func() { next = nil }()
			return &api.DescribeReply{TimeNs: time.Now().UnixNano(), Description: next}, nil
		}})
		claimed := func() *api.NodeDescription {
			time.Sleep(2 * warden.HeartbeatPeriod)
			return m.Claims()[0].Description
		}
		d := claimed()
		if f := d.GetNetwork().GetFamilies(); !f.GetRoutesIpv6() || len(f.Ipv6Ips) != families.IPsMax-1 {
			t.Errorf("the families = %v, want the route and the well-formed addresses within the limit", f)
		}
		storetest.Propose(t, m.store, &api.Operation{Of: &api.Operation_DescribeNode{DescribeNode: &api.DescribeNode{NodeId: m.nodeID, Description: d}}})
		if d := claimed(); d != nil {
			t.Fatalf("the stored description is claimed again: %v", d)
		}
	})
}
