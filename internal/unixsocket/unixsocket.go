// Package unixsocket opens a Unix socket without harming the socket of another program.
package unixsocket

import (
	"errors"
	"io/fs"
	"net"
	"os"
	"sync"

	"warden"
)

// pathMax is the longest path that a socket can have on Linux, macOS and Windows, in bytes.
const pathMax = 103

// Listen opens a socket that has the mode from its first moment. It replaces a stale socket on
// which no process listens, and no other file. Closing the listener removes the socket, unless
// another program has replaced it.
//
// Listen changes the umask for a moment, so no other goroutine may be creating files. Errors:
// CodeInUse, CodeExists, CodeInvalid, CodePermissions, CodeInternal.
func Listen(path string, mode fs.FileMode) (net.Listener, error) {
	op := "opening the socket " + path
	c, err := net.Dial("unix", path)
	if err == nil {
		c.Close()
		return nil, warden.Errorf(warden.CodeInUse, op, "another daemon uses it")
	}
	switch info, missing := os.Lstat(path); {
	case missing != nil:
	case info.Mode().Type() != fs.ModeSocket:
		return nil, warden.Errorf(warden.CodeExists, op, "the path exists and is not a socket")
	case errors.Is(err, errRefused):
		os.Remove(path) // If this fails, so does the next step.
	default: // A process may be listening, with a full queue or under another user.
		return nil, warden.Recode(warden.CodeInUse, op, err)
	}
	restore := allowOnly(mode)
	l, err := net.ListenUnix("unix", &net.UnixAddr{Net: "unix", Name: path})
	restore()
	switch {
	case err != nil && len(path) > pathMax:
		return nil, warden.Errorf(warden.CodeInvalid, op, "the path has %d bytes, which is too long for a socket", len(path))
	case errors.Is(err, fs.ErrPermission):
		return nil, warden.Recode(warden.CodePermissions, op, err)
	case err != nil:
		return nil, warden.Recode(warden.CodeInternal, op, err)
	}
	l.SetUnlinkOnClose(false)
	own, _ := os.Lstat(path) // Without the file, there is nothing to remove.
	return listener{l, sync.OnceFunc(func() {
		if now, err := os.Lstat(path); err == nil && own != nil && os.SameFile(own, now) {
			os.Remove(path)
		}
	})}, nil
}

type listener struct {
	*net.UnixListener
	remove func()
}

// Close removes the file first. While the socket is open, no other file can get its inode number.
func (l listener) Close() error {
	l.remove()
	return l.UnixListener.Close()
}
