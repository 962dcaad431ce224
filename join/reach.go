package join

import (
	"context"
	"crypto"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"math/big"
	"net"
	"time"

	"warden"
	"warden/ca"
)

// Before a manager admits another manager, it checks that the new one is reachable. The joining
// node already listens on its port, and proves in a TLS handshake that it holds the key that it
// joins with. No other data is exchanged.

const (
	reachMax    = 5 * time.Second // timeout for connecting and the handshake
	answersOnce = 16              // concurrent handshakes that Answer accepts
)

// Answer starts a goroutine that proves possession of key to every client of l, until l is closed.
// Errors: CodeInternal if no certificate can be created for the key.
func Answer(l net.Listener, key crypto.Signer) error {
	now := time.Now()
	own := &x509.Certificate{SerialNumber: big.NewInt(1), NotBefore: now.Add(-joinerSkewMax), NotAfter: now.Add(time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, own, own, key.Public(), key)
	if err != nil {
		return warden.Recode(warden.CodeInternal, "creating a certificate to check the address", err)
	}
	cfg := &tls.Config{
		MinVersion: tls.VersionTLS13, SessionTicketsDisabled: true,
		Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}},
		// With this protocol name, another joining node that mistakes this host for a manager
		// learns that there is no manager here yet. Otherwise it would report a wrong root.
		NextProtos: []string{"warden-joining/1"},
	}
	go func() { // ends when l is closed
		room := make(chan struct{}, answersOnce)
		for {
			raw, err := l.Accept()
			if err != nil {
				return
			}
			select {
			case room <- struct{}{}:
			default:
				raw.Close()
				continue
			}
			go func() { // ends within reachMax
				defer func() { raw.Close(); <-room }()
				_ = raw.SetDeadline(time.Now().Add(reachMax))
				if c := tls.Server(raw, cfg); c.Handshake() == nil {
					// Wait for the client to close first, so that this port is not left in
					// TIME_WAIT.
					_, _ = c.Read(make([]byte, 1))
				}
			}()
		}
	}()
	return nil
}

// Reach checks that the joining node with the given key answers at its advertised address. Errors:
// CodeUnsupported.
func Reach(ctx context.Context, address string, keyHash [32]byte) error {
	op := "connecting to the new manager at " + address
	ctx, cancel := context.WithTimeout(ctx, reachMax)
	defer cancel()
	d := tls.Dialer{Config: &tls.Config{
		MinVersion: tls.VersionTLS13, SessionTicketsDisabled: true,
		InsecureSkipVerify: true, // VerifyConnection identifies the node by its key
		VerifyConnection: func(cs tls.ConnectionState) error {
			if len(cs.PeerCertificates) > 0 {
				if h, err := ca.KeyHash(cs.PeerCertificates[0].PublicKey); err == nil && h == keyHash {
					return nil
				}
			}
			return warden.Errorf(warden.CodeWrongKey, "", "another program answers there")
		},
	}}
	c, err := d.DialContext(ctx, "tcp", address)
	if err != nil {
		if ctx.Err() != nil {
			err = warden.Errorf(warden.CodeTimeout, "", "nothing answers within %s", reachMax)
		}
		return warden.Hint(warden.Recode(warden.CodeUnsupported, op, err),
			"the other managers must be able to connect to it: open its port in the firewall, or give the right address with --advertise-addr")
	}
	return c.Close()
}
