// Package door implements a manager's single TCP port, which speaks only TLS 1.3. The ALPN protocol
// that a client offers selects a door. Each door has its own policy for client certificates and its
// own authorisation, and both are enforced before any application data is read.
//
// Once a client has proven that it holds its certificate's key, its connection is added to the
// table of live connections. Only then is the node's record checked for the last time, so that a
// concurrent revocation cannot miss the connection. The connection stays in the table until it
// closes. It is checked again whenever the record changes (Rejudge), and is closed when its leaf
// expires. Session resumption is off, because a resumed session would skip the checks.
//
// Operators have no leaf. Their door looks up the key of a self-signed certificate (Operators), and
// keeps a second table of live connections by the same rules. Docker's clients reach that door
// through a port of their own (DockerPort).
//
// The package leaves all decisions about records to Config.Judge and Config.Operators. It trusts
// package ca to verify chains, and trusts nothing from a client except its certificate.
package door

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"warden"
	"warden/ca"
)

// Limits of the port.
const (
	connsMax     = 4*warden.NodesMax + 1024 // live connections of nodes
	connsPerNode = 64                       // a well-behaved node has only a handful
	cutGrace     = 1500 * time.Millisecond  // lets a cut session send its last message
	// renewOnlyTime is how long a session with an expired leaf may last. It is long enough to renew
	// the leaf.
	renewOnlyTime = time.Minute
	// everExpired, about 146 years, accepts a leaf however long ago it expired. The dispatcher
	// decides whether the node needs an operator's approval.
	everExpired = time.Duration(1 << 62)

	// handshakeBytesMax is how much a client may send before its handshake completes: a hello and
	// the longest chain. A well-behaved client sends about 5 KiB. Without this limit, crypto/tls
	// would buffer a certificate message of up to 256 KiB.
	handshakeBytesMax = 8<<10 + warden.ChainMax*warden.CertBytesMax
)

// policy holds the rules of one door.
type policy struct {
	certificate bool // a node's leaf is required and verified
	// how long after expiry a leaf with the recorded key is still accepted
	expired time.Duration
	grace   time.Duration // delay between cutting a connection and closing it
}

var policies = map[string]policy{
	warden.DoorJoin:    {},
	warden.DoorNode:    {certificate: true, expired: everExpired, grace: cutGrace},
	warden.DoorPeer:    {certificate: true},
	warden.DoorRaft:    {certificate: true, expired: everExpired},
	warden.DoorControl: {grace: cutGrace},
}

var (
	errStops   = warden.Errorf(warden.CodeUnavailable, "", "the manager stops")
	errRenewed = warden.Errorf(warden.CodeUnavailable, "shaking hands", "the node's key was replaced during the handshake")
)

// Config holds the dependencies of a Server.
type Config struct {
	// Certificate returns this manager's current leaf, its whole chain including the root, and its
	// key.
	Certificate func() *tls.Certificate
	// Handovers returns the handovers from this manager's earlier keys to its current key, oldest
	// first. It may be nil.
	Handovers func() [][]byte
	// Trust returns the current roots and distrusted issuers.
	Trust func() ca.Trust
	// Judge decides from the current state whether the node may use the door. It is called for each
	// new connection, during the handshake and again after the connection is added to the table. It
	// is also called with live set, for an existing connection whose node's record has changed.
	Judge func(door string, id ca.Identity, live bool) error
	// Pinned reports whether the node's record holds the key of its leaf. Only then is a leaf
	// accepted that has expired, or comes from a distrusted issuing CA or a retired root. In that
	// case the record vouches for the key instead of the certificate.
	Pinned func(id ca.Identity) bool
	// Recorded is called when a handshake begins. It returns a function that reports whether a key
	// was in its node's record at that moment. If a renewal replaces such a key during the
	// handshake, the refusal has CodeUnavailable instead of CodeWrongKey. Recorded may be nil.
	Recorded func() func(id ca.Identity) bool
	// Returning reports whether the leaf may be a renewal that a restore has lost. Such a leaf is
	// accepted without a pinned key even if it has expired, and the entries of ca.Trust.Distrusted
	// that are in exempt do not apply to it. Returning may be nil.
	Returning func(door string, id ca.Identity) (exempt [][]byte, ok bool)
	// Early reports whether the door treats a leaf that is not valid yet like an expired one, that
	// is, accepts it with a pinned key and for a short time. If Early is nil, such leaves are
	// refused.
	Early func(door string, id ca.Identity) bool
	// Allow decides whether an address may attempt a handshake at a door. If Allow is nil, every
	// address may.
	Allow func(door string, remote netip.Addr) error
	// Refused is called for each refused connection, for logs and alarms. door is empty if the
	// client had not selected one. A client that disconnects without sending anything is not
	// reported.
	Refused func(door string, id ca.Identity, remote netip.Addr, err error)
	// Handlers maps each door to the function that serves it. A handler owns the connection, which
	// is closed when the handler returns. A door without a handler refuses all clients.
	Handlers map[string]func(ctx context.Context, c *Conn)
	// Operators decides who may use the operators' door. If it is nil, that door refuses everybody.
	Operators *Operators
	Logger    *slog.Logger
}

