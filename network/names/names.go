// Package names is the DNS server for the tasks of a node. Each task reaches it at 127.0.0.11, over UDP and TCP. The server opens its sockets inside
// the network namespace of each task. So the socket tells which task sent a query, and a task cannot pretend to be another.
//
// It answers as Docker does:
//
//   - NAME: the virtual IP of the service, or the addresses of its ready tasks if it has none (endpoint mode dnsrr). An alias works like a name. If
//     a name and an alias are equal, the name wins. If several services share an alias, the answer has all of them.
//   - tasks.NAME: the addresses of the ready tasks.
//   - the host name of a task, which is the first 12 characters of its ID: the address of the task. Each task can look up its own, also
//     where its service gives it another.
//   - any of these with the name of a network, such as NAME.NETWORK: looked up only in this network.
//   - an address in a reverse lookup: the host name of the task, or the name of the service, with the network.
//
// Names are not case-sensitive. Addresses come in random order. For a name that exists, queries for IPv6 and other types get an empty answer. The
// TTL is 0 (in Docker 600 s): a client that caches addresses would call tasks that are gone, and a new query never leaves the node.
// The server passes queries for other names on to the resolvers of the node, or to those that the task's service names. It asks the latter from the
// task's namespace: so the task gets answers only of servers that it could ask itself, and of no program of the node. It does not do so for a task whose networks are all internal, because DNS
// queries can carry data out.
//
// A task may run its own server on port 53. So the sockets of this server use another, rarely used port. Two rules in the task's namespace
// translate between the ports, without connection tracking.
//
// Package network knows which services are in which network. Package executor writes the /etc/resolv.conf of a task.
//
// What must always hold: a task learns only the names and addresses of networks that it is in. A task that floods the server uses at most half a core,
// and the other tasks still get answers. The cost of a lookup does not grow with the cluster.
package names

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"strings"
	"sync"
	"time"

	"warden"
	"warden/api"
	"warden/network"
)

// Config is what a server needs.
type Config struct {
	Log *slog.Logger
	// Resolvers is the file that names the node's resolvers, /etc/resolv.conf. It is read again when it changes. Empty: names from outside
	// are refused.
	Resolvers string
}

// Server answers the tasks of a node. Safe for concurrent use.
type Server struct {
	log     *slog.Logger
	outside *resolvers
	queries pool // names that are asked outside at present
	conns   pool // open TCP connections

	knowing sync.RWMutex // guards index
	index   index

	mu    sync.Mutex // guards tasks
	tasks map[string]*client
}

// New returns a server that knows no names and serves nobody.
func New(c Config) *Server {
	return &Server{
		log:     c.Log,
		outside: &resolvers{file: c.Resolvers, port: 53, turn: turn},
		queries: pool{size: queriesMax},
		conns:   pool{size: connsMax},
		tasks:   map[string]*client{},
	}
}

// Update updates from state the names that d names. In the first call, d must name everything in state. The cost depends on the size of d.
func (s *Server) Update(state *network.State, d network.Delta) {
	s.knowing.Lock()
	defer s.knowing.Unlock()
	s.index.update(state, d)
}

// Serve starts to answer the queries of a task. netns is a path that opens the task's network namespace; it is needed only during the call. Serve brings
// up the loopback device there. It does nothing if the task is served already. The sockets keep the namespace open until Stop.
func (s *Server) Serve(task *api.Task, netns string) error {
	s.mu.Lock()
	t := s.tasks[task.GetId()]
	if t == nil {
		t = newClient(s, task)
		s.tasks[task.GetId()] = t
	}
	s.mu.Unlock()
	return warden.Wrap("serving names to task "+task.GetId(), t.open(netns))
}

// Stop stops serving the task, and returns when the sockets are closed. It is no error if the task is not served.
func (s *Server) Stop(taskID string) {
	s.mu.Lock()
	t := s.tasks[taskID]
	delete(s.tasks, taskID)
	s.mu.Unlock()
	if t != nil {
		t.close()
	}
}

// Close stops serving all tasks.
func (s *Server) Close() {
	s.mu.Lock()
	all := s.tasks
	s.tasks = map[string]*client{}
	s.mu.Unlock()
	for _, t := range all {
		t.close()
	}
}

// client is a task that asks.
type client struct {
	server   *Server
	id       string
	host     string     // its host name
	outside  *resolvers // set before the sockets are served
	servers  []string   // that the task names
	ns       *os.File   // its network namespace, if outside asks from there
	address  netip.Addr
	networks []string // IDs

	queries, conns claim
	pace           pace

	ctx  context.Context // ends with close
	end  context.CancelFunc
	work sync.WaitGroup // its goroutines

	mu  sync.Mutex // guards what follows
	udp *net.UDPConn
	tcp *net.TCPListener
}

func newClient(s *Server, task *api.Task) *client {
	t := &client{server: s, id: task.GetId(), host: hostname(task.GetId()), outside: s.outside}
	t.servers = task.GetSpec().GetContainer().GetDnsServers()
	if h := task.GetSpec().GetContainer().GetHostname(); h != "" {
		t.host = strings.ToLower(strings.TrimSuffix(h, "."))
	}
	t.address, _ = netip.ParseAddr(task.GetAddress())
	for _, n := range task.GetSpec().GetNetwork().GetNetworks() {
		t.networks = append(t.networks, n.GetNetworkId())
	}
	t.queries.pool, t.conns.pool = &s.queries, &s.conns
	t.ctx, t.end = context.WithCancel(context.Background())
	return t
}

func (t *client) open(netns string) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ctx.Err() != nil {
		return warden.Errorf(warden.CodeUnavailable, "", "it was stopped meanwhile")
	}
	if t.udp != nil {
		return nil
	}
	if own := t.server.outside.of(t.servers); own != nil {
		ns, err := os.Open(netns)
		if err != nil {
			return err
		}
		own.netns = fmt.Sprintf("/proc/self/fd/%d", ns.Fd())
		t.outside, t.ns = own, ns
	}
	udp, tcp, err := listen(netns)
	if err != nil {
		t.closeNamespace()
		return err
	}
	t.udp, t.tcp = udp, tcp
	t.work.Go(func() { t.datagrams(udp) }) // ends when close closes the socket
	t.work.Go(func() { t.accept(tcp) })    // … too
	return nil
}

func (t *client) close() {
	t.end()
	t.mu.Lock()
	if t.udp != nil {
		t.udp.Close()
		t.tcp.Close()
	}
	t.mu.Unlock()
	t.work.Wait()
	t.closeNamespace()
}

func (t *client) closeNamespace() {
	if t.ns != nil {
		t.ns.Close()
		t.ns = nil
	}
}

// hostname returns what a task sees as the name of its host, as executors set it.
func hostname(taskID string) string { return taskID[:min(len(taskID), 12)] }

// Bounds. A query has one question and hardly anything else.
const (
	queryMax    = 1 << 10         // bytes of a query
	datagramMax = 8 << 10         // bytes of an answer over UDP: some 500 addresses
	queriesMax  = 4096            // names asked outside at a time, for all tasks
	connsMax    = 4096            // TCP connections, of all tasks
	idleMax     = 5 * time.Second // a query over TCP is there as a whole within this time after the one before, and an answer is taken
	burst       = 100 * time.Millisecond
)
