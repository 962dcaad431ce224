package rules

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
	"warden/test/leaktest"
	"warden/test/wire"
)

func TestMain(m *testing.M) {
	wire.Enter()
	leaktest.Main(m)
}

// namespace creates a network namespace with a loopback device, and returns its path.
func namespace(t testing.TB) string {
	t.Helper()
	path := wire.Space(t)
	within(t, path, func() error {
		// Neighbour discovery would wait a second for the device's link-local address.
		return errors.Join(wire.Address("lo", "127.0.0.1/8"), conf6("default", "accept_dad", 0).set())
	})
	return path
}

// within runs f in a namespace.
func within(t testing.TB, netns string, f func() error) {
	t.Helper()
	if err := inside(netns, f); err != nil {
		t.Fatal(err)
	}
}

// cable connects two namespaces with a veth pair.
func cable(t testing.TB, from, name, to, peer string) {
	t.Helper()
	ns, err := os.Open(to)
	if err != nil {
		t.Fatal(err)
	}
	defer ns.Close()
	within(t, from, func() error {
		v := netlink.NewVeth(netlink.NewLinkAttrs())
		v.Name, v.PeerName, v.PeerNamespace = name, peer, netlink.NsFd(ns.Fd())
		if err := netlink.LinkAdd(v); err != nil {
			return err
		}
		return netlink.LinkSetUp(v)
	})
}

// address gives a device an address and brings it up.
func address(t testing.TB, netns, name, prefix string) {
	t.Helper()
	within(t, netns, func() error { return wire.Address(name, prefix) })
	if twin := twinOf(t, prefix); twin != prefix {
		address6(t, netns, name, twin)
	}
}

// address6 gives a device an IPv6 address that is usable at once. As in IPv4, the device's first
// address stays the usual source.
func address6(t testing.TB, netns, name, prefix string) {
	t.Helper()
	within(t, netns, func() error {
		link, err := netlink.LinkByName(name)
		if err != nil {
			return err
		}
		has, err := netlink.AddrList(link, netlink.FAMILY_V6)
		a := &netlink.Addr{IPNet: ipNet(netip.MustParsePrefix(prefix))}
		if slices.ContainsFunc(has, func(a netlink.Addr) bool { return a.IP.IsGlobalUnicast() }) {
			a.ValidLft = 3600 // without a preferred lifetime
		}
		return errors.Join(err, wire.AddIPv6(link, a))
	})
}

// gate adds a default route.
func gate(t testing.TB, netns, via string) {
	t.Helper()
	for _, via := range withTwin(t, via) {
		within(t, netns, func() error { return netlink.RouteAdd(&netlink.Route{Gw: net.ParseIP(via)}) })
	}
}

// tunnelNet is an unencrypted fake of the tunnels between nodes. Like WireGuard, it accepts a
// packet only if the source address belongs to the sending node, and delivers it to the node that
// owns the destination address.
type tunnelNet struct {
	mu    sync.Mutex // guards nodes
	nodes map[string]*tunnelNode
}

type tunnelNode struct {
	file   *os.File
	blocks []netip.Prefix
}

// join creates a tunnel device in a host's namespace.
func (n *tunnelNet) join(t testing.TB, host, netns, device string, blocks ...string) {
	t.Helper()
	var fd int
	within(t, netns, func() (err error) {
		if fd, err = unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0); err != nil {
			return err
		}
		req, err := unix.NewIfreq(device)
		if err != nil {
			return err
		}
		req.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
		if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, req); err != nil {
			return err
		}
		link, err := netlink.LinkByName(device)
		if err != nil {
			return err
		}
		return errors.Join(netlink.LinkSetMTU(link, tunnelMTU), netlink.LinkSetUp(link))
	})
	node := &tunnelNode{file: os.NewFile(uintptr(fd), device), blocks: prefixes(blocks)}
	n.mu.Lock()
	if n.nodes == nil {
		n.nodes = map[string]*tunnelNode{}
	}
	n.nodes[host+device] = node
	n.mu.Unlock()
	done := make(chan struct{})
	go func() { // ends when the device is closed
		defer close(done)
		for b := make([]byte, 65536); ; {
			size, err := node.file.Read(b)
			if err != nil {
				return
			}
			if size >= 20 && b[0]>>4 == 4 {
				n.carry(node, device, b[:size])
			}
		}
	}()
	t.Cleanup(func() { node.file.Close(); <-done })
}

