package docker

import (
	"errors"
	"net"

	"github.com/Microsoft/go-winio"
	"golang.org/x/sys/windows"
)

// createPipe creates a pipe that only the user of this process can open. go-winio fails if the pipe
// exists, and refuses clients on other machines.
func createPipe(path string) (net.Listener, error) {
	user, err := windows.GetCurrentProcessToken().GetTokenUser()
	if err != nil {
		return nil, err
	}
	// Only in message mode can a client end its input and go on reading, as `docker exec -i` does.
	l, err := winio.ListenPipe(path, &winio.PipeConfig{SecurityDescriptor: onlyFor(user.User.Sid.String()), MessageMode: true,
		InputBufferSize: 64 << 10, OutputBufferSize: 64 << 10})
	if err != nil {
		return nil, err
	}
	return pipeListener{l}, nil
}

type pipeListener struct{ net.Listener }

func (l pipeListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if pipe, ok := conn.(messagePipe); ok {
		return probedPipe{pipe}, err
	}
	return conn, err
}

// messagePipe is a connection of go-winio in message mode.
type messagePipe interface {
	net.Conn
	CloseWrite() error
	Fd() uintptr
}

// probedPipe is a pipe on which an empty write fails once the client has gone, as on a socket. The
// server notices in this way that an attached client was killed. go-winio skips empty writes.
type probedPipe struct{ messagePipe }

var peekNamedPipe = windows.NewLazySystemDLL("kernel32.dll").NewProc("PeekNamedPipe")

func (p probedPipe) Write(b []byte) (int, error) {
	if len(b) > 0 {
		return p.messagePipe.Write(b)
	}
	if ok, _, err := peekNamedPipe.Call(p.Fd(), 0, 0, 0, 0, 0); ok == 0 && errors.Is(err, windows.ERROR_BROKEN_PIPE) {
		return 0, err
	}
	return 0, nil
}

// onlyFor returns a security descriptor in SDDL that lets in only the user with this SID, and
// inherits nothing.
func onlyFor(sid string) string { return "O:" + sid + "D:P(A;;GA;;;" + sid + ")" }
