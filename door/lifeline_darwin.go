package door

import "golang.org/x/sys/unix"

// limitUnacknowledged makes the kernel end a connection whose data stays unacknowledged for
// unheardMax. If the system refuses the option, the connection works without it.
func limitUnacknowledged(fd uintptr) error {
	unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_RXT_CONNDROPTIME, int(unheardMax.Seconds()))
	return nil
}
