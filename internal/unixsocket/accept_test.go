package unixsocket

import (
	"errors"
	"net"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// failing is a listener whose Accept returns these errors in turn.
type failing struct {
	net.Listener
	errs []error
}

func (l *failing) Accept() (net.Conn, error) {
	err := l.errs[0]
	l.errs = l.errs[1:]
	return nil, &net.OpError{Op: "accept", Err: os.NewSyscallError("accept4", err)}
}

func TestAcceptWaitsForResources(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		_, err := Accept(&failing{errs: []error{syscall.EMFILE, syscall.ENFILE, syscall.ENOBUFS, syscall.ENOMEM, net.ErrClosed}})
		if waited := time.Since(start); !errors.Is(err, net.ErrClosed) || waited != 4*time.Second {
			t.Errorf("Accept(four shortages, then a closed socket) = %v after %v, want net.ErrClosed after 4s", err, waited)
		}
	})
}
