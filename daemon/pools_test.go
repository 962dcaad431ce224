package daemon

import (
	"net/netip"
	"testing"
)

// freePool returns the first usual pool that overlaps no route, or "" if all do. Routes of /0 and
// /1 do not count.
func TestFreePool(t *testing.T) {
	for _, c := range []struct {
		routes []string
		want   string
	}{
		{nil, "10.192.0.0/12"},
		{[]string{"0.0.0.0/0", "0.0.0.0/1", "192.168.0.0/16", "172.17.0.0/16", "10.0.0.0/24"}, "10.192.0.0/12"},
		{[]string{"10.200.1.0/24"}, "10.64.0.0/12"},
		{[]string{"10.200.1.1/32", "10.64.0.0/10"}, "10.128.0.0/12"},
		{[]string{"10.0.0.0/8"}, "198.18.0.0/15"},
		{[]string{"10.0.0.0/8", "198.18.0.0/16"}, ""},
	} {
		var routes []netip.Prefix
		for _, r := range c.routes {
			routes = append(routes, netip.MustParsePrefix(r))
		}
		if got := freePool(usualPools, routes); got != c.want {
			t.Errorf("freePool with routes %v = %q, want %q", c.routes, got, c.want)
		}
	}
}
