package discovery

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-zookeeper/zk"
)

// zkSession is a session over one connection. It does not survive that connection, because a
// session that the client resumes would wait for ever for a server that has lost its data.
type zkSession struct {
	*zk.Conn
	wire   net.Conn
	events <-chan zk.Event // closed when the client's goroutines have ended
	acl    []zk.ACL        // for new nodes
}

// open starts a session at the server, and authenticates if ZK_AUTH is set.
func (z *zooKeeper) open(ctx context.Context, server string) (*zkSession, error) {
	login, err := z.secret(ctx, "ZK_AUTH")
	if err != nil {
		return nil, err
	}
	wire, err := z.dial(ctx, server)
	if err != nil {
		return nil, err
	}
	s := &zkSession{wire: wire, acl: zk.WorldACL(zk.PermAll)}
	var used atomic.Bool
	dial := func(string, string, time.Duration) (net.Conn, error) {
		if used.Swap(true) {
			return nil, net.ErrClosed
		}
		return &zkGuard{Conn: wire, asked: map[uint32][]uint32{}}, nil
	}
	s.Conn, s.events, err = zk.Connect([]string{server}, z.timing.ttl, zk.WithDialer(dial), zk.WithHostProvider(&oneServer{}),
		zk.WithLogger(silence{}), zk.WithMaxBufferSize(zkFrameMax), zk.WithMaxConnBufferSize(2*textMax))
	if err != nil {
		wire.Close()
		return nil, err
	}
	if login == "" {
		return s, nil
	}
	// Only this user can change the nodes. Workers can read them without a password.
	s.acl = append(zk.AuthACL(zk.PermAll), zk.WorldACL(zk.PermRead)...)
	defer s.abortWith(ctx)()
	if err := s.AddAuth("digest", []byte(login)); err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

// abortWith makes the calls of the session fail when ctx ends, until stop is called.
func (s *zkSession) abortWith(ctx context.Context) (stop func() bool) {
	return context.AfterFunc(ctx, func() { s.wire.Close(); s.Close() })
}

// close ends the session, and waits for the client's goroutines. It takes a second if the server
// does not answer.
func (s *zkSession) close() {
	s.Close()
	s.wire.Close()
	for range s.events {
	}
}

// oneServer is a zk.HostProvider that resolves no names. After its first answer, it makes the
// client fail the waiting calls and pause.
type oneServer struct{ asked bool }

func (*oneServer) Init([]string) error { return nil }
func (*oneServer) Len() int            { return 1 }
func (*oneServer) Connected()          {}

func (o *oneServer) Next() (server string, again bool) {
	again, o.asked = o.asked, true
	return "", again
}

type silence struct{}

func (silence) Printf(string, ...any) {}

// Parts of ZooKeeper's protocol.
const (
	zkFrameMax    = 256 << 10
	zkGetData     = 4
	zkGetChildren = 12
	zkReplyHeader = 16 // xid, zxid and error
)

var errNotZooKeeper = errors.New("the server does not speak ZooKeeper's protocol")

// zkGuard checks each frame from a server before the client decodes the frame. The client trusts
// the server: it allocates as much memory as a length or a count says, and panics if the session's
// timeout is 0. Without the guard, a hostile server could end the daemon.
type zkGuard struct {
	net.Conn
	rest    []byte // the part of the last frame that the client has yet to read
	greeted bool   // the first frame has arrived

	mu sync.Mutex // guards asked
	// asked has the operations of the unanswered requests by their xid. All pings have one xid.
	asked map[uint32][]uint32
}

// Write notes the request. The client writes one whole frame at a time.
func (g *zkGuard) Write(frame []byte) (int, error) {
	if len(frame) >= 12 {
		xid := binary.BigEndian.Uint32(frame[4:])
		g.mu.Lock()
		g.asked[xid] = append(g.asked[xid], binary.BigEndian.Uint32(frame[8:]))
		g.mu.Unlock()
	}
	return g.Conn.Write(frame)
}

func (g *zkGuard) Read(p []byte) (int, error) {
	if len(g.rest) == 0 {
		var head [4]byte
		if _, err := io.ReadFull(g.Conn, head[:]); err != nil {
			return 0, err
		}
		size := binary.BigEndian.Uint32(head[:])
		if size < zkReplyHeader || size > zkFrameMax {
			return 0, errNotZooKeeper
		}
		frame := append(head[:], make([]byte, size)...)
		if _, err := io.ReadFull(g.Conn, frame[4:]); err != nil {
			return 0, err
		}
		if !g.harmless(frame[4:]) {
			return 0, errNotZooKeeper
		}
		g.rest = frame
	}
	n := copy(p, g.rest)
	g.rest = g.rest[n:]
	return n, nil
}

// harmless reports whether the client can decode the body of a frame safely.
func (g *zkGuard) harmless(body []byte) bool {
	number := func(at int) int { return int(int32(binary.BigEndian.Uint32(body[at:]))) }
	// fits reports whether a length or count that follows the header is possible.
	fits := func(least int) bool {
		return len(body) >= zkReplyHeader+4 && number(zkReplyHeader) >= least && number(zkReplyHeader) <= len(body)-zkReplyHeader-4
	}
	if !g.greeted { // version, timeout in milliseconds, session ID, password
		g.greeted = true
		return number(4) >= 100 && number(4) <= int(time.Hour.Milliseconds()) && fits(0)
	}
	xid := binary.BigEndian.Uint32(body)
	g.mu.Lock()
	operations := g.asked[xid]
	if delete(g.asked, xid); len(operations) > 1 {
		g.asked[xid] = operations[1:]
	}
	g.mu.Unlock()
	switch {
	case len(operations) == 0:
		return false
	case number(12) != 0: // An error has no further fields.
		return true
	case operations[0] == zkGetData:
		return fits(-1)
	case operations[0] == zkGetChildren:
		return fits(0)
	}
	return true
}
