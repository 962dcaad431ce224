package agent

import (
	"net"
	"sync"
)

// once is a net.Listener that yields a single, existing connection. A second Accept blocks until
// Close is called.
type once struct {
	conn   *watched
	given  chan net.Conn // holds the connection until it is accepted
	closed chan struct{}
	close  sync.Once
}

func newOnce(conn net.Conn) *once {
	w := &watched{Conn: conn, closed: make(chan struct{})}
	l := &once{conn: w, given: make(chan net.Conn, 1), closed: make(chan struct{})}
	l.given <- w
	return l
}

// Accept returns the connection on the first call. Later calls return net.ErrClosed once Close is
// called.
func (l *once) Accept() (net.Conn, error) {
	select {
	case c := <-l.given:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Close unblocks Accept. It does not close the connection.
func (l *once) Close() error {
	l.close.Do(func() { close(l.closed) })
	return nil
}

// Addr returns the local address of the connection.
func (l *once) Addr() net.Addr { return l.conn.LocalAddr() }

// watched is a connection that signals when it is closed locally. gRPC closes a connection on its
// first error, so the signal also reveals a broken connection.
type watched struct {
	net.Conn
	once   sync.Once
	closed chan struct{}
}

// Close closes the connection and the channel w.closed.
func (w *watched) Close() error {
	w.once.Do(func() { close(w.closed) })
	return w.Conn.Close()
}
