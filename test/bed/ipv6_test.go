package bed_test

import (
	"strings"
	"testing"

	"warden/test/bed"
	"warden/test/testcluster"
)

// A host has its IPv6 address and route again after a boot, and the other hosts keep their router.
func TestBootWithIPv6(t *testing.T) {
	t.Parallel()
	b := bed.New(t)
	c := b.Client("client")
	x, y := b.Host("x", bed.WithIPv6()), b.Host("y", bed.WithIPv6())
	b.Echo(x, c)
	c.Serve("far", "81")
	awaitAnswer := func(from *bed.Host) {
		t.Helper()
		testcluster.Await(t, limit, func() error {
			_, err := from.Call("tcp", c.At(bed.IPv6, 81))
			return err
		})
	}
	awaitAnswer(x)
	end := x.Load(c.At(bed.IPv6, 81))
	// Each boot gives the bridge a port with another MAC address.
	for range 8 {
		y.PowerOff()
		y.Boot()
		b.Echo(y)
		awaitAnswer(y)
	}
	if l := end(); l.Failures > 0 {
		t.Errorf("%d calls failed while another host booted:\n%s", l.Failures, strings.Join(l.Failed, "\n"))
	}
}
