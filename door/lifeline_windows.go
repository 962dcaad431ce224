package door

import "golang.org/x/sys/windows"

// limitUnacknowledged makes the kernel end a connection whose data stays unacknowledged for
// unheardMax. If the system refuses the option, the connection works without it.
func limitUnacknowledged(fd uintptr) error {
	windows.SetsockoptInt(windows.Handle(fd), windows.IPPROTO_TCP, windows.TCP_MAXRT, int(unheardMax.Seconds()))
	return nil
}
