package tunnel

import (
	"net"
	"os"
	"sync"
	"sync/atomic"
	"syscall"

	"golang.org/x/sys/unix"
	"golang.zx2c4.com/wireguard/conn"
)

// ipv6Sender sends the IPv6 packets of a node that also has IPv4 peers.
//
// wireguard-go cannot send these packets itself. Its StdNetBind.Send reuses one buffer for the
// addresses of both families, and after an IPv4 address it copies only the first four bytes of an
// IPv6 address. The packets then go to another host, or nowhere. A node that has only IPv6 peers
// still uses wireguard-go, which sends faster.
type ipv6Sender struct {
	socket      atomic.Pointer[net.UDPConn] // wireguard-go's IPv6 socket; nil while closed
	hasSentIPv4 atomic.Bool
	// sending makes the first IPv4 packet wait for the IPv6 packets that wireguard-go is sending.
	sending sync.RWMutex
}

// open makes s send through a duplicate of the socket fd.
func (s *ipv6Sender) open(fd int) error {
	own, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return os.NewSyscallError("fcntl", err)
	}
	f := os.NewFile(uintptr(own), "the tunnel's IPv6 socket")
	defer f.Close()
	c, err := net.FilePacketConn(f)
	if err == nil {
		s.socket.Store(c.(*net.UDPConn))
	}
	return err
}

func (s *ipv6Sender) close() error {
	if c := s.socket.Swap(nil); c != nil {
		return c.Close()
	}
	return nil
}

// route sends the packets through wireguard-go's bind if that is safe, and through s otherwise.
func (s *ipv6Sender) route(packets [][]byte, to conn.Endpoint, bind conn.Bind) error {
	if !to.DstIP().Is6() {
		if !s.hasSentIPv4.Load() {
			s.sending.Lock()
			s.hasSentIPv4.Store(true)
			s.sending.Unlock()
		}
		return bind.Send(packets, to)
	}
	s.sending.RLock()
	defer s.sending.RUnlock()
	if s.hasSentIPv4.Load() {
		return s.send(packets, to)
	}
	return bind.Send(packets, to)
}

// send sends the packets to the peer. As in wireguard-go, their source is the local address on
// which the peer's last packet arrived.
func (s *ipv6Sender) send(packets [][]byte, to conn.Endpoint) error {
	c := s.socket.Load()
	if c == nil {
		return syscall.EAFNOSUPPORT // wireguard-go's error for a missing socket
	}
	peer := to.(*conn.StdNetEndpoint)
	var source []byte
	if own := peer.SrcIP(); own.IsValid() {
		source = unix.PktInfo6(&unix.Inet6Pktinfo{Addr: own.As16(), Ifindex: uint32(peer.SrcIfidx())})
	}
	for _, packet := range packets {
		if _, _, err := c.WriteMsgUDPAddrPort(packet, source, peer.AddrPort); err != nil {
			return err
		}
	}
	return nil
}
