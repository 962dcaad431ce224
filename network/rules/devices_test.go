package rules

import (
	"fmt"
	"os"
	"testing"
)

// TestIPv6StaysOffWhenTheMTURises checks that Mend turns IPv6 off again. The kernel resets a
// device's IPv6 settings when its MTU rises to 1280 or more.
func TestIPv6StaysOffWhenTheMTURises(t *testing.T) {
	l := newLab(t, Config{})
	for _, mtu := range []int{1200, tunnelMTU} {
		ipBatch(t, l.at["b"], fmt.Sprint("link set wdf0 mtu ", mtu))
		_, err := l.hosts["b"].Mend(t.Context())
		must(t, err)
	}
	for _, end := range []struct{ at, device string }{{"b1", taskEnd}, {"b", taskDevice(0x0ac00202)}, {"b", passing}} {
		within(t, l.at[end.at], func() error {
			if off, err := os.ReadFile("/proc/sys/net/ipv6/conf/" + end.device + "/disable_ipv6"); err == nil && string(off) != "1\n" {
				t.Errorf("IPv6 is on at %s in %s", end.device, end.at)
			}
			return nil
		})
	}
}
