package tunnel

import (
	"bytes"
	"encoding/binary"
	"errors"
	"sync/atomic"

	"golang.org/x/sys/unix"
	"golang.zx2c4.com/wireguard/tun"

	"warden"
)

// segmentsMax is the maximum number of packets in one offloaded (GSO) TCP segment. The kernel
// splits larger segments itself.
const segmentsMax = 64

// packets wraps the TUN device so that wireguard-go reads packets in batches. The kernel delivers
// large TCP segments whole, but it splits the VXLAN traffic of outside clients into single packets.
// Without batching, each of these would pass through all of wireguard-go's queues separately.
type packets struct {
	tun.Device
	hasMore func() bool // reports whether a packet can be read without blocking
	budget  *budget
	last    int // the number of packets that the last Read returned

	mtu    atomic.Int64   // the device's MTU; the confined process cannot ask the kernel
	events chan tun.Event // tells wireguard-go that mtu has changed
}

// Events replaces the events of the device, which is not monitored.
func (p *packets) Events() <-chan tun.Event { return p.events }

func (p *packets) setMTU(mtu int) {
	if p.mtu.Swap(int64(mtu)) != int64(mtu) {
		p.events <- tun.EventMTUUpdate
	}
}

// MTU returns at most UsualMTU. wireguard-go uses the result only for padding: it pads the
// remainder of a packet's size divided by the MTU, but never beyond the MTU. With a larger result,
// a packet of UsualMTU would grow by 4 bytes, and exceed a link of 1500 bytes over IPv6. The
// kernel's WireGuard uses the MTU of the packet's route in the same way.
func (p *packets) MTU() (int, error) { return min(int(p.mtu.Load()), UsualMTU), nil }

// isReadable reports whether a file has something to read.
func isReadable(fd int) bool {
	n, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0)
	return err == nil && n == 1
}

// Read reads all available packets. It stops early if bufs may be too short for the next segment,
// or if the memory budget is used up.
func (p *packets) Read(bufs [][]byte, sizes []int, offset int) (n int, err error) {
	hasRoom := p.budget.await(bufs[:p.last])
	defer func() { p.last = n }()
	for {
		read, err := p.Device.Read(bufs[n:], sizes[n:], offset)
		n += read
		if err != nil || !hasRoom || len(bufs)-n < segmentsMax || !p.hasMore() {
			return n, err
		}
	}
}

// Write writes packets from one peer. The device coalesces the packets of a flow, and the packet
// filter then sees only the headers of the first packet. The filter checks that the inner source
// MAC address of a VXLAN packet belongs to the sending node. So Write never puts packets with
// different inner source addresses into one write.
func (p *packets) Write(bufs [][]byte, offset int) (written int, err error) {
	for len(bufs) > 0 {
		var name []byte
		n := 0
		for ; n < len(bufs); n++ {
			if other := passedBy(bufs[n][offset:]); name == nil {
				name = other
			} else if other != nil && !bytes.Equal(name, other) {
				break
			}
		}
		w, failed := p.Device.Write(bufs[:n], offset)
		written, err, bufs = written+w, errors.Join(err, failed), bufs[n:]
	}
	return written, err
}

// passedBy returns the inner source MAC address of a VXLAN packet, or nil for any other packet.
func passedBy(packet []byte) []byte {
	const udp, vxlan, ethernet = 8, 8, 14
	if len(packet) < 20 || packet[0]>>4 != 4 || packet[9] != unix.IPPROTO_UDP {
		return nil
	}
	at := int(packet[0]&0xf) * 4
	if len(packet) < at+udp+vxlan+ethernet || binary.BigEndian.Uint16(packet[at+2:]) != warden.PassPort {
		return nil
	}
	frame := packet[at+udp+vxlan:]
	return frame[6:12]
}
