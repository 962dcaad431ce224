package door_test

import (
	"crypto/tls"
	"net"
	"testing"
	"time"

	"warden"
)

// A heartbeat waits behind everything that the kernel has accepted before it.
func TestBacklogIsShort(t *testing.T) {
	w := onLoopback(t, nil)
	for _, name := range []string{warden.DoorNode, warden.DoorPeer} {
		client, server := w.connect(t, name)
		for end, conn := range map[string]*tls.Conn{"client": client, "server": server.Conn} {
			if n := accepted(conn.NetConn()); n > 1<<20 {
				t.Errorf("the %s at %s queues %d bytes that nobody reads, want at most 1 MiB", end, name, n)
			}
		}
	}
}

// accepted returns how many bytes can be written to conn without waiting. A stall only lowers the
// result.
func accepted(conn net.Conn) int {
	data := make([]byte, 2<<20)
	conn.SetWriteDeadline(time.Now().Add(50 * time.Millisecond))
	n, _ := conn.Write(data)
	return n
}
