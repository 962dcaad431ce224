package names

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miekg/dns"
	"golang.org/x/sys/unix"

	"warden/internal/netns"
	"warden/internal/network/egress"
)

// resolvers is a list of upstream DNS servers: either the node's own, or the servers in a task's
// spec.
type resolvers struct {
	file  string // the resolv.conf file to read; if empty, list is fixed
	port  uint16
	turn  time.Duration // how long to wait for one server before trying the next
	netns string        // the network namespace to send from; empty for this process's own
	// egress limits the resolvers that get queries. It is set only for the node's own resolvers,
	// because the packet filter sees the queries that are sent from a task's namespace.
	egress atomic.Pointer[egress.List]

	mu   sync.Mutex // guards the fields below
	read time.Time
	list []netip.AddrPort
}

// These are the timeouts of forwarded queries. patience is shorter than the 5 s after which a
// task's own resolver gives up.
const (
	patience = 4500 * time.Millisecond // total wait for an answer
	turn     = time.Second             // wait for one resolver before trying the next
	fresh    = time.Second             // how long the list of resolvers is cached
)

// outsideMax is the size of the largest upstream answer that is accepted over UDP.
const outsideMax = 4 << 10

// of returns resolvers for the given servers, with the port and timeout of r. It returns nil if
// servers is empty. It skips the address of this server, to avoid a loop.
func (r *resolvers) of(servers []string) *resolvers {
	own := &resolvers{port: r.port, turn: r.turn}
	for _, s := range servers {
		if a, err := netip.ParseAddr(s); err == nil && a.Unmap() != netip.AddrFrom4([4]byte(serverIP)) {
			own.list = append(own.list, netip.AddrPortFrom(a.Unmap(), r.port))
		}
	}
	if len(servers) == 0 {
		return nil
	}
	return own
}

// current returns the resolvers to use. As in resolv.conf(5), these are the first three in the
// file, or 127.0.0.1 if the file lists none.
func (r *resolvers) current() []netip.AddrPort {
	if r.file == "" {
		return r.list
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.read) < fresh {
		return r.list
	}
	c, err := dns.ClientConfigFromFile(r.file)
	if err != nil && !errors.Is(err, os.ErrNotExist) && r.list != nil {
		return r.list // keep the previous list while the file is unreadable
	}
	r.read, r.list = time.Now(), nil
	if c != nil {
		for _, s := range c.Servers {
			if a, err := netip.ParseAddr(s); err == nil && len(r.list) < 3 {
				r.list = append(r.list, netip.AddrPortFrom(a, r.port))
			}
		}
	}
	if len(r.list) == 0 {
		r.list = []netip.AddrPort{netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, 1}), r.port)}
	}
	return r.list
}

// allowed returns the current resolvers that the zone's egress list allows over "udp" or "tcp".
func (r *resolvers) allowed(protocol string) []netip.AddrPort {
	all, list, over := r.current(), r.egress.Load(), egress.UDP
	if list == nil {
		return all
	}
	if protocol == "tcp" {
		over = egress.TCP
	}
	return slices.DeleteFunc(slices.Clone(all), func(to netip.AddrPort) bool { return !list.Allows(egress.Call(to, over)) })
}

// BarredResolvers returns the node's resolvers if the zone's egress list allows none of them, and
// otherwise nil.
func (s *Server) BarredResolvers() []netip.AddrPort {
	if len(s.outside.allowed("udp")) > 0 {
		return nil
	}
	return slices.Clone(s.outside.current())
}

