// Package names is the DNS server for the tasks of a node. Each task reaches it at 127.0.0.11, over
// UDP and TCP. The server opens its sockets inside the network namespace of each task. The socket
// therefore identifies the task that sent a query, and a task cannot pretend to be another.
//
// The server resolves the same names as Docker:
//
//   - NAME resolves to the virtual IP of the service, or to the addresses of its ready tasks if it
//     has no virtual IP (endpoint mode dnsrr). An alias works like a name. If a name and an alias
//     are equal, the name wins. If several services share an alias, the answer includes all of
//     them.
//   - The host name from package servicehost, which Docker lacks, resolves like NAME. Nothing else
//     in its domain resolves, and no such query is forwarded.
//   - tasks.NAME resolves to the addresses of the ready tasks.
//   - tasks.all.NAME, which Docker lacks, resolves to the addresses of all tasks that were not told
//     to stop, ready or not.
//   - The first 12 characters of a task's ID, which are its default host name, resolve to the
//     task's address, and so does SERVICE.SLOT.TASK. The task need not be ready.
//   - A host name that a service chose resolves to the tasks that have it, unless it is one of the
//     names above. For a task itself, its own host name always stands for its own address.
//   - Any of these names with a network suffix, such as NAME.NETWORK, is looked up only in that
//     network.
//   - A reverse lookup returns the name of the service or SERVICE.SLOT.TASK, with the network
//     suffix. A task from before the first edition has its default host name there.
//
// Names are not case-sensitive. Addresses are returned in random order. For an existing name,
// queries for IPv6 and other record types get an empty answer. The TTL is 0 (Docker uses 600 s),
// because a client that caches addresses would call tasks that are gone, and a repeated query never
// leaves the node.
//
// The server forwards queries for other names to the node's resolvers, or to the resolvers that the
// task's service specifies. It queries the latter from the task's namespace. The task thus gets
// answers only from servers that it could reach itself, and never from a program on the node.
// Nothing is forwarded for a task whose networks are all internal, because DNS queries can leak
// data. For the same reason, queries go only to the resolvers that the zone's egress list allows.
//
// A task may run its own server on port 53, so this server's sockets use another, rarely used port.
// Two rules in the task's namespace translate between the ports, without connection tracking.
//
// Use a [Confined] server in a privileged process. It runs a [Server] in a child, and parses no
// query and no reply itself.
//
// Package network knows which services are in which network. Package executor writes the
// /etc/resolv.conf of a task.
//
// Invariants: a task learns only the names and addresses of its own networks. A task that floods
// the server uses at most half a core, and the other tasks still get answers. The cost of a lookup
// does not grow with the cluster, apart from the check that [Server.Reserve] adds.
package names

import (
	"context"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"strings"
	"sync"
	"time"

	"warden"
	"warden/api"
	"warden/internal/fairshare"
	"warden/internal/network/servicehost"
	"warden/network"
)

// Config holds the settings of a server.
type Config struct {
	// Log gets the failures of a Confined server's child. It may be nil.
	Log *slog.Logger
	// Resolvers is the path of the file that lists the node's resolvers, usually /etc/resolv.conf.
	// The server picks up changes to the file. If Resolvers is empty, queries for external names
	// are refused.
	Resolvers string
}

// Server answers the DNS queries of a node's tasks in the calling process. It is safe for
// concurrent use.
type Server struct {
	outside *resolvers
	queries fairshare.Pool // forwarded queries in flight
	conns   fairshare.Pool // open TCP connections

	knowing    sync.RWMutex // guards index and isReserved
	index      index
	isReserved func(name string, networks, searches []string) bool // nil unless Reserve was called

	mu    sync.Mutex // guards tasks
	tasks map[string]*client
}

// New returns a server that has no names and serves no task.
func New(c Config) *Server {
	return &Server{
		outside: &resolvers{file: c.Resolvers, port: 53},
		queries: fairshare.Pool{Size: queriesMax},
		conns:   fairshare.Pool{Size: connsMax},
		tasks:   map[string]*client{},
	}
}

// Update copies the entries that d lists from state into the server's index. In the first call, d
// must list everything in state. The cost depends on the size of d.
func (s *Server) Update(state *network.State, d network.Delta) {
	s.knowing.Lock()
	defer s.knowing.Unlock()
	s.index.take(changes(state, d))
	if d.Settings {
		s.outside.egress.Store(state.Settings.EgressList())
	}
}