// Conn is an accepted connection. It is authenticated, except at the join door and if Refusal is
// set.
type Conn struct {
	*tls.Conn
	Door string
	ID   ca.Identity // zero at the join door and at the operators' door
	// at the handshake, the leaf had expired or was not valid yet, or its root was retired
	Expired  bool
	RootLeft bool
	Remote   netip.Addr
	Operator Operator // set only at the operators' door
	Refusal  error    // set only for Operators.Refuse

	raw    net.Conn
	turn   *turn               // set only during the handshake
	chain  []*x509.Certificate // the certificates that the client presented
	root   *x509.Certificate   // the root that chain was verified under
	ctx    context.Context
	cancel context.CancelCauseFunc
	once   sync.Once
	closed chan struct{} // closed by Close
	server *Server       // set for an operator
	holds  atomic.Int32  // see Hold

	wasRecorded bool // the node's record held the key when the handshake began
}

// Context returns a context that ends when the connection is cut or closed. context.Cause returns
// the reason, with a code.
func (c *Conn) Context() context.Context { return c.ctx }

// Close closes the connection at once.
func (c *Conn) Close() error {
	c.cancel(warden.Errorf(warden.CodeUnavailable, "", "connection closed"))
	var err error
	c.once.Do(func() {
		err = c.raw.Close()
		close(c.closed)
	})
	return err
}

// cut cancels the handler's context with the reason, and closes the connection after the door's
// grace period. If the connection is held at the end of the period (Hold), another period begins.
func (c *Conn) cut(why error) {
	c.cancel(why)
	if g := policies[c.Door].grace; g > 0 {
		time.AfterFunc(g, func() {
			if c.holds.Load() > 0 {
				c.cut(why)
				return
			}
			c.Close()
		})
		return
	}
	c.Close()
}

// Server accepts connections at the manager's port. Safe for concurrent use.
type Server struct {
	cfg       Config
	shaking   handshakes
	turns     turns
	nodes     table
	operators table
}

// New returns a server. Call Serve to start it.
func New(cfg Config) *Server {
	return &Server{cfg: cfg, turns: turns{free: runtime.GOMAXPROCS(0)}}
}

// Serve accepts from l until ctx ends, then closes l and every connection and waits for the
// handlers.
func (s *Server) Serve(ctx context.Context, l net.Listener) error {
	return s.accept(ctx, l, &s.shaking, s.greet)
}

// A greeter runs the handshake of a connection. It returns the function that serves the connection,
// or nil if the handshake has failed. ctx is the context of Serve.
type greeter func(ctx context.Context, c *Conn) (serve func())

