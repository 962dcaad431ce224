package door

import "golang.org/x/sys/unix"

// limitUnacknowledged makes the kernel end a connection whose data stays unacknowledged for
// unheardMax.
func limitUnacknowledged(fd uintptr) error {
	return unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(unheardMax.Milliseconds()))
}
