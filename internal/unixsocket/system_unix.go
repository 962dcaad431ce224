//go:build unix

package unixsocket

import (
	"io/fs"
	"syscall"
)

const errRefused = syscall.ECONNREFUSED

// allowOnly sets the umask so that new files have at most this mode.
func allowOnly(mode fs.FileMode) (restore func()) {
	old := syscall.Umask(int(fs.ModePerm &^ mode))
	return func() { syscall.Umask(old) }
}