// accept implements Serve. It adds each connection to shaking, and passes it to greet.
func (s *Server) accept(ctx context.Context, l net.Listener, shaking *handshakes, greet greeter) error {
	ctx, cancel := context.WithCancel(ctx)
	var serving sync.WaitGroup
	defer serving.Wait()
	defer cancel()
	defer context.AfterFunc(ctx, func() { l.Close() })()
	for {
		raw, err := l.Accept()
		if err != nil {
			if ctx.Err() != nil {
				return nil
			}
			if timedOut(err) || errors.Is(err, net.ErrClosed) {
				return warden.Recode(warden.CodeUnavailable, "accepting", err)
			}
			// The process is probably out of file descriptors. Wait for some to be closed.
			s.cfg.Logger.Warn("failed to accept", "error", err)
			warden.Sleep(ctx, 50*time.Millisecond)
			continue
		}
		c := &Conn{raw: raw, Remote: addrOf(raw.RemoteAddr()), closed: make(chan struct{})}
		c.ctx, c.cancel = context.WithCancelCause(ctx)
		shaking.begin(c)
		serving.Go(func() { attend(ctx, c, shaking, greet, &serving) })
	}
}

// attend greets, serves and closes one connection. It may continue in a new goroutine, which it
// adds to serving.
func attend(ctx context.Context, c *Conn, shaking *handshakes, greet greeter, serving *sync.WaitGroup) {
	growStack()
	serve := greet(ctx, c)
	finish := func() {
		defer c.Close()
		defer shaking.end(c)
		if serve != nil {
			serve()
		}
	}
	// A join ends within JoinTimeout, so it needs no keepalive.
	if serve == nil || c.Door == warden.DoorJoin {
		finish()
		return
	}
	if endUnheard(c.raw) != nil {
		c.raw.Close() // The connection is dead, but serve must still judge the client's key.
	}
	// Serve a long-lived connection in a new goroutine, so that this one can exit and free its
	// large stack.
	serving.Go(finish)
}

// handshake runs the TLS handshake of c within the limits of time, bytes and CPU. The deadline and
// the returned reader go on limiting the connection until the caller lifts them.
func (s *Server) handshake(c *Conn, cfg *tls.Config) (*bounded, error) {
	ctx, cancel := context.WithTimeout(c.ctx, warden.HandshakeTimeout)
	defer cancel()
	first := &bounded{Conn: c.raw, left: handshakeBytesMax, turn: turn{ctx: ctx, of: &s.turns}}
	c.Conn = tls.Server(first, cfg)
	c.raw.SetDeadline(time.Now().Add(warden.HandshakeTimeout))
	c.turn = &first.turn
	err := c.Conn.HandshakeContext(ctx)
	first.turn.end()
	c.turn, first.turn = nil, turn{}
	return first, err
}

// greet is the greeter of the manager's port.
func (s *Server) greet(ctx context.Context, c *Conn) (serve func()) {
	var recorded func(ca.Identity) bool
	if s.cfg.Recorded != nil {
		recorded = s.cfg.Recorded()
	}
	var refusal error
	first, err := s.handshake(c, &tls.Config{
		MinVersion: tls.VersionTLS13,
		GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			cfg, err := s.configFor(c, hello)
			if err != nil {
				refusal = err
			}
			return cfg, err
		},
	})
	if err != nil {
		if refusal == nil {
			refusal = broken(err, c.Door)
		}
		s.refused(c, refusal)
		return nil
	}
	c.wasRecorded = recorded != nil && policies[c.Door].certificate && recorded(c.ID)
	return func() { s.serve(ctx, c, first) }
}

// refused passes err to Config.Refused. It does nothing if err or Config.Refused is nil.
func (s *Server) refused(c *Conn, err error) {
	if err != nil && s.cfg.Refused != nil {
		s.cfg.Refused(c.Door, c.ID, c.Remote, err)
	}
}