// ask forwards q to the resolvers and returns their answer, or SERVFAIL if none answers. It uses
// the same protocol as the task did, so that the task sees a truncated answer and retries over TCP.
func (r *resolvers) ask(ctx context.Context, protocol string, q *dns.Msg) []byte {
	list := r.allowed(protocol)
	if len(list) == 0 {
		return refuse(q, dns.RcodeRefused).answer
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	// Build a new query, so that no extra data from the task's query leaves the node.
	out := &dns.Msg{MsgHdr: q.MsgHdr, Question: q.Question, Compress: true}
	out.Id = uint16(rand.Uint32())
	if opt := q.IsEdns0(); opt != nil {
		out.SetEdns0(min(opt.UDPSize(), outsideMax), opt.Do())
	}
	query, err := out.Pack()
	if err != nil {
		return refuse(q, dns.RcodeFormatError).answer
	}
	ask := r.overUDP
	if protocol == "tcp" {
		ask = r.overTCP
	}
	answer := ask(ctx, list, query)
	if answer == nil {
		return refuse(q, dns.RcodeServerFailure).answer
	}
	binary.BigEndian.PutUint16(answer, q.Id)
	return answer
}

// overUDP tries the resolvers in turn. It still accepts a late answer from an earlier resolver.
func (r *resolvers) overUDP(ctx context.Context, list []netip.AddrPort, query []byte) (answer []byte) {
	var conn *net.UDPConn
	err := r.inside(func() (err error) {
		conn, err = net.ListenUDP("udp", nil)
		return err
	})
	if err != nil {
		return nil
	}
	defer conn.Close()
	stop := closeAfter(ctx, conn)
	defer stop()
	buf := make([]byte, outsideMax)
	for asked, failed := 0, 0; ; {
		if asked < len(list) {
			_, _ = conn.WriteToUDPAddrPort(query, list[asked])
			asked++
		}
		wait := time.Time{}
		if asked < len(list) {
			wait = time.Now().Add(r.turn)
		}
		_ = conn.SetReadDeadline(wait)
		for {
			n, from, err := conn.ReadFromUDPAddrPort(buf)
			if errors.Is(err, os.ErrDeadlineExceeded) {
				break
			}
			if err != nil {
				return answer
			}
			from = netip.AddrPortFrom(from.Addr().Unmap(), from.Port())
			if !slices.Contains(list[:asked], from) || !fits(buf[:n], query) {
				continue
			}
			answer = bytes.Clone(buf[:n])
			if !failure(answer) {
				return answer
			}
			if failed++; failed == len(list) {
				return answer
			}
			if failed == asked {
				break
			}
		}
	}
}

// overTCP tries the resolvers in turn.
func (r *resolvers) overTCP(ctx context.Context, list []netip.AddrPort, query []byte) (answer []byte) {
	for i, to := range list {
		one, cancel := ctx, context.CancelFunc(func() {})
		if i < len(list)-1 {
			one, cancel = context.WithTimeout(ctx, r.turn)
		}
		if a := r.exchange(one, to, query); a != nil {
			answer = a
		}
		cancel()
		if answer != nil && !failure(answer) {
			break
		}
	}
	return answer
}

// inside calls f in the network namespace from which queries are sent. Sockets that f opens stay in
// that namespace.
func (r *resolvers) inside(f func() error) error {
	if r.netns == "" {
		return f()
	}
	return netns.Do(r.netns, f)
}

func (r *resolvers) exchange(ctx context.Context, to netip.AddrPort, query []byte) []byte {
	var conn net.Conn
	err := r.inside(func() (err error) {
		conn, err = dial(to)
		return err
	})
	if err != nil {
		return nil
	}
	defer conn.Close()
	stop := closeAfter(ctx, conn)
	defer stop()
	if _, err := conn.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(query))), query...)); err != nil {
		return nil
	}
	var size [2]byte
	if _, err := io.ReadFull(conn, size[:]); err != nil {
		return nil
	}
	answer := make([]byte, binary.BigEndian.Uint16(size[:]))
	if _, err := io.ReadFull(conn, answer); err != nil || !fits(answer, query) {
		return nil
	}
	return answer
}

// dial starts a TCP connection and returns without waiting for the handshake; the first write waits
// for it. This way no thread has to stay in another namespace during the handshake.
func dial(to netip.AddrPort) (net.Conn, error) {
	family, peer := unix.AF_INET6, unix.Sockaddr(&unix.SockaddrInet6{Port: int(to.Port()), Addr: to.Addr().As16()})
	if to.Addr().Is4() {
		family, peer = unix.AF_INET, &unix.SockaddrInet4{Port: int(to.Port()), Addr: to.Addr().As4()}
	}
	fd, err := unix.Socket(family, unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	f := os.NewFile(uintptr(fd), to.String())
	defer f.Close() // net.FileConn duplicates the descriptor
	if err := unix.Connect(fd, peer); err != nil && !errors.Is(err, unix.EINPROGRESS) {
		return nil, err
	}
	return net.FileConn(f)
}

// fits reports whether answer is a response to query. This package packed the query, so its
// question directly follows the 12-byte header.
func fits(answer, query []byte) bool {
	_, end, err := dns.UnpackDomainName(query, 12)
	return err == nil && len(answer) >= end+4 && bytes.Equal(answer[:2], query[:2]) && answer[2]&0x80 != 0 &&
		bytes.EqualFold(answer[12:end+4], query[12:end+4])
}

// failure reports whether the answer is SERVFAIL or REFUSED, so that another resolver is worth
// trying.
func failure(answer []byte) bool {
	code := int(answer[3] & 0xf)
	return code == dns.RcodeServerFailure || code == dns.RcodeRefused
}

// closeAfter closes c when ctx ends, unless stop is called first.
func closeAfter(ctx context.Context, c io.Closer) (stop func() bool) {
	return context.AfterFunc(ctx, func() { c.Close() })
}
