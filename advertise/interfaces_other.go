//go:build !linux

package advertise

import "errors"

// interfaces fails, because only a daemon looks for its own address, and daemons run on Linux.
func interfaces() ([]Interface, error) { return nil, errors.ErrUnsupported }
