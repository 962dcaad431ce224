package names

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"strconv"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"warden/api"
	"warden/internal/netns"
)

// Tasks send their queries to portAsked. The server listens on the first free port from portFirst
// down to portLast, above the kernel's range of ephemeral ports.
const (
	portAsked = 53
	portFirst = 65053
	portLast  = 65000
)

var serverIP = net.IPv4(127, 0, 0, 11).To4()

// sockets are the open files that serving one task takes. They keep its namespace alive.
type sockets struct {
	udp, tcp *os.File
	outside  *resolvers
}

// listen opens the sockets in the task's namespace, and redirects port 53 to them.
func listen(task *api.Task, path string, node *resolvers) (*sockets, error) {
	outside, err := node.of(task, path)
	if err != nil {
		return nil, err
	}
	s := &sockets{outside: outside}
	err = netns.Do(path, func() error {
		if err := netns.LoopbackUp(); err != nil {
			return err
		}
		port, err := s.bind()
		if err != nil {
			return fmt.Errorf("opening the sockets: %w", err)
		}
		if err := redirect(port); err != nil {
			return fmt.Errorf("redirecting port %d to the sockets: %w", portAsked, err)
		}
		return nil
	})
	if err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

func (s *sockets) close() {
	closeAll(s.udp, s.tcp)
	s.outside.close()
}

func closeAll(files ...*os.File) {
	for _, f := range files {
		f.Close()
	}
}

// bind opens both sockets on the same port, the first one that is free for both.
func (s *sockets) bind() (port uint16, err error) {
	for port = portFirst; ; port-- {
		at := netip.AddrPortFrom(netip.AddrFrom4([4]byte(serverIP)), port)
		if s.udp, err = socket("udp", at, unix.Bind); err == nil {
			if s.tcp, err = socket("tcp", at, listenAt); err == nil {
				return port, nil
			}
			s.udp.Close()
		}
		if !errors.Is(err, unix.EADDRINUSE) || port == portLast {
			return 0, err
		}
	}
}

func listenAt(fd int, at unix.Sockaddr) error {
	if err := errors.Join(unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1), unix.Bind(fd, at)); err != nil {
		return err
	}
	return unix.Listen(fd, unix.SOMAXCONN)
}

// socket opens a non-blocking socket for "udp" or "tcp", and calls attach to bind or connect it.
// Go's poller does not watch the file. Otherwise each packet for the child would wake the parent.
func socket(protocol string, address netip.AddrPort, attach func(int, unix.Sockaddr) error) (*os.File, error) {
	family, kind := unix.AF_INET6, unix.SOCK_DGRAM
	if address.Addr().Unmap().Is4() {
		family = unix.AF_INET
	}
	if protocol == "tcp" {
		kind = unix.SOCK_STREAM
	}
	fd, err := unix.Socket(family, kind|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	f := os.NewFile(uintptr(fd), protocol) // The poller ignores a file that blocks at this point.
	if _, err = unix.FcntlInt(uintptr(fd), unix.F_SETFL, unix.O_NONBLOCK); err == nil {
		err = attach(fd, sockaddr(fd, address))
	}
	if err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}

// sockaddr converts an address. The zone of an IPv6 address is the name or the index of a device in
// the namespace of the socket fd.
func sockaddr(fd int, address netip.AddrPort) unix.Sockaddr {
	ip, port := address.Addr().Unmap(), int(address.Port())
	if ip.Is4() {
		return &unix.SockaddrInet4{Addr: ip.As4(), Port: port}
	}
	to := &unix.SockaddrInet6{Addr: ip.As16(), Port: port}
	if ip.Zone() == "" {
		return to
	}
	if device, err := unix.NewIfreq(ip.Zone()); err == nil && unix.IoctlIfreq(fd, unix.SIOCGIFINDEX, device) == nil {
		to.ZoneId = device.Uint32()
	} else if index, err := strconv.ParseUint(ip.Zone(), 10, 32); err == nil {
		to.ZoneId = uint32(index)
	}
	return to
}

// redirect sends packets for port 53 of the server's address to port, and makes the answers come
// from port 53. It replaces earlier rules.
func redirect(port uint16) error {
	c, err := nftables.New()
	if err != nil {
		return err
	}
	table := replaceTable(c)
	chain := c.AddChain(&nftables.Chain{
		Name: "output", Table: table, Type: nftables.ChainTypeFilter,
		Hooknum: nftables.ChainHookOutput, Priority: nftables.ChainPriorityRaw,
	})
	const source, destination = 0, 2 // offsets of the ports in the transport header
	for protocol, sum := range map[byte]uint32{unix.IPPROTO_UDP: 6, unix.IPPROTO_TCP: 16} {
		c.AddRule(&nftables.Rule{Table: table, Chain: chain, Exprs: rewrite(protocol, sum, 16, destination, portAsked, port)})
		c.AddRule(&nftables.Rule{Table: table, Chain: chain, Exprs: rewrite(protocol, sum, 12, source, port, portAsked)})
	}
	if err := c.Flush(); !errors.Is(err, unix.EPERM) {
		return err
	}
	return translate(port)
}

// replaceTable queues the replacement of the server's table with an empty one.
func replaceTable(c *nftables.Conn) *nftables.Table {
	table := &nftables.Table{Family: nftables.TableFamilyIPv4, Name: "warden-names"}
	c.AddTable(table) // deleting a table that does not exist would fail
	c.DelTable(table)
	c.AddTable(table)
	return table
}

// rewrite returns a rule that changes the port at offset portAt from the value from to the value
// to. The rule matches packets that have the server's address at offset ipAt. sum is the offset of
// the protocol's checksum.
func rewrite(protocol byte, sum, ipAt, portAt uint32, from, to uint16) []expr.Any {
	return append(match(protocol, ipAt, portAt, from),
		&expr.Immediate{Register: 1, Data: binaryutil.BigEndian.PutUint16(to)},
		&expr.Payload{
			OperationType: expr.PayloadWrite, SourceRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: portAt, Len: 2,
			CsumType: expr.CsumTypeInet, CsumOffset: sum,
		},
	)
}

// match returns the part of a rule that matches packets with the server's address at offset ipAt
// and with port at offset portAt.
func match(protocol byte, ipAt, portAt uint32, port uint16) []expr.Any {
	return []expr.Any{
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: ipAt, Len: 4},
		&expr.Cmp{Register: 1, Op: expr.CmpOpEq, Data: serverIP},
		&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: 1},
		&expr.Cmp{Register: 1, Op: expr.CmpOpEq, Data: []byte{protocol}},
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: portAt, Len: 2},
		&expr.Cmp{Register: 1, Op: expr.CmpOpEq, Data: binaryutil.BigEndian.PutUint16(port)},
	}
}
