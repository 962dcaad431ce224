package door

import (
	"crypto/tls"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// pathSilenceMax is how long the manager's kernel may be silent before a node gives its session up.
// It leaves time for three keepalive probes.
const pathSilenceMax = 7 * time.Second

// WatchPath closes a connection from Dial once the other host has sent nothing for pathSilenceMax.
// The kernel's own limit starts anew when this host sends data on an idle connection. It can
// therefore take twice unheardMax, and by then the node counts as down.
func WatchPath(conn *tls.Conn) {
	tcp, ok := conn.NetConn().(syscall.Conn)
	if !ok {
		return
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return
	}
	var info *unix.TCPInfo
	if raw.Control(func(fd uintptr) { info, err = unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO) }) != nil || err != nil {
		return // The connection is closed.
	}
	if silent := time.Duration(min(info.Last_ack_recv, info.Last_data_recv)) * time.Millisecond; silent < pathSilenceMax {
		time.AfterFunc(pathSilenceMax-silent, func() { WatchPath(conn) })
		return
	}
	conn.NetConn().Close()
}
