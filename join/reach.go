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

// Before a manager admits another one it looks whether that can be reached: the joiner answers at its port already, and proves the key that it
// joins with. Nothing else is said there.

const (
	reachMax    = 5 * time.Second // for the connection and the handshake
	answersOnce = 16              // handshakes of a joiner at once
)

// Answer has the joiner prove its key to whoever connects, until l is closed. Errors: CodeInternal where the key makes no certificate.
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
		NextProtos:   []string{"warden-joining/1"}, // so another joiner that takes this host for a manager learns that there is none yet, not that the root is a wrong one
	}
	go func() { // ends with l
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
					_, _ = c.Read(make([]byte, 1)) // the other side closes, so that the port is free at once
				}
			}()
		}
	}()
	return nil
}

// Reach wants the joiner that has the key to answer at its advertised address. Errors: CodeUnsupported.
func Reach(ctx context.Context, address string, keyHash [32]byte) error {
	op := "connecting to the new manager at " + address
	ctx, cancel := context.WithTimeout(ctx, reachMax)
	defer cancel()
	d := tls.Dialer{Config: &tls.Config{
		MinVersion: tls.VersionTLS13, SessionTicketsDisabled: true,
		InsecureSkipVerify: true, // the key says who it is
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
