package tunnel

import (
	"encoding/binary"
	"slices"
	"testing"

	"golang.org/x/sys/unix"
	"golang.zx2c4.com/wireguard/tun"

	"warden"
)

// recorder is a fake TUN device. Each entry of waiting is the number of packets that one Read
// returns. written records which packets were written together.
type recorder struct {
	tun.Device
	waiting []int
	written [][]string
}

func (r *recorder) Read(bufs [][]byte, sizes []int, offset int) (int, error) {
	n := r.waiting[0]
	r.waiting = r.waiting[1:]
	if n > len(bufs) {
		return 0, tun.ErrTooManySegments
	}
	for i := range n {
		sizes[i] = copy(bufs[i][offset:], "packet")
	}
	return n, nil
}

func (r *recorder) Write(bufs [][]byte, offset int) (int, error) {
	var together []string
	for _, b := range bufs {
		together = append(together, string(b[len(b)-1:]))
	}
	r.written = append(r.written, together)
	return len(bufs), nil
}

// TestReadTogether checks that Read returns waiting packets in one batch, and loses none for lack
// of space.
func TestReadTogether(t *testing.T) {
	// Each number is the count of packets from one read of the device. All reads but the last fill
	// the 128 buffers, so the last packet comes in a second batch.
	r := &recorder{waiting: slices.Concat(slices.Repeat([]int{1}, 10), []int{48, 6, 64, 1})}
	p := packets{Device: r, hasMore: func() bool { return len(r.waiting) > 0 }, budget: newBudget()}
	p.budget.begin(nil)
	bufs, sizes := make([][]byte, 128), make([]int, 128)
	for i := range bufs {
		bufs[i] = make([]byte, 100)
	}
	for _, want := range []int{10 + 48 + 6 + 64, 1} {
		n, err := p.Read(bufs, sizes, 16)
		if n != want || err != nil {
			t.Fatalf("Read() = %d, %v; want %d packets", n, err, want)
		}
		for i := range n {
			if sizes[i] != len("packet") || string(bufs[i][16:16+sizes[i]]) != "packet" {
				t.Fatalf("packet %d of %d = %q", i, n, bufs[i][16:16+sizes[i]])
			}
		}
	}
}

// passing returns a VXLAN packet whose inner source MAC address ends with the byte node. The last
// byte of the packet is tag.
func passing(node, tag byte) []byte {
	p := make([]byte, 16+20+8+8+14+20)
	ip := p[16:]
	ip[0], ip[9] = 0x45, unix.IPPROTO_UDP
	binary.BigEndian.PutUint16(ip[22:], warden.PassPort)
	ip[20+8+8+11] = node
	p[len(p)-1] = tag
	return p
}

// TestNamesApart checks that VXLAN packets with different inner source MAC addresses are never
// written together, so that the packet filter sees each address.
func TestNamesApart(t *testing.T) {
	r := &recorder{}
	other := make([]byte, 16+60) // a TCP packet between tasks
	other[16], other[16+9], other[len(other)-1] = 0x45, unix.IPPROTO_TCP, '-'
	all := [][]byte{passing(1, 'a'), passing(1, 'b'), other, passing(2, 'c'), other, passing(2, 'd'), passing(1, 'e'), make([]byte, 17)}
	n, err := (&packets{Device: r}).Write(all, 16)
	want := [][]string{{"a", "b", "-"}, {"c", "-", "d"}, {"e", "\x00"}}
	if n != len(all) || err != nil || !slices.EqualFunc(r.written, want, slices.Equal) {
		t.Errorf("Write() = %d, %v, writes %q together; want %q", n, err, r.written, want)
	}
}
