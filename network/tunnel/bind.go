package tunnel

import (
	"sync"

	"golang.org/x/sys/unix"
	"golang.zx2c4.com/wireguard/conn"
)

// steadyBind is wireguard-go's way to the network, with packets that are as large as the node's own device allows, whatever routers say of the path. Else a node
// that answers a published port, and forwards to a task behind a smaller device, would have its callers on other nodes cut all of their packets to it: those of the
// tunnel too, of which most would be lost. The kernel's WireGuard does the same. What is too large for a path is cut on its way.
type steadyBind struct {
	conn.Bind
	budget *budget
	port   uint16
	unread *sync.WaitGroup // counts the sockets that wireguard-go has not begun to read
}

// Open opens the sockets, always at the device's port. wireguard-go asks for a random one until it is configured, and after each failure.
func (b steadyBind) Open(uint16) ([]conn.ReceiveFunc, uint16, error) {
	receive, port, err := b.Bind.Open(b.port)
	if err != nil {
		return nil, 0, err
	}
	const most = 1024 // descriptors of a process with some ten
	for fd := range most {
		if protocol, err := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_PROTOCOL); err != nil || protocol != unix.IPPROTO_UDP {
			continue // this process has no UDP sockets but these
		}
		_ = unix.SetsockoptInt(fd, unix.IPPROTO_IP, unix.IP_MTU_DISCOVER, unix.IP_PMTUDISC_OMIT)
		_ = unix.SetsockoptInt(fd, unix.IPPROTO_IPV6, unix.IPV6_MTU_DISCOVER, unix.IPV6_PMTUDISC_OMIT) // refused by a socket of IPv4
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
