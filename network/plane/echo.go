package plane

import (
	"context"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"warden/internal/netns"
)

// sizeStep is the precision of largestEcho in bytes.
const sizeStep = 16

// largestEcho returns the size of the largest ping that an address answers. It searches between a
// size that fits and one that is lost.
func largestEcho(ctx context.Context, address string, fits, lost int) int {
	for lost-fits > sizeStep && ctx.Err() == nil {
		if size := (fits + lost) / 2 &^ 1; echo(ctx, "", address, size, 2) {
			fits = size
		} else {
			lost = size
		}
	}
	return fits
}

// ignoreRouteMTU makes a socket send whole packets up to the MTU of the device.
func ignoreRouteMTU(_, _ string, c syscall.RawConn) (err error) {
	failed := c.Control(func(fd uintptr) {
		err = unix.SetsockoptInt(int(fd), unix.IPPROTO_IP, unix.IP_MTU_DISCOVER, unix.IP_PMTUDISC_PROBE)
	})
	return errors.Join(failed, err)
}

// echo pings an address up to tries times and reports whether it answers. ns is the network
// namespace to send from, or "" for the host's. size is the size of the IP packet in bytes; 0 means
// the minimum.
func echo(ctx context.Context, ns, address string, size, tries int) bool {
	to, err := netip.ParseAddr(address)
	if err != nil {
		return false
	}
	// The socket is connected, so that the answers to concurrent pings do not fill its buffer.
	var conn *net.IPConn
	open := func() (err error) {
		conn, err = (&net.Dialer{Control: ignoreRouteMTU}).DialIP(ctx, "ip4:icmp", netip.Addr{}, to)
		return err
	}
	if ns == "" {
		err = open()
	} else {
		err = netns.Do(ns, open)
	}
	if err != nil {
		return false
	}
	defer conn.Close()
	const ipHeader, ipHeaderMax, header = 20, 60, 8
	request := make([]byte, max(header, (size-ipHeader)&^1))
	request[0] = 8 // type, code, checksum, identifier and sequence number; see RFC 792
	binary.BigEndian.PutUint32(request[4:], rand.Uint32())
	binary.BigEndian.PutUint16(request[2:], checksum(request))
	// Leave room for the IP header, which package net strips only after reading.
	answer := make([]byte, ipHeaderMax+len(request))
	for range tries {
		if ctx.Err() != nil {
			return false
		}
		_, _ = conn.Write(request) // a failed write shows up as a missing answer
		_ = conn.SetReadDeadline(time.Now().Add(echoTime))
		for {
			n, _, err := conn.ReadFrom(answer)
			if errors.Is(err, os.ErrDeadlineExceeded) { // any other error reports one ICMP message
				break
			}
			if err == nil && n >= len(request) && answer[0] == 0 && string(answer[4:8]) == string(request[4:8]) {
				return true
			}
		}
	}
	return false
}

func checksum(b []byte) uint16 {
	sum := uint32(0)
	for i := 0; i < len(b); i += 2 {
		sum += uint32(binary.BigEndian.Uint16(b[i:]))
	}
	sum = sum>>16 + sum&0xffff
	return ^uint16(sum + sum>>16)
}
