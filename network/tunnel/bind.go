package tunnel

import (
	"errors"
	"sync"

	"golang.org/x/sys/unix"
	"golang.zx2c4.com/wireguard/conn"
)

// steadyBind provides wireguard-go's UDP sockets. The sockets ignore path MTU discovery, and send
// packets up to the MTU of the node's own device, as the kernel's WireGuard does. Routers fragment
// packets that are too large for a path.
//
// Without this, a node that forwards a published port to a task behind a smaller MTU would lower
// the path MTU that other nodes have for it. Those nodes would then fragment their tunnel packets
// too, and most of these packets would be lost.
type steadyBind struct {
	conn.Bind
	budget *budget
	port   uint16
	unread *sync.WaitGroup // counts the sockets that wireguard-go has not begun to read
	six    *ipv6Sender
}

func newBind(b *budget, port uint16) steadyBind {
	return steadyBind{Bind: conn.NewDefaultBind(), budget: b, port: port, unread: new(sync.WaitGroup), six: new(ipv6Sender)}
}

// Open opens the sockets at the device's port, and ignores its argument. wireguard-go requests a
// random port until it is configured, and again after each failure.
func (b steadyBind) Open(uint16) ([]conn.ReceiveFunc, uint16, error) {
	receive, port, err := b.Bind.Open(b.port)
	if err != nil {
		return nil, 0, err
	}
	const most = 1024 // the process has only about ten file descriptors
	ipv6Socket := -1
	for fd := range most {
		if protocol, err := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_PROTOCOL); err != nil || protocol != unix.IPPROTO_UDP {
			continue // the only UDP sockets in this process are those just opened
		}
		_ = unix.SetsockoptInt(fd, unix.IPPROTO_IP, unix.IP_MTU_DISCOVER, unix.IP_PMTUDISC_OMIT)
		// This call fails harmlessly for an IPv4 socket.
		_ = unix.SetsockoptInt(fd, unix.IPPROTO_IPV6, unix.IPV6_MTU_DISCOVER, unix.IPV6_PMTUDISC_OMIT)
		own, _ := unix.Getsockname(fd)
		if at, ok := own.(*unix.SockaddrInet6); ok && at.Port == int(port) {
			ipv6Socket = fd
		}
	}
	if ipv6Socket >= 0 { // On a kernel without IPv6, wireguard-go opens no IPv6 socket.
		if err := b.six.open(ipv6Socket); err != nil {
			return nil, 0, errors.Join(err, b.Bind.Close())
		}
	}
	for i, f := range receive {
		b.unread.Add(1)
		last, reads := 0, sync.OnceFunc(b.unread.Done)
		receive[i] = func(bufs [][]byte, sizes []int, from []conn.Endpoint) (n int, err error) {
			reads()
			b.budget.await(bufs[:last])
			n, err = f(bufs, sizes, from)
			last = n
			return n, err
		}
	}
	return receive, port, nil
}

// Send sends packets to one peer.
func (b steadyBind) Send(packets [][]byte, to conn.Endpoint) error {
	return b.six.route(packets, to, b.Bind)
}

// Close closes the sockets.
func (b steadyBind) Close() error { return errors.Join(b.six.close(), b.Bind.Close()) }
