package rafttransport

import (
	"context"
	"io"
	"math"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"warden"
	"warden/internal/chans"
)

// addr is a node's ID as a net.Addr.
type addr string

func (addr) Network() string  { return "warden-raft" }
func (a addr) String() string { return string(a) }

// dialer is the raft.StreamLayer for outbound calls. It dials by node ID and accepts no
// connections.
type dialer struct {
	localID string
	dial    func(ctx context.Context, nodeID string) (net.Conn, error)
	ctx     context.Context // cancelled by Close
	cancel  context.CancelFunc

	mu    sync.Mutex // guards conns; held only briefly
	conns map[*outConn]bool
}

func newDialer(localID string, dial func(ctx context.Context, nodeID string) (net.Conn, error)) *dialer {
	d := &dialer{localID: localID, dial: dial, conns: map[*outConn]bool{}}
	d.ctx, d.cancel = context.WithCancel(context.Background())
	return d
}

// Dial implements raft.StreamLayer.
func (d *dialer) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(d.ctx, timeout)
	defer cancel()
	return d.connect(ctx, d.dial, string(address))
}

// connect dials the node and registers the connection, so that closing the transport closes it.
// Only ctx can abort the dial itself.
func (d *dialer) connect(ctx context.Context, dial func(ctx context.Context, nodeID string) (net.Conn, error), nodeID string) (net.Conn, error) {
	conn, err := dial(ctx, nodeID)
	if err != nil {
		return nil, warden.Wrap("dialling manager "+nodeID, err)
	}
	c := &outConn{Conn: conn, d: d, to: nodeID}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.ctx.Err() != nil {
		conn.Close()
		return nil, raft.ErrTransportShutdown
	}
	d.conns[c] = true
	return c, nil
}

// Accept implements net.Listener. It blocks until Close, because a dialer accepts no connections.
func (d *dialer) Accept() (net.Conn, error) {
	<-d.ctx.Done()
	return nil, net.ErrClosed
}

// Close implements net.Listener.
func (d *dialer) Close() error { d.cancel(); return nil }

// Addr implements net.Listener.
func (d *dialer) Addr() net.Addr { return addr(d.localID) }

// closeAll closes every dialled connection, including those in use, which aborts calls that wait
// for an answer. Call it after Close.
func (d *dialer) closeAll() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for c := range d.conns {
		c.Conn.Close()
	}
}

// hangUp closes every connection to the nodes for which gone returns true, including connections in
// use.
func (d *dialer) hangUp(gone func(nodeID string) bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for c := range d.conns {
		if gone(c.to) {
			delete(d.conns, c)
			go c.Conn.Close() // Close may block for seconds if the peer does not read
		}
	}
}

// outConn is a dialled connection that removes itself from its dialer when it is closed.
type outConn struct {
	net.Conn
	d  *dialer
	to string // node ID
}

func (c *outConn) Close() error {
	c.d.mu.Lock()
	delete(c.d.conns, c)
	c.d.mu.Unlock()
	return c.Conn.Close()
}

// inConn is one accepted connection. It also holds the state of the inListener that hands this
// connection to raft's transport.
type inConn struct {
	net.Conn
	accept chan net.Conn // holds the connection until it is accepted
	stop   chan struct{} // closed by the listener's Close
	done   chan struct{} // closed when raft's transport has closed the connection

	stopOnce, doneOnce sync.Once

	callMax int64            // maximum size of a call, in bytes
	now     func() time.Time // returns the time to report to the peer
	begun   bool             // whether the first byte was read; only Read uses it

	mu      sync.Mutex // guards the fields below; held only briefly
	refused bool
	left    int64 // bytes that may be read before the next call passes validation
	broken  bool  // the underlying connection failed or ended
}

func newInConn(conn net.Conn, callMax int64, now func() time.Time) *inConn {
	c := &inConn{Conn: conn, accept: make(chan net.Conn, 1), stop: make(chan struct{}), done: make(chan struct{}), callMax: callMax, left: callMax, now: now}
	c.accept <- c
	return c
}

// refuse ends the connection after the current call. raft's transport can still write its answer,
// but its next Read returns io.EOF.
func (c *inConn) refuse() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.refused = true
}

func (c *inConn) isRefused() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.refused
}

// allow resets the read limit for the next call. After an InstallSnapshot request, the limit also
// covers the snapshot that follows.
func (c *inConn) allow(command any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.left = c.callMax
	if s, ok := command.(*raft.InstallSnapshotRequest); ok {
		c.left += min(s.Size, math.MaxInt64-c.left)
	}
}

// ended returns an error if raft's transport closed the connection because a call was too large or
// did not decode. It returns nil if the connection failed, the listener was closed, or a call was
// already refused.
func (c *inConn) ended() error {
	const op = "reading raft call"
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case chans.IsClosed(c.stop) || c.refused || c.broken:
		return nil
	case c.left <= 0:
		return warden.Errorf(warden.CodeTooLarge, op, "the call is longer than %d bytes", c.callMax)
	}
	return warden.Errorf(warden.CodeInvalid, op, "the call cannot be decoded")
}

// Read implements net.Conn. If the first byte is clockCall, Read serves the peer's requests for the
// time itself, and raft's transport sees no data.
func (c *inConn) Read(b []byte) (int, error) {
	c.mu.Lock()
	refused, left := c.refused, c.left
	c.mu.Unlock()
	if refused || left <= 0 {
		return 0, io.EOF
	}
	if !c.begun {
		left = 1
	}
	n, err := c.Conn.Read(b[:min(int64(len(b)), left)])
	if !c.begun && n == 1 && b[0] == clockCall {
		if n, err = 0, c.tellTime(); err == nil {
			return 0, io.EOF // the peer sent a byte other than clockCall
		}
	}
	c.begun = c.begun || n > 0
	c.mu.Lock()
	defer c.mu.Unlock()
	c.left -= int64(n)
	c.broken = c.broken || err != nil
	return n, err
}

// Write implements net.Conn.
func (c *inConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	if err != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.broken = true
	}
	return n, err
}

// Close implements net.Conn. raft's transport calls it when it is done with the connection.
func (c *inConn) Close() error {
	err := c.Conn.Close()
	c.doneOnce.Do(func() { close(c.done) })
	return err
}

// inListener adapts an inConn to raft.StreamLayer. Each inbound connection has its own raft
// transport.
type inListener struct{ c *inConn }

// Dial implements raft.StreamLayer. It always fails, because this layer makes no outbound calls.
func (l inListener) Dial(raft.ServerAddress, time.Duration) (net.Conn, error) {
	return nil, raft.ErrTransportShutdown
}

// Accept returns the connection on the first call. Later calls block until Close.
func (l inListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.c.accept:
		return conn, nil
	case <-l.c.stop:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (l inListener) Close() error {
	l.c.stopOnce.Do(func() { close(l.c.stop) })
	return nil
}

// Addr implements net.Listener.
func (l inListener) Addr() net.Addr { return l.c.LocalAddr() }
