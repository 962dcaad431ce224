package unixsocket

import (
	"io/fs"

	"golang.org/x/sys/windows"
)

const errRefused = windows.WSAECONNREFUSED

// allowOnly does nothing, because a socket inherits the access control list of its folder.
func allowOnly(fs.FileMode) (restore func()) { return func() {} }
