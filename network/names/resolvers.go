package names

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miekg/dns"
	"golang.org/x/sys/unix"

	"warden/api"
	"warden/internal/netns"
	"warden/internal/network/egress"
)

// resolvers is a list of upstream DNS servers: either the node's own, or the servers in a task's
// spec.
type resolvers struct {
	file string // the resolv.conf file to read; if empty, list is fixed
	port uint16
	ns   *os.File // the network namespace to send from; nil for this process's own
	// egress limits the resolvers that get queries. It is set only for the node's own resolvers,
	// because the packet filter sees the queries that are sent from a task's namespace.
	egress atomic.Pointer[egress.List]

	mu   sync.Mutex // guards the fields below
	read time.Time
	list []netip.AddrPort
}

// fresh is how long the list of resolvers is cached.
const fresh = time.Second

// of returns the resolvers for a task in the network namespace at path: those of its spec, or else
// r. It skips the address of this server, to avoid a loop. The caller closes the result.
func (r *resolvers) of(task *api.Task, path string) (_ *resolvers, err error) {
	servers := task.GetSpec().GetContainer().GetDnsServers()
	if len(servers) == 0 {
		return r, nil
	}
	own := &resolvers{port: r.port}
	for _, s := range servers {
		if a, err := netip.ParseAddr(s); err == nil && a.Unmap() != netip.AddrFrom4([4]byte(serverIP)) {
			own.list = append(own.list, netip.AddrPortFrom(a.Unmap(), r.port))
		}
	}
	own.ns, err = os.Open(path)
	return own, err
}

// close releases the task's namespace. It is a no-op for the node's resolvers.
func (r *resolvers) close() {
	if r.ns != nil {
		r.ns.Close()
	}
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

// barred returns the resolvers if the zone's egress list allows none of them, and otherwise nil.
func (r *resolvers) barred() []netip.AddrPort {
	if len(r.allowed("udp")) > 0 {
		return nil
	}
	return slices.Clone(r.current())
}

// dial is the dialer of a server that runs in this process.
func (r *resolvers) dial(protocol string, place int) (*os.File, int) {
	sockets, count := r.open(protocol, place, 1)
	if len(sockets) == 0 {
		return nil, count
	}
	defer sockets[0].Close()
	fd, err := unix.FcntlInt(sockets[0].Fd(), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return nil, count
	}
	return os.NewFile(uintptr(fd), protocol), count // unlike the original, the copy is polled
}

// open is like a dialer, but returns up to n sockets.
func (r *resolvers) open(protocol string, place, n int) (sockets []*os.File, count int) {
	list := r.allowed(protocol)
	if place >= len(list) {
		return nil, len(list)
	}
	// After an error, the query goes to the next resolver, or the task gets SERVFAIL.
	_ = r.inside(func() error {
		for range n {
			f, err := socket(protocol, list[place], connect)
			if err != nil {
				return err
			}
			sockets = append(sockets, f)
		}
		return nil
	})
	return sockets, len(list)
}

// connect does not wait for the handshake of TCP; the first write does. This way no thread has to
// stay in another namespace during the handshake.
func connect(fd int, to unix.Sockaddr) error {
	if err := unix.Connect(fd, to); !errors.Is(err, unix.EINPROGRESS) {
		return err
	}
	return nil
}

// inside calls f in the network namespace from which queries are sent. Sockets that f opens stay in
// that namespace.
func (r *resolvers) inside(f func() error) error {
	if r.ns == nil {
		return f()
	}
	raw, err := r.ns.SyscallConn()
	if err != nil {
		return err
	}
	// Control keeps the descriptor from being reused if the task is stopped meanwhile.
	closed := raw.Control(func(fd uintptr) { err = netns.Do(fmt.Sprint("/proc/self/fd/", fd), f) })
	return errors.Join(closed, err)
}
