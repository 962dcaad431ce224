package rules

import (
	"errors"
	"net"
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// TestCutLeavesWhatFollows lets a client reuse its source port for the same virtual IP while a
// removed task's connections are being deleted. Another task answers the new connection, which must
// survive.
func TestCutLeavesWhatFollows(t *testing.T) {
	const calls = 100
	left := 0
	within(t, namespace(t), func() error {
		virtual, gone, other := net.IPv4(10, 200, 0, 5), net.IPv4(10, 192, 2, 2), net.IPv4(10, 192, 3, 2)
		for range calls {
			err := trackCalls(1, virtual, gone)
			cuts, _, failed := sweep{gone: map[uint32]bool{0x0ac00202: true}}.read()
			// The kernel usually allocates the second connection at the memory address of the
			// first, so both get the same ID.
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

// TestYoungCallsStay creates two unanswered connections to a task that is about to stop. Only the
// overdue connection may be deleted.
func TestYoungCallsStay(t *testing.T) {
	ns, task := namespace(t), net.IPv4(10, 192, 2, 2)
	var left []string
	within(t, ns, func() error {
		err1 := trackCalls(1, net.IPv4(10, 200, 0, 5), task)
		early, waiting, err2 := sweep{parting: map[uint32]bool{0x0ac00202: true}}.read()
		if len(early) != 0 || len(waiting) != 1 {
			t.Errorf("the first look ends %d batches of calls and finds %d that wait, want 0 and 1", len(early), len(waiting))
		}
		young := net.IPv4(10, 193, 9, 9).To4()
		err3 := netlink.ConntrackCreate(netlink.ConntrackTable, netlink.FAMILY_V4, &netlink.ConntrackFlow{FamilyType: unix.AF_INET, TimeOut: 600,
			Forward: netlink.IPTuple{SrcIP: young, DstIP: task.To4(), SrcPort: 4000, DstPort: 80, Protocol: unix.IPPROTO_UDP},
			Reverse: netlink.IPTuple{SrcIP: task.To4(), DstIP: young, SrcPort: 80, DstPort: 4000, Protocol: unix.IPPROTO_UDP}})
		cuts, _, err4 := sweep{overdue: waiting}.read()
		return errors.Join(err1, err2, err3, err4, send(cuts), connections(func(c connection) { left = append(left, c.from.String()) }))
	})
	if len(left) != 1 || left[0] != "10.193.9.9" {
		t.Errorf("the calls of %q are left, want that of 10.193.9.9", left)
	}
}
