package door

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"net/netip"
	"time"

	"warden"
	"warden/ca"
)

// DockerPort is a second entrance to the operators' door, for clients that speak HTTP/1.1 and offer
// no ALPN protocol or several. Its connections share the table, the limits and the cuts of that
// door. Its handshakes have a list of their own, so that strangers at this port evict no handshake
// of a node.
type DockerPort struct {
	// Certificate returns the certificate for a client that has connected to the address local.
	Certificate func(local netip.Addr) (*tls.Certificate, error)
	// Vouch checks a chain whose leaf is not self-signed. It is called before the client has proven
	// its key, so it must have no side effect. Its error becomes the connection's Refusal.
	Vouch func(chain []*x509.Certificate) (Voucher, error)
	// Admit is like Operators.Admit, for a client that a CA has vouched for.
	Admit func(ctx context.Context, v Voucher, remote netip.Addr) (Operator, error)
	// Handle serves an admitted connection. Refuse is like Operators.Refuse.
	Handle, Refuse func(ctx context.Context, c *Conn)
}

// Voucher is what a CA outside the cluster says about a client.
type Voucher struct {
	Subject  string    // in canonical form
	NotAfter time.Time // the first expiry in the chain
	Anchor   [32]byte  // SHA-256 of the trust anchor's certificate
}

// ServeDocker is like Serve for Docker's port. Config.Operators must be set.
func (s *Server) ServeDocker(ctx context.Context, l net.Listener, p DockerPort) error {
	shaking := new(handshakes)
	return s.accept(ctx, l, shaking, func(ctx context.Context, c *Conn) func() { return s.greetDocker(ctx, c, p, shaking) })
}

var errNoCertificate = warden.Hint(warden.Errorf(warden.CodeDenied, "", "the client has sent no certificate"),
	"write a folder with `wardenctl context export --docker CONTEXT FOLDER`, and set DOCKER_CERT_PATH to that folder")

// dockerSuites are the cipher suites of TLS 1.2, which the port speaks because Docker's library for
// Python offers nothing newer in version 5. All have forward secrecy and authenticated encryption.
var dockerSuites = []uint16{
	tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384, tls.TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256,
	tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256, tls.TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384, tls.TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
}

// plainAnswer is for a client that has sent HTTP without TLS.
const plainAnswer = "HTTP/1.0 400 Bad Request\r\nContent-Type: application/json\r\n\r\n" +
	`{"message":"this port speaks only TLS; set DOCKER_TLS_VERIFY=1 and DOCKER_CERT_PATH"}` + "\n"

// greetDocker is the greeter of Docker's port. The handshake succeeds with any certificate or none,
// so that a refused client can read the reason.
func (s *Server) greetDocker(ctx context.Context, c *Conn, p DockerPort, shaking *handshakes) (serve func()) {
	c.Door = warden.DoorControl
	var refusal error
	first, err := s.handshake(c, &tls.Config{
		MinVersion: tls.VersionTLS12, CipherSuites: dockerSuites,
		NextProtos: []string{"http/1.1"}, SessionTicketsDisabled: true, ClientAuth: tls.RequestClientCert,
		GetCertificate:   func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return p.Certificate(addrOf(c.raw.LocalAddr())) },
		VerifyConnection: func(cs tls.ConnectionState) error { refusal = p.read(c, cs.PeerCertificates); return nil },
	})
	if err != nil {
		if header, ok := errors.AsType[tls.RecordHeaderError](err); ok && header.Conn != nil {
			io.WriteString(c.raw, plainAnswer) // The client may be gone.
		}
		s.refused(c, broken(err, ""))
		return nil
	}
	e := entrance{shaking: shaking, handle: p.Handle, refuse: p.Refuse, admit: func() (Operator, error) {
		switch {
		case refusal != nil:
			return Operator{}, refusal
		case c.Operator.Voucher.Subject != "":
			return p.Admit(c.ctx, c.Operator.Voucher, c.Remote)
		}
		return s.cfg.Operators.Admit(c.ctx, c.Operator.KeyHash, c.Remote)
	}}
	return func() { s.serveOperator(ctx, c, first, e) }
}

// read notes in c what the client's certificates claim. It runs during the handshake, and so within
// the handshake's turn at the CPU.
func (p DockerPort) read(c *Conn, chain []*x509.Certificate) (err error) {
	switch {
	case len(chain) == 0:
		return errNoCertificate
	case bytes.Equal(chain[0].RawIssuer, chain[0].RawSubject):
		c.Operator.KeyHash, err = ca.KeyHash(chain[0].PublicKey)
		if err != nil {
			return warden.Hint(warden.Errorf(warden.CodeDenied, "", "the client's certificate is self-signed, but not by an operator's key"), warden.HintOf(errNoCertificate))
		}
	default:
		c.Operator.Voucher, err = p.Vouch(chain)
	}
	return err
}
