package workloadapi

import (
	"context"
	"net"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"warden/internal/fairshare"
)

// Each task has a few connections and open calls for itself. It takes further ones from pools that
// all tasks share, and gets at most a seventeenth of each pool.
const (
	connsOwn, connsShared = 4, 4096
	callsOwn, callsShared = 8, 8192

	// A task's connections beyond its limit are accepted a few at a time, and only for long enough
	// to tell the client the reason. The other ones wait in the socket's backlog.
	excessMax  = 2
	excessTime = 2 * time.Second

	// patience is how long all writes to one connection may take together. A timeout for each write
	// would let a slow reader keep its answers in memory for ever.
	patience = 30 * time.Second
)

// Each task has a budget of work. One unit is a byte that the task sends, and other work has a cost
// in the same unit. While the budget is spent, the task's sockets are not read.
const (
	workPerSecond = 128 << 10
	workBurst     = 1 << 20

	connCost = 1024
	callCost = 512
	readCost = 128
)

// endpoint is the listening socket of one task. It holds the task to its limits.
type endpoint struct {
	net.Listener
	ctx     context.Context // ends with Close
	cancel  context.CancelFunc
	current atomic.Pointer[credentials]

	work         *rate.Limiter
	conns, calls fairshare.Claim
	excess       chan struct{} // holds a value for each connection beyond the limit
}

func newEndpoint(l net.Listener, conns, calls *fairshare.Pool) *endpoint {
	e := &endpoint{
		Listener: l,
		work:     rate.NewLimiter(workPerSecond, workBurst),
		conns:    fairshare.Claim{Pool: conns, Own: connsOwn},
		calls:    fairshare.Claim{Pool: calls, Own: callsOwn},
		excess:   make(chan struct{}, excessMax),
	}
	e.ctx, e.cancel = context.WithCancel(context.Background())
	e.current.Store(&credentials{replaced: make(chan struct{})})
	return e
}

// Close closes the socket and all its connections.
func (e *endpoint) Close() error {
	e.cancel()
	return e.Listener.Close()
}

// Accept returns the next connection. It fails only after Close.
func (e *endpoint) Accept() (net.Conn, error) {
	for e.work.WaitN(e.ctx, connCost) == nil {
		// An error means that the process is short of descriptors or memory. The budget spaces out
		// the attempts.
		if socket, err := e.Listener.Accept(); err == nil {
			return e.admit(socket), nil
		}
	}
	return nil, net.ErrClosed
}

func (e *endpoint) admit(socket net.Conn) *conn {
	c := &conn{Conn: socket, endpoint: e, isExcess: !e.conns.Take()}
	release := e.conns.Give
	if c.isExcess {
		e.excess <- struct{}{} // waits for at most excessTime
		release = func() { <-e.excess }
		c.ctx, c.cancel = context.WithTimeout(e.ctx, excessTime)
	} else {
		c.ctx, c.cancel = context.WithCancel(e.ctx)
	}
	context.AfterFunc(c.ctx, func() {
		socket.Close()
		release()
	})
	return c
}

// conn is one connection of a task.
type conn struct {
	net.Conn
	endpoint *endpoint
	isExcess bool            // all calls are refused
	ctx      context.Context // its end closes the connection
	cancel   context.CancelFunc
	writing  time.Duration // the time that writes have taken; gRPC makes one write at a time
}

func (c *conn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if err == nil && c.endpoint.work.WaitN(c.ctx, readCost+n) != nil {
		return 0, net.ErrClosed
	}
	return n, err
}

func (c *conn) Write(p []byte) (int, error) {
	began := time.Now()
	_ = c.SetWriteDeadline(began.Add(patience - c.writing))
	n, err := c.Conn.Write(p)
	c.writing += time.Since(began)
	if err != nil {
		c.cancel()
	}
	return n, err
}

func (c *conn) Close() error {
	c.cancel()
	return nil
}

// RemoteAddr returns a caller, from which the handler of a call learns the connection.
func (c *conn) RemoteAddr() net.Addr { return caller{c} }

type caller struct{ conn *conn }

func (caller) Network() string { return "unix" }
func (caller) String() string  { return "task" }
