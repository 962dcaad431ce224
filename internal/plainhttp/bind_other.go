//go:build !linux

package plainhttp

import "syscall"

// bindFreely does nothing, because daemons run only on Linux.
func bindFreely(string, string, syscall.RawConn) error { return nil }
