//go:build !linux

package advertise

import "errors"

// reaches fails, because only a daemon looks for its own address, and daemons run on Linux.
func reaches() (map[int]Reach, error) { return nil, errors.ErrUnsupported }
