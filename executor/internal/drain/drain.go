// Package drain copies the output of a program from a pipe or terminal. The copy loses nothing when
// the program exits, and does not wait for leftover processes that keep the pipe or terminal open.
package drain

import (
	"io"
	"os"
	"syscall"
	"time"
)

// restMax is the most bytes that finish reads, so that a leftover process with endless output
// cannot prolong the copy. By default, an unprivileged process cannot make a pipe hold more
// (/proc/sys/fs/pipe-max-size).
const restMax = 1 << 20

// Copy copies from the file to w in the background. The file must support deadlines. Call finish
// after the program has exited: finish copies the output that the kernel still holds, and returns
// without waiting for more.
func Copy(w io.Writer, from *os.File) (finish func()) {
	chunk, stopped := make([]byte, 4<<10), make(chan struct{})
	go func() { // ends when all writers have closed the file, or at the deadline that finish sets
		defer close(stopped)
		// The wrappers hide the methods that would copy with another buffer.
		_, _ = io.CopyBuffer(struct{ io.Writer }{w}, struct{ io.Reader }{from}, chunk)
	}()
	return func() {
		_ = from.SetReadDeadline(time.Now())
		<-stopped
		raw, err := from.SyscallConn()
		if err != nil {
			return
		}
		_ = raw.Control(func(fd uintptr) {
			for rest := restMax; rest > 0; {
				n, _ := syscall.Read(int(fd), chunk) // does not block, so no signal interrupts it
				if n <= 0 {
					return
				}
				if _, err := w.Write(chunk[:n]); err != nil {
					return
				}
				rest -= n
			}
		})
	}
}
