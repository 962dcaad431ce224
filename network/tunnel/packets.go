package tunnel

import (
	"bytes"
	"encoding/binary"
	"errors"

	"golang.org/x/sys/unix"
	"golang.zx2c4.com/wireguard/tun"

	"warden"
)

// segmentsMax is how many packets a large segment of TCP may become. The kernel cuts larger ones itself.
const segmentsMax = 64

// packets is the device, as wireguard-go sees it. The kernel gives large segments of TCP out whole, but cuts what is in VXLAN, by which nodes pass
// clients on: each packet would go through all queues alone.
type packets struct {
	tun.Device
	hasMore func() bool // a packet can be read at once
	budget  *budget
	last    int // how many packets were read last
}

// isReadable reports whether a file has something to read.
func isReadable(fd int) bool {
	n, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0)
	return err == nil && n == 1
}

// Read reads all packets that are there, as long as the next segment surely fits and there is room for many.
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

// Write writes packets of one peer. The device merges those of one flow, and the packet filter sees only the beginning of the first. There it checks
// that a node passes clients on under its own name, so packets with two names are never written together.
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

// passedBy returns the sender's MAC address inside a packet of VXLAN; nil: it is another packet.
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
