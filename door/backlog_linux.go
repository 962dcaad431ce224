package door

import (
	"net"

	"golang.org/x/sys/unix"

	"warden"
)

// unsentMax is how many bytes may wait in the kernel before a write blocks. Bytes that are on their
// way to the peer do not count, so the limit does not slow a fast link down.
const unsentMax = 32 << 10

// limitBacklog keeps bulk data, such as the output of a command, from delaying the heartbeats and
// reports that share its connection. The kernel sends in order, and would queue megabytes, which
// take a slow link longer than warden.HeartbeatMissed. With the limit, the data waits in gRPC,
// whose calls take turns.
//
// limitBacklog does nothing unless c is a TCP connection at the node door or the peer door. If the
// kernel refuses the option, the connection works without it.
func limitBacklog(c net.Conn, door string) {
	t, ok := c.(*net.TCPConn)
	carriesHeartbeats := door == warden.DoorNode || door == warden.DoorPeer
	if !ok || !carriesHeartbeats {
		return
	}
	if raw, err := t.SyscallConn(); err == nil {
		raw.Control(func(fd uintptr) { unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, unsentMax) })
	}
}
