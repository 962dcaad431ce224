package rules

import (
	"errors"
	"net"
	"testing"

	"github.com/vishvananda/netlink"
)

// TestCutLeavesWhatFollows: a caller may use a port again, for the same virtual IP, while the connections of a task that is gone are being cut. Another task answers the new
// connection, and it stays.
func TestCutLeavesWhatFollows(t *testing.T) {
	const calls = 100
	left := 0
	within(t, namespace(t), func() error {
		virtual, gone, other := net.IPv4(10, 200, 0, 5), net.IPv4(10, 192, 2, 2), net.IPv4(10, 192, 3, 2)
		for range calls {
			err := trackCalls(1, virtual, gone)
			cuts, _, failed := cutsOf(map[uint32]bool{0x0ac00202: true})
			// The kernel most often puts the second connection where the first one was in its memory.
			err = errors.Join(err, failed, send(cuts), trackCalls(1, virtual, other), send(cuts), connections(func(connection) { left++ }), netlink.ConntrackTableFlush(netlink.ConntrackTable))
			if err != nil {
				return err
			}
		}
		return nil
	})
	if left != calls {
		t.Errorf("%d of %d connections to another task are left", left, calls)
	}
}
