//go:build !linux && !darwin

package unixsocket

import "errors"

func peerOf(uintptr) (uid int, err error) { return 0, errors.ErrUnsupported }