// serve handles one connection after its handshake. ctx is the context of Serve.
func (s *Server) serve(ctx context.Context, c *Conn, first *bounded) {
	defer s.nodes.remove(c.ID.NodeID, c)
	if c.Door == warden.DoorControl {
		s.serveOperator(ctx, c, first, entrance{shaking: &s.shaking, handle: s.cfg.Handlers[c.Door], refuse: s.cfg.Operators.Refuse,
			admit: func() (Operator, error) { return s.cfg.Operators.Admit(c.ctx, c.Operator.KeyHash, c.Remote) }})
		return
	}
	if policies[c.Door].certificate {
		if err := s.enter(c); err != nil {
			// A renewal has replaced the key since the handshake began. That is no sign of theft.
			if c.wasRecorded && warden.CodeOf(err) == warden.CodeWrongKey {
				err = errRenewed
			}
			s.refused(c, err)
			return
		}
	}
	s.shaking.end(c)
	first.left = -1
	limitBacklog(c.raw, c.Door)
	c.raw.SetDeadline(time.Time{})
	// Cut the connection when Serve ends. Each connection must arrange this itself, because
	// handlers need not watch their context, and connections at the join door are not in the table.
	defer context.AfterFunc(ctx, func() { c.cut(errStops) })()
	if policies[c.Door].certificate {
		end := c.ID.NotAfter
		if c.Expired {
			end = time.Now().Add(renewOnlyTime)
		}
		t := time.AfterFunc(time.Until(end), func() {
			c.cut(warden.Errorf(warden.CodeExpired, "serving "+c.Door, "the certificate has expired"))
		})
		defer t.Stop()
	}
	s.cfg.Handlers[c.Door](c.ctx, c)
}

// broken classifies the error of a failed handshake. It returns nil if the client left before its
// hello, because many programs only probe whether a port is open.
//
// At a door that requires a certificate, a client that aborts the handshake gets CodeUnavailable,
// because it has not failed authentication. This happens if a node is killed, or if it does not
// expect this manager's leaf because its list of managers is stale. At the join door, an aborted
// handshake counts as a failed attempt.
func broken(err error, door string) error {
	const op = "shaking hands"
	switch code := warden.CodeOf(err); {
	case errors.Is(err, os.ErrDeadlineExceeded):
		return warden.Errorf(warden.CodeTimeout, op, "the client did not complete the handshake within %s", warden.HandshakeTimeout)
	case code != warden.CodeInternal:
		return err
	case door == "" && gone(err):
		return nil
	case door == "":
		return warden.Recode(warden.CodeInvalid, op, err)
	case door != warden.DoorJoin && aborted(err):
		return warden.Recode(warden.CodeUnavailable, op, fmt.Errorf("the client closed the connection: %w", err))
	}
	return warden.Recode(warden.CodeUnauthentic, op, err)
}

// timedOut reports whether err is a timeout of the network.
func timedOut(err error) bool {
	nerr, ok := errors.AsType[net.Error](err)
	return ok && nerr.Timeout()
}

// aborted reports whether err means that the client has given up its handshake.
func aborted(err error) bool {
	return gone(err) || errors.Is(err, io.ErrUnexpectedEOF) || alerted(err)
}

// gone reports whether err means that the connection was closed.
func gone(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE) || errors.Is(err, net.ErrClosed)
}

// alerted reports whether err means that the peer has sent a TLS alert.
func alerted(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "remote error" // crypto/tls exports no error type for a received alert
}

// bounded wraps a connection during its handshake, and limits how many bytes can be read from it.
// It also holds the handshake's turn at the CPU from the end of each read until the next read or
// write. A negative value of left disables both.
type bounded struct {
	net.Conn
	left int // bytes that may still be read; must not be set during a read
	turn turn
}

// Read reads up to the limit. Errors: CodeTooLarge once the limit is reached.
func (b *bounded) Read(p []byte) (int, error) {
	if b.left < 0 {
		return b.Conn.Read(p)
	}
	if b.left == 0 {
		return 0, warden.Errorf(warden.CodeTooLarge, "shaking hands", "the client sends more than %d bytes", handshakeBytesMax)
	}
	b.turn.end()
	n, err := b.Conn.Read(p[:min(len(p), b.left)])
	b.left -= n
	if terr := b.turn.begin(); err == nil {
		err = terr
	}
	return n, err
}

// Write releases the turn and writes p, because the handshake will next wait for the client.
func (b *bounded) Write(p []byte) (int, error) {
	if b.turn.of != nil {
		b.turn.answered = true
		b.turn.end()
	}
	return b.Conn.Write(p)
}

