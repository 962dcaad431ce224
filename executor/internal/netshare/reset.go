package netshare

import (
	"bytes"
	"encoding/binary"
	"net/netip"

	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

// Offsets in struct inet_diag_msg of sock_diag(7).
const (
	timerAt       = 2
	retransmitsAt = 3
	idAt          = 4 // struct inet_diag_sockid, which names a socket in a request too
	peerPortAt    = 6
	peerAddrAt    = 24
	idEnd         = 52
)

// probeTimer is the timer that runs while a connection has data that it cannot send.
const probeTimer = 4

// resetStalled resets this node's connections to the server that have data which the server does
// not take. TCP would send that data for minutes, even after the last unmount. Other mounts of the
// server connect again, and repeat their calls. Nothing happens if diag is nil, or the kernel lacks
// CONFIG_INET_DIAG_DESTROY.
func resetStalled(diag *netlink.Conn, server netip.AddrPort) {
	if diag == nil {
		return
	}
	family := byte(unix.AF_INET)
	if server.Addr().Is6() {
		family = unix.AF_INET6
	}
	// call sends a struct inet_diag_req_v2 for sockets in any state.
	call := func(kind netlink.HeaderType, flags netlink.HeaderFlags, id []byte) []netlink.Message {
		data := append([]byte{family, unix.IPPROTO_TCP, 0, 0, 0xff, 0xff, 0xff, 0xff}, id...)
		answer, _ := diag.Execute(netlink.Message{Header: netlink.Header{Type: kind, Flags: netlink.Request | flags}, Data: data})
		return answer
	}
	toPort := make([]byte, idEnd-idAt)
	binary.BigEndian.PutUint16(toPort[peerPortAt-idAt:], server.Port())
	for _, socket := range call(unix.SOCK_DIAG_BY_FAMILY, netlink.Dump, toPort) {
		if len(socket.Data) < idEnd {
			continue
		}
		leadsToServer := bytes.HasPrefix(socket.Data[peerAddrAt:], server.Addr().AsSlice())
		isStalled := socket.Data[retransmitsAt] > 0 || socket.Data[timerAt] == probeTimer
		if leadsToServer && isStalled {
			call(unix.SOCK_DESTROY, netlink.Acknowledge, socket.Data[idAt:idEnd])
		}
	}
}