// BarredResolvers returns the node's resolvers if the zone's egress list allows none of them, and
// otherwise nil.
func (s *Server) BarredResolvers() []netip.AddrPort { return s.outside.barred() }

// Serve starts to answer the queries of a task, and brings up the task's loopback device. It is a
// no-op if the task is already served.
//
// netns is the path of the task's network namespace and is needed only during the call. The sockets
// keep the namespace alive until Stop is called.
func (s *Server) Serve(task *api.Task, netns string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.tasks[task.GetId()] != nil {
		return nil
	}
	op := "serving DNS to task " + task.GetId()
	files, err := listen(task, netns, s.outside)
	if err != nil {
		return warden.Wrap(op, err)
	}
	return warden.Wrap(op, s.start(profileOf(task, s.outside), files.udp, files.tcp, files.outside.dial, files.outside.close))
}

// start answers a task's queries on the sockets, which it takes over. It calls release when the
// task is stopped, or if start fails. The caller holds s.mu.
func (s *Server) start(p profile, udp, tcp *os.File, dial dialer, release func()) error {
	defer closeAll(udp, tcp) // package net makes copies
	packets, err := net.FilePacketConn(udp)
	if err != nil {
		release()
		return err
	}
	listener, err := net.FileListener(tcp)
	if err != nil {
		packets.Close()
		release()
		return err
	}
	t := s.newClient(p)
	t.outside, t.sockets, t.release = forwarder{dial, turn}, []io.Closer{packets, listener}, release
	t.work.Go(func() { t.datagrams(packets.(*net.UDPConn)) }) // ends when close closes the socket
	// ends when close closes the listener
	t.work.Go(func() { t.accept(listener.(*net.TCPListener)) })
	s.tasks[p.ID] = t
	return nil
}

// Stop stops serving the task, and returns when its sockets are closed. It is a no-op if the task
// is not served.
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

// profile is all that the server knows about a served task.
type profile struct {
	ID           string
	Service      string // the ID of the task's service
	Host         string // the task's host name
	SlotName     string // from package servicehost
	Address      netip.Addr
	Networks     []string // IDs
	Searches     []string // see resolvers.searchesOf
	HasResolvers bool     // the task's spec names DNS servers
}

func profileOf(task *api.Task, node *resolvers) profile {
	p := profile{ID: task.GetId(), Service: task.GetServiceId(), Host: hostname(task.GetId()), Searches: node.searchesOf(task)}
	p.SlotName = servicehost.OfTask(task)
	p.HasResolvers = len(task.GetSpec().GetContainer().GetDnsServers()) > 0
	if h := task.Hostname(); h != "" {
		p.Host = strings.ToLower(strings.TrimSuffix(h, "."))
	}
	p.Address, _ = netip.ParseAddr(task.GetAddress())
	for _, n := range task.GetSpec().GetNetwork().GetNetworks() {
		p.Networks = append(p.Networks, n.GetNetworkId())
	}
	return p
}

// client holds the sockets and limits of one served task.
type client struct {
	profile
	server  *Server
	outside forwarder
	sockets []io.Closer
	release func() // frees what the dialer holds for the task

	queries, conns fairshare.Claim
	pace           pace

	ctx  context.Context // cancelled by close
	end  context.CancelFunc
	work sync.WaitGroup // counts the client's goroutines
}

func (s *Server) newClient(p profile) *client {
	t := &client{profile: p, server: s, release: func() {}}
	t.queries.Pool, t.conns.Pool = &s.queries, &s.conns
	t.ctx, t.end = context.WithCancel(context.Background())
	return t
}

func (t *client) close() {
	t.end()
	for _, socket := range t.sockets {
		socket.Close()
	}
	t.work.Wait()
	t.release()
}

// hostname returns the default host name of a task. It matches the name that executors set.
func hostname(taskID string) string { return taskID[:min(len(taskID), 12)] }

// These are the server's limits. queryMax can be small because a query holds little more than one
// question.
const (
	queryMax    = 1 << 10         // size of a query, in bytes
	datagramMax = 8 << 10         // size of a UDP answer, in bytes; about 500 addresses
	queriesMax  = 4096            // forwarded queries in flight, for all tasks together
	connsMax    = 4096            // TCP connections, for all tasks together
	idleMax     = 5 * time.Second // timeout for reading a query or writing an answer over TCP
	burst       = 100 * time.Millisecond
)
