//go:build unix

package unixsocket

import (
	"io/fs"
	"sync"
	"syscall"
)

const errRefused = syscall.ECONNREFUSED

// umaskMu is held while the umask is changed. Otherwise a second caller would take the changed
// umask for the original one, and restore that for good.
var umaskMu sync.Mutex

// allowOnly sets the umask so that new files have at most this mode.
func allowOnly(mode fs.FileMode) (restore func()) {
	umaskMu.Lock()
	old := syscall.Umask(int(fs.ModePerm &^ mode))
	return func() {
		syscall.Umask(old)
		umaskMu.Unlock()
	}
}
