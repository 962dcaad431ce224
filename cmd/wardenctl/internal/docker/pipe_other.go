//go:build !windows

package docker

import (
	"errors"
	"net"
)

func createPipe(string) (net.Listener, error) { return nil, errors.ErrUnsupported }
