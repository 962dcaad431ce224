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
	"time"

	"github.com/miekg/dns"
	"golang.org/x/sys/unix"

	"warden/internal/netns"
)

// resolvers are the DNS servers that the node itself uses, or those that a task names.
type resolvers struct {
	file  string // that names them; "": list does
	port  uint16
	turn  time.Duration // how long to wait for one before asking the next
	netns string        // path of the network namespace to ask from; "": this process's own

	mu   sync.Mutex // guards what follows
	read time.Time
	list []netip.AddrPort
}

// Times of a question outside. A task's own resolver waits for 5 s.
const (
	patience = 4500 * time.Millisecond // for an answer
	turn     = time.Second             // … of one resolver, if there is another
	fresh    = time.Second             // how long the list of resolvers is used without a look at its file
)

// outsideMax is the longest answer that is taken over UDP.
const outsideMax = 4 << 10

// of returns resolvers like r that ask the servers which a task names; nil if it names none. This server itself is never among them.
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

// current returns the node's resolvers, as resolv.conf(5) says: at most three, or the one on this host if the file names none.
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
		return r.list // it cannot be read at present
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

// ask returns the answer of the node's resolvers to q. It uses the protocol that q came by: so a task learns that an answer was cut, and asks again
// over TCP. If no resolver answers, it returns a failure (SERVFAIL).
func (r *resolvers) ask(ctx context.Context, protocol string, q *dns.Msg) []byte {
	list := r.current()
	if list == nil {
		return refuse(q, dns.RcodeRefused).answer
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	// The question is written anew: nothing else that a task may have put into its query goes out.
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

// overUDP asks one resolver after the other, and still takes answers of the earlier ones.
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

// overTCP asks one resolver after the other.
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

// inside calls f where the resolvers are asked from. Its sockets stay there.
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

// dial returns a TCP connection that is being made: the first write waits for it. So no thread has to stay in another namespace until then.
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
	defer f.Close() // the connection has a copy
	if err := unix.Connect(fd, peer); err != nil && !errors.Is(err, unix.EINPROGRESS) {
		return nil, err
	}
	return net.FileConn(f)
}

// fits reports whether an answer belongs to this query. We have packed the query: its question follows the header of 12 bytes.
func fits(answer, query []byte) bool {
	_, end, err := dns.UnpackDomainName(query, 12)
	return err == nil && len(answer) >= end+4 && bytes.Equal(answer[:2], query[:2]) && answer[2]&0x80 != 0 &&
		bytes.EqualFold(answer[12:end+4], query[12:end+4])
}

// failure reports whether it makes sense to ask another resolver.
func failure(answer []byte) bool {
	code := int(answer[3] & 0xf)
	return code == dns.RcodeServerFailure || code == dns.RcodeRefused
}

// closeAfter closes a connection when ctx ends, unless stop is called before.
func closeAfter(ctx context.Context, c io.Closer) (stop func() bool) {
	return context.AfterFunc(ctx, func() { c.Close() })
}