// configFor selects the door by the client's ALPN protocol. The client must offer exactly one.
// crypto/tls alone would accept a client that offers none or several.
func (s *Server) configFor(c *Conn, hello *tls.ClientHelloInfo) (*tls.Config, error) {
	const op = "choosing a door"
	if len(hello.SupportedProtos) != 1 {
		return nil, warden.Errorf(warden.CodeInvalid, op, "the client offers %d ALPN protocols, want exactly one", len(hello.SupportedProtos))
	}
	name := hello.SupportedProtos[0]
	p, known := policies[name]
	if !known || !s.serves(name) {
		return nil, warden.Errorf(warden.CodeInvalid, op, "no door has the ALPN protocol that the client offers")
	}
	c.Door = name
	if s.cfg.Allow != nil {
		if err := s.cfg.Allow(name, c.Remote); err != nil {
			return nil, err
		}
	}
	cert, err := s.present(name, hello.ServerName)
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	cfg := &tls.Config{
		MinVersion:             tls.VersionTLS13,
		NextProtos:             []string{name},
		Certificates:           []tls.Certificate{*cert},
		SessionTicketsDisabled: true,
		ClientAuth:             tls.NoClientCert,
		// Peers act only on whole messages, so small first records would only add system calls.
		DynamicRecordSizingDisabled: true,
	}
	if p.certificate {
		cfg.ClientAuth = tls.RequireAnyClientCert
		cfg.VerifyConnection = func(cs tls.ConnectionState) error { return s.verify(c, p, cs) }
	}
	if name == warden.DoorControl {
		cfg.ClientAuth = tls.RequireAnyClientCert
		cfg.VerifyConnection = func(cs tls.ConnectionState) error { return readOperatorKey(c, cs.PeerCertificates[0]) }
	}
	return cfg, nil
}

// serves reports whether the configuration has all that the door needs.
func (s *Server) serves(door string) bool {
	if door == warden.DoorControl && s.cfg.Operators == nil {
		return false
	}
	_, hasHandler := s.cfg.Handlers[door]
	return hasHandler
}

// present returns this manager's certificate, followed by the handovers that the client needs.
// rootName is the TLS server name in which the client has named its root.
func (s *Server) present(door, rootName string) (*tls.Certificate, error) {
	cert := s.cfg.Certificate()
	if cert == nil {
		return nil, warden.Errorf(warden.CodeUnavailable, "", "this manager has no certificate yet")
	}
	if !ca.IsRootName(rootName) { // the client is an older version, which refuses handovers
		return cert, nil
	}
	handovers, behind := s.cfg.Trust().Handovers(rootName, cert.Certificate)
	if behind && door == warden.DoorJoin { // a joining node knows only one root, and will retry
		return nil, warden.Errorf(warden.CodeUnavailable, "", "this manager has no certificate under the new root yet")
	}
	if s.cfg.Handovers != nil && door != warden.DoorJoin {
		handovers = append(handovers, s.cfg.Handovers()...)
	}
	longer := *cert
	longer.Certificate = slices.Concat(cert.Certificate, handovers)
	return &longer, nil
}

// verify runs during the handshake, before the client has proven that it holds the leaf's key. It
// checks the chain and the record, so that most refusals reach the client as a TLS alert. It must
// have no side effects that a stranger could trigger by presenting another node's chain.
// CodeWrongKey raises an alarm, so that refusal is left to enter, which runs after the proof.
func (s *Server) verify(c *Conn, p policy, cs tls.ConnectionState) error {
	now, shown := time.Now(), s.cfg.Trust().Read(cs.PeerCertificates)
	id, err := shown.Verify(now, p.expired)
	// only an authentic leaf gets this code
	if warden.CodeOf(err) == warden.CodeClock && s.cfg.Early != nil {
		if early, later := shown.Verify(shown.Chain[0].NotAfter, 0); later == nil && s.cfg.Early(c.Door, early) {
			id, err = early, nil
		}
	}
	if err != nil {
		return err
	}
	if shown.Left && p.expired == 0 {
		return ca.ErrRootLeft
	}
	c.ID, c.chain, c.root, c.RootLeft = id, cs.PeerCertificates, shown.Root, shown.Left
	c.Expired = shown.Left || now.After(id.NotAfter) || now.Before(id.NotBefore)
	c.turn.end() // release the CPU slot, because Judge may block
	if err := s.judge(c); warden.CodeOf(err) != warden.CodeWrongKey {
		return err
	}
	return c.turn.begin()
}