func (n *tunnelNet) carry(from *tunnelNode, device string, packet []byte) {
	n.mu.Lock()
	defer n.mu.Unlock()
	source, target := netip.AddrFrom4([4]byte(packet[12:])), netip.AddrFrom4([4]byte(packet[16:]))
	has := func(node *tunnelNode, a netip.Addr) bool {
		return slices.ContainsFunc(node.blocks, func(p netip.Prefix) bool { return p.Contains(a) })
	}
	if !has(from, source) {
		return
	}
	for name, to := range n.nodes {
		if to != from && strings.HasSuffix(name, device) && has(to, target) {
			_, _ = to.file.Write(packet)
		}
	}
}

// server answers each client, over TCP and UDP, with its own name and the client's address as it
// sees it.
type server struct {
	mu   sync.Mutex // guards seen
	seen []string

	stop func() // closes the sockets, and waits for the last answer
}

func serve(t testing.TB, netns, name, at string) *server {
	t.Helper()
	s := &server{}
	var tcp net.Listener
	var udp net.PacketConn
	within(t, netns, func() (err error) {
		if tcp, err = net.Listen("tcp", twinOf(t, at)); err != nil {
			return err
		}
		udp, err = net.ListenPacket("udp", twinOf(t, at))
		return err
	})
	answer := func(caller net.Addr) []byte {
		host, _, _ := net.SplitHostPort(caller.String())
		s.mu.Lock()
		s.seen = append(s.seen, host)
		s.mu.Unlock()
		return []byte(name + " sees " + host)
	}
	var all sync.WaitGroup
	ctx, stop := context.WithCancel(context.Background())
	all.Go(func() { // ends when its socket is closed
		for b := make([]byte, 64); ; {
			_, from, err := udp.ReadFrom(b)
			if errors.Is(err, net.ErrClosed) {
				return
			}
			if err == nil {
				_, _ = udp.WriteTo(answer(from), from)
			}
		}
	})
	all.Go(func() { // ends when its socket is closed
		for {
			c, err := tcp.Accept()
			if err != nil {
				return
			}
			_, _ = c.Write(answer(c.RemoteAddr()))
			all.Go(func() { // ends when the client disconnects or the test ends
				defer context.AfterFunc(ctx, func() { c.Close() })()
				defer c.Close()
				_, _ = io.Copy(c, c)
			})
		}
	})
	s.stop = func() { stop(); tcp.Close(); udp.Close(); all.Wait() }
	t.Cleanup(s.stop)
	return s
}

func (s *server) sawFrom(host string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Contains(s.seen, host)
}

// patience is how long an answer may take on a busy machine. It is shorter than the 30 s after
// which the kernel forgets an idle UDP flow.
const patience = 20 * time.Second

// ask returns these results if no server answers.
const (
	refused = "refused"
	silence = "silence"
)

// ask connects from a namespace to an address, and returns the server's answer.
func ask(netns, protocol, at string, patience time.Duration) string {
	deadline := time.Now().Add(patience)
	var answer string
	err := inside(netns, func() error {
		c, err := (&net.Dialer{Deadline: deadline}).Dial(protocol, at)
		if err != nil {
			return err
		}
		defer c.Close()
		for b := make([]byte, 64); ; { // retry, because a datagram may be lost
			if protocol == "udp" {
				if _, err := c.Write([]byte("?")); err != nil {
					return err
				}
			}
			_ = c.SetReadDeadline(time.Now().Add(min(100*time.Millisecond, time.Until(deadline))))
			n, err := c.Read(b)
			answer = string(b[:n])
			if err == nil || !errors.Is(err, os.ErrDeadlineExceeded) || time.Now().After(deadline) {
				return err
			}
		}
	})
	var timeout net.Error
	switch {
	case err == nil:
		return answer
	case errors.As(err, &timeout) && timeout.Timeout():
		return silence
	case errors.Is(err, unix.ECONNREFUSED), errors.Is(err, unix.ECONNRESET), errors.Is(err, unix.EHOSTUNREACH), errors.Is(err, unix.EPERM), errors.Is(err, unix.EACCES):
		return refused
	}
	return err.Error()
}

