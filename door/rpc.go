package door

import (
	"context"
	"errors"
	"net"
	"sync"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"

	"warden"
	"warden/ca"
)

// Listener passes the connections of a door to a gRPC server. Its Handle method blocks until the
// connection ends, as a door's handler must.
type Listener struct {
	conns chan net.Conn
	done  chan struct{}
	once  sync.Once
}

// NewListener returns a listener for one gRPC server.
func NewListener() *Listener {
	return &Listener{conns: make(chan net.Conn), done: make(chan struct{})}
}

// Handle passes c to Accept and waits until ctx ends. Use it in Config.Handlers.
func (l *Listener) Handle(ctx context.Context, c *Conn) {
	select {
	case l.conns <- c:
		<-ctx.Done()
	case <-ctx.Done():
	case <-l.done:
	}
}

// Accept returns the next connection that was passed to Handle. It implements net.Listener.
func (l *Listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.done:
		return nil, net.ErrClosed
	}
}

// Close makes Accept fail. Accepted connections stay open.
func (l *Listener) Close() error {
	l.once.Do(func() { close(l.done) })
	return nil
}

// Addr names the listener for logs.
func (l *Listener) Addr() net.Addr { return addr("door") }

type addr string

func (a addr) Network() string { return "warden" }
func (a addr) String() string  { return string(a) }

// Credentials returns gRPC transport credentials for connections that a door has already
// authenticated. They perform no handshake, and only pass the client's identity on to gRPC.
func Credentials() credentials.TransportCredentials { return passed{} }

type passed struct{}

// Caller is the authenticated subject of a call.
type Caller struct {
	credentials.CommonAuthInfo
	ID   ca.Identity
	conn *Conn
}

// AuthType implements credentials.AuthInfo.
func (Caller) AuthType() string { return "warden-door" }

func (passed) ServerHandshake(c net.Conn) (net.Conn, credentials.AuthInfo, error) {
	dc, ok := c.(*Conn)
	if !ok {
		return nil, nil, errors.New("connection came through no door")
	}
	return c, Caller{CommonAuthInfo: credentials.CommonAuthInfo{SecurityLevel: credentials.PrivacyAndIntegrity}, ID: dc.ID, conn: dc}, nil
}

func (passed) ClientHandshake(_ context.Context, _ string, c net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return c, Caller{CommonAuthInfo: credentials.CommonAuthInfo{SecurityLevel: credentials.PrivacyAndIntegrity}}, nil
}

func (passed) Info() credentials.ProtocolInfo {
	return credentials.ProtocolInfo{SecurityProtocol: "warden-door"}
}
func (passed) Clone() credentials.TransportCredentials { return passed{} }
func (passed) OverrideServerName(string) error         { return nil }

// CallerOf returns the caller's identity, as authenticated by the door. Errors: CodeDenied if the
// call did not come through a door.
func CallerOf(ctx context.Context) (ca.Identity, error) {
	if p, ok := peer.FromContext(ctx); ok {
		if c, ok := p.AuthInfo.(Caller); ok {
			return c.ID, nil
		}
	}
	return ca.Identity{}, errNoDoor
}

var errNoDoor = warden.Errorf(warden.CodeDenied, "authenticating caller", "the call did not come through a door")

// ConnOf returns the connection over which a call has arrived. Errors: as for CallerOf.
func ConnOf(ctx context.Context) (*Conn, error) {
	if p, ok := peer.FromContext(ctx); ok {
		if c, ok := p.AuthInfo.(Caller); ok && c.conn != nil {
			return c.conn, nil
		}
	}
	return nil, errNoDoor
}
