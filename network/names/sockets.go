package names

import (
	"errors"
	"fmt"
	"net"
	"syscall"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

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

// listen opens the sockets in a namespace, and redirects port 53 to them.
func listen(path string) (udp *net.UDPConn, tcp *net.TCPListener, err error) {
	err = netns.Do(path, func() error {
		if err := netns.LoopbackUp(); err != nil {
			return err
		}
		if udp, tcp, err = bind(); err != nil {
			return fmt.Errorf("opening the sockets: %w", err)
		}
		if err := redirect(uint16(tcp.Addr().(*net.TCPAddr).Port)); err != nil {
			udp.Close()
			tcp.Close()
			return fmt.Errorf("redirecting port %d to the sockets: %w", portAsked, err)
		}
		return nil
	})
	return udp, tcp, err
}

// bind opens both sockets on the same port, the first one that is free for both.
func bind() (*net.UDPConn, *net.TCPListener, error) {
	for port := portFirst; ; port-- {
		udp, err := net.ListenUDP("udp4", &net.UDPAddr{IP: serverIP, Port: port})
		if err == nil {
			var tcp *net.TCPListener
			if tcp, err = net.ListenTCP("tcp4", &net.TCPAddr{IP: serverIP, Port: port}); err == nil {
				return udp, tcp, nil
			}
			udp.Close()
		}
		if !errors.Is(err, syscall.EADDRINUSE) || port == portLast {
			return nil, nil, err
		}
	}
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
