package devnet

import (
	"encoding/binary"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

const (
	dialTime  = 30 * time.Second
	queryTime = 5 * time.Second
)

// relayOutside opens the relays in the namespaces. Their goroutines dial from the host's namespace.
func (n *Network) relayOutside(nameServers, loopback []netip.AddrPort) error {
	err := inside(n.hub, func() error {
		l, err := n.relayTCP(netip.AddrPortFrom(n.address(switchByte), 0), n.destination)
		if err != nil {
			return err
		}
		return n.redirect(l.Addr().(*net.TCPAddr).AddrPort().Port())
	})
	for _, server := range nameServers {
		if ip := server.Addr(); ip.IsLoopback() {
			loopback = append(loopback, server)
			err = errors.Join(err, inEach(n.nodes, func() error { return n.relayQueries(server) }))
		} else if ip.Is4() {
			err = errors.Join(err, inside(n.hub, func() error { return errors.Join(bringUp("lo", ip, 32), n.relayQueries(server)) }))
		}
	}
	for _, port := range loopback {
		err = errors.Join(err, inEach(n.nodes, func() error { return n.Forward(port, port) }))
	}
	return err
}

func inEach(namespaces []*os.File, f func() error) error {
	for _, namespace := range namespaces {
		if err := inside(namespace, f); err != nil {
			return err
		}
	}
	return nil
}

// redirect sends all TCP connections that leave the subnet to a port of the switch.
func (n *Network) redirect(port uint16) error {
	c := new(nftables.Conn)
	table := c.AddTable(&nftables.Table{Name: "outside", Family: nftables.TableFamilyIPv4})
	chain := c.AddChain(&nftables.Chain{Name: "prerouting", Table: table, Type: nftables.ChainTypeNAT,
		Hooknum: nftables.ChainHookPrerouting, Priority: nftables.ChainPriorityNATDest})
	c.AddRule(&nftables.Rule{Table: table, Chain: chain, Exprs: []expr.Any{
		&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: 1},
		&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{unix.IPPROTO_TCP}},
		// the destination's /24
		&expr.Payload{Base: expr.PayloadBaseNetworkHeader, Offset: 16, Len: 3, DestRegister: 1},
		&expr.Cmp{Op: expr.CmpOpNeq, Register: 1, Data: n.subnet.Addr().AsSlice()[:3]},
		&expr.Immediate{Register: 1, Data: n.address(switchByte).AsSlice()},
		&expr.Immediate{Register: 2, Data: binary.BigEndian.AppendUint16(nil, port)},
		&expr.NAT{Type: expr.NATTypeDestNAT, Family: unix.NFPROTO_IPV4, RegAddrMin: 1, RegProtoMin: 2},
	}})
	return c.Flush()
}

// destination returns the address that the client of a redirected connection has dialled. The
// result is invalid for the relay's own address, and for an address that a router would not serve.
func (n *Network) destination(c *net.TCPConn) (to netip.AddrPort) {
	raw, err := c.SyscallConn()
	if err != nil {
		return to
	}
	_ = raw.Control(func(fd uintptr) {
		// The option's value is a sockaddr_in, for which package unix has no getter.
		if v, err := unix.GetsockoptIPv6Mreq(int(fd), unix.SOL_IP, unix.SO_ORIGINAL_DST); err == nil {
			if ip := netip.AddrFrom4([4]byte(v.Multiaddr[4:8])); ip.IsGlobalUnicast() && !n.subnet.Contains(ip) {
				to = netip.AddrPortFrom(ip, binary.BigEndian.Uint16(v.Multiaddr[2:]))
			}
		}
	})
	return to
}

// Forward listens for TCP connections at from, and relays them from the host to the address to.
func (n *Network) Forward(from, to netip.AddrPort) error {
	_, err := n.relayTCP(from, func(*net.TCPConn) netip.AddrPort { return to })
	return err
}

func (n *Network) relayTCP(at netip.AddrPort, target func(*net.TCPConn) netip.AddrPort) (net.Listener, error) {
	l, err := net.ListenTCP("tcp", net.TCPAddrFromAddrPort(at))
	if err != nil {
		return nil, err
	}
	n.open = append(n.open, l)
	go func() { // ends with Close
		for {
			c, err := l.AcceptTCP()
			switch {
			case err == nil:
				go join(c, target(c)) // ends with the connection
			case errors.Is(err, net.ErrClosed):
				return
			default: // The process may have run out of file descriptors.
				time.Sleep(time.Second)
			}
		}
	}()
	return l, nil
}

// join copies between the client and a new connection. It resets the client if the dial fails.
func join(client *net.TCPConn, to netip.AddrPort) {
	defer client.Close()
	c, err := net.Conn(nil), error(unix.ENETUNREACH)
	if to.IsValid() {
		c, err = net.DialTimeout("tcp", to.String(), dialTime)
	}
	if err != nil {
		_ = client.SetLinger(0)
		return
	}
	defer c.Close()
	done := make(chan struct{})
	pass := func(to, from *net.TCPConn) {
		_, _ = io.Copy(to, from)
		_ = to.CloseWrite()
	}
	go func() { pass(c.(*net.TCPConn), client); close(done) }()
	pass(client, c.(*net.TCPConn))
	<-done
}

// relayQueries listens at the server's address, and passes each datagram to the real server, and
// its answer back.
func (n *Network) relayQueries(server netip.AddrPort) error {
	l, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(server))
	if err != nil {
		return err
	}
	n.open = append(n.open, l)
	go func() { // ends with Close
		for {
			message := make([]byte, 4096)
			size, client, err := l.ReadFromUDPAddrPort(message)
			if err != nil {
				return
			}
			go func() { // ends after queryTime
				c, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(server))
				if err != nil {
					return
				}
				defer c.Close()
				_ = c.SetDeadline(time.Now().Add(queryTime))
				_, _ = c.Write(message[:size]) // The client repeats a query that is lost.
				if size, err := c.Read(message); err == nil {
					_, _ = l.WriteToUDPAddrPort(message[:size], client)
				}
			}()
		}
	}()
	return nil
}
