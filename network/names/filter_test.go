package names

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"warden/internal/sandbox"
)

// probe has the filter of the DNS server. It tries to give a TCP socket another use.
var probe = &sandbox.Program{
	Kind: &sandbox.Kind{Verb: "probe", User: sandbox.DNS.User, Calls: sandbox.DNS.Calls},
	Serve: func(parent *sandbox.Link) error {
		return parent.Answer(func(m sandbox.Message) (_ sandbox.Message, allowed error) {
			fd, to := int(m.Files[0].Fd()), &unix.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}, Port: 5353}
			_, opened := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM, 0)
			for call, err := range map[string]error{
				"socket": opened, "connect": unix.Connect(fd, to), "bind": unix.Bind(fd, to), "listen": unix.Listen(fd, 1),
				"sendto": unix.Sendto(fd, []byte{0}, unix.MSG_FASTOPEN, to), "sendmsg": unix.Sendmsg(fd, []byte{0}, nil, to, unix.MSG_FASTOPEN),
				"shutdown": unix.Shutdown(fd, unix.SHUT_RD), "setsockopt": unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_BROADCAST, 1),
			} {
				if !errors.Is(err, unix.EPERM) {
					allowed = errors.Join(allowed, fmt.Errorf("%s() = %v, want EPERM", call, err))
				}
			}
			return sandbox.Message{}, allowed
		})
	},
}

func TestTheChildCannotRedirectAConnection(t *testing.T) {
	var f *os.File
	var err error
	newNamespace(t).do(t, func() { f, err = socket("tcp", netip.MustParseAddrPort("0.0.0.0:0"), unix.Bind) })
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	child, err := probe.Start(sandbox.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = child.Stop() }()
	if _, err := child.Call(sandbox.Message{Files: []*os.File{f}}); err != nil {
		t.Error(err)
	}
}