// enter runs after the handshake has proven the client's key, and before any application data is
// exchanged. It adds the connection to the table before it checks the record, so that Rejudge finds
// the connection if the record changes concurrently.
func (s *Server) enter(c *Conn) error {
	if own, all, added := s.nodes.add(c.ID.NodeID, c, connsPerNode, connsMax); !added {
		return warden.Errorf(warden.CodeLimited, "accepting", "%d connections are open, %d of them from this node", all, own)
	}
	if err := s.judge(c); err != nil {
		return err
	}
	return context.Cause(c.ctx) // not nil if the connection was cut in the meantime
}

func (s *Server) judge(c *Conn) error {
	if err := s.trusted(c, s.cfg.Trust()); err != nil {
		return err
	}
	return s.cfg.Judge(c.Door, c.ID, false)
}

// trusted refuses a leaf that has expired, or comes from a distrusted issuing CA or a retired root,
// unless the node's record holds its key. If the root was retired after the handshake, trusted
// refuses the connection in any case, just as a connection ends when its leaf expires.
func (s *Server) trusted(c *Conn, t ca.Trust) error {
	if !c.RootLeft && t.HasLeft(c.root) {
		return ca.ErrRootLeft
	}
	if s.cfg.Pinned(c.ID) {
		return nil
	}
	at := time.Now()
	if s.cfg.Returning != nil {
		if exempt, ok := s.cfg.Returning(c.Door, c.ID); ok {
			at = c.ID.NotAfter
			t.Distrusted = slices.DeleteFunc(slices.Clone(t.Distrusted), func(sum [32]byte) bool {
				return slices.ContainsFunc(exempt, func(e []byte) bool { return string(e) == string(sum[:]) })
			})
		}
	}
	return t.Read(c.chain).Current(at)
}

// Rejudge checks the live connections of a node or an operator again, and cuts those that have lost
// their access. Call it after each change of the record with this ID has become visible. An empty
// id means everybody, which is needed after a restore or a change of the trusted issuers.
func (s *Server) Rejudge(id string) {
	for _, c := range slices.Concat(s.operators.of(id), s.operators.of(id+sharedSuffix)) {
		s.keep(c)
	}
	trust := s.cfg.Trust()
	for _, c := range s.nodes.of(id) {
		err := s.cfg.Judge(c.Door, c.ID, true)
		if err == nil {
			err = s.trusted(c, trust)
		}
		if err != nil && c.ctx.Err() == nil {
			level, message := slog.LevelWarn, "closed a connection whose node lost its access"
			if warden.CodeOf(err) == warden.CodeWrongKey { // Any renewal can cause this.
				level, message = slog.LevelInfo, "closed a connection whose node has another key"
			}
			s.cfg.Logger.Log(c.ctx, level, message, "node_id", c.ID.NodeID, "door", c.Door, "reason", err, "code", warden.CodeOf(err))
			c.cut(err)
		}
	}
}

// Cut closes the live connections of a node with the given reason. An empty nodeID means all nodes.
func (s *Server) Cut(nodeID string, why error) {
	for _, c := range s.nodes.of(nodeID) {
		c.cut(why)
	}
}

// CutDoor closes the live connections at one door.
func (s *Server) CutDoor(door string, why error) {
	for _, c := range slices.Concat(s.nodes.of(""), s.operators.of("")) {
		if c.Door == door {
			c.cut(why)
		}
	}
}

// Live returns the number of live connections of nodes.
func (s *Server) Live() int { return s.nodes.count() }

func addrOf(a net.Addr) netip.Addr {
	if t, ok := a.(*net.TCPAddr); ok {
		return t.AddrPort().Addr().Unmap()
	}
	ap, _ := netip.ParseAddrPort(a.String()) // zero if a has no IP address
	return ap.Addr().Unmap()
}
