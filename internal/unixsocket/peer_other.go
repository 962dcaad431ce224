//go:build !linux && !darwin

package unixsocket

import "errors"

func uidOf(int) (int, error) { return 0, errors.ErrUnsupported }