// datagram builds an IPv4 packet that holds a UDP datagram with the given source address.
func datagram(source, destination string) []byte {
	from, to := netip.MustParseAddr(source).As4(), netip.MustParseAddrPort(destination)
	target := to.Addr().As4()
	p := make([]byte, 20+8+1)
	p[0], p[8], p[9] = 0x45, 64, unix.IPPROTO_UDP
	binary.BigEndian.PutUint16(p[2:], uint16(len(p)))
	copy(p[12:], from[:])
	copy(p[16:], target[:])
	var sum uint32
	for i := 0; i < 20; i += 2 {
		sum += uint32(binary.BigEndian.Uint16(p[i:]))
	}
	binary.BigEndian.PutUint16(p[10:], ^uint16(sum+sum>>16))
	binary.BigEndian.PutUint16(p[20:], 4000)
	binary.BigEndian.PutUint16(p[22:], to.Port())
	binary.BigEndian.PutUint16(p[24:], 8+1)
	return p
}

// forge sends a datagram with a spoofed source address.
func forge(netns, source, destination string) error {
	return inside(netns, func() error {
		s, err := unix.Socket(unix.AF_INET, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.IPPROTO_RAW)
		if err != nil {
			return err
		}
		defer unix.Close(s)
		return unix.Sendto(s, datagram(source, destination), 0, &unix.SockaddrInet4{Addr: netip.MustParseAddrPort(destination).Addr().As4()})
	})
}

// pass imitates node number from as it passes an outside client on to node number to. It sends a
// forged datagram inside a VXLAN frame to the address gateway.
func pass(netns string, from, to uint32, gateway, source, destination string) error {
	return inside(netns, func() error {
		c, err := net.Dial("udp4", net.JoinHostPort(gateway, fmt.Sprint(passPort)))
		if err != nil {
			return err
		}
		defer c.Close()
		frame := binary.BigEndian.AppendUint64(nil, 8<<56|passID<<8)
		frame = append(frame, passMAC(to)...)
		frame = append(frame, passMAC(from)...)
		frame = binary.BigEndian.AppendUint16(frame, unix.ETH_P_IP)
		_, err = c.Write(append(frame, datagram(source, destination)...))
		return err
	})
}

// bridge creates the bridge br0 in a namespace, which then acts as a switch.
func bridge(t testing.TB, netns string) {
	t.Helper()
	within(t, netns, func() error {
		b := &netlink.Bridge{LinkAttrs: netlink.NewLinkAttrs()}
		b.Name = "br0"
		return errors.Join(netlink.LinkAdd(b), netlink.LinkSetUp(b))
	})
}

func enslave(t testing.TB, netns, port string) {
	t.Helper()
	within(t, netns, func() error {
		b, err := netlink.LinkByName("br0")
		if err != nil {
			return err
		}
		p, err := netlink.LinkByName(port)
		if err != nil {
			return err
		}
		return netlink.LinkSetMaster(p, b)
	})
}

// unwrap returns the error number of a system call.
func unwrap(err error) error {
	if number, ok := errors.AsType[syscall.Errno](err); ok {
		return number
	}
	return err
}

func routeTo(prefix, via string) error {
	return netlink.RouteAdd(&netlink.Route{Dst: ipNet(netip.MustParsePrefix(prefix)), Gw: net.ParseIP(via)})
}

// ownRules returns Warden's policy rules in the calling thread's namespace.
func ownRules() ([]netlink.Rule, error) {
	four, err := netlink.RuleList(netlink.FAMILY_V4)
	six, listed := netlink.RuleList(netlink.FAMILY_V6)
	return slices.DeleteFunc(append(four, six...), func(r netlink.Rule) bool { return r.Protocol != protocolOurs }), errors.Join(err, listed)
}

// deleteOwnRules deletes the rules that ownRules returns.
func deleteOwnRules() error {
	rules, err := ownRules()
	for _, r := range rules {
		err = errors.Join(err, netlink.RuleDel(&r))
	}
	return err
}
