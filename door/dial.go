package door

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"slices"
	"time"

	"warden"
	"warden/ca"
)

// Expect says whom a dialler wants to reach.
type Expect struct {
	ca.Trust
	NodeID    string     // the manager's ID: no manager can pass for another
	KeyHashes [][32]byte // of its current and next leaf: the pin
	Loose     bool       // a key outside the pin passes, while its leaf is valid and its issuer trusted
	AnyTime   bool       // a pinned key also passes with a leaf that is not valid yet, because the clock of either manager may be wrong or may have been
	// Logged reports whether a key outside the pin is in a newer record that has not been applied yet. Such a key is as good as a pinned one. It is asked only where
	// a Loose dialler would refuse the leaf. nil: there is none.
	Logged func(key [32]byte) bool
}

// Dial connects to a manager's door and verifies in the handshake that the answering side is the expected manager, under
// the root, with a pinned key or a successor of one. A leaf past its end, or of an issuer or root that counts no more, passes only where its key is pinned (a
// cluster that was off for long must come back). Errors: CodeUnavailable, CodeTimeout, CodeUnauthentic, CodeWrongKey, CodeWrongRole, CodeExpired, CodeClock.
// A refusal by the other side shows at the first read.
func Dial(ctx context.Context, addr, door string, cert *tls.Certificate, want Expect) (*tls.Conn, error) {
	op := "dialling " + addr
	ctx, cancel := context.WithTimeout(ctx, warden.HandshakeTimeout)
	defer cancel()
	raw, err := (&net.Dialer{Timeout: connectMax}).DialContext(ctx, "tcp", addr)
	if err == nil {
		if err = endUnheard(raw); err != nil {
			raw.Close()
		}
	}
	if err != nil {
		if nerr, isNet := errors.AsType[net.Error](err); ctx.Err() != nil || isNet && nerr.Timeout() {
			return nil, warden.Recode(warden.CodeTimeout, op, err)
		}
		return nil, warden.Recode(warden.CodeUnavailable, op, err)
	}
	var shown ca.Presented
	cfg := &tls.Config{
		MinVersion:             tls.VersionTLS13,
		NextProtos:             []string{door},
		SessionTicketsDisabled: true,
		InsecureSkipVerify:     true, // VerifyConnection is the whole of it: node ID, role, key and chain instead of a host name
		VerifyConnection: func(cs tls.ConnectionState) error {
			shown = want.Read(cs.PeerCertificates)
			return want.verify(shown)
		},
	}
	if want.Root != nil {
		cfg.ServerName = ca.RootName(sha256.Sum256(want.Root.Raw))
	}
	if cert != nil { // crypto/tls asks for it after VerifyConnection
		cfg.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return want.present(*cert, shown.Root), nil
		}
	}
	conn := tls.Client(raw, cfg)
	if err := conn.HandshakeContext(ctx); err != nil {
		raw.Close()
		if warden.CodeOf(err) == warden.CodeInternal {
			err = warden.Recode(warden.CodeUnavailable, "", err)
		}
		return nil, warden.Wrap(op, err)
	}
	return conn, nil
}

// present returns the certificate as a manager under the root needs it: with handovers if that root is an older one.
func (want Expect) present(own tls.Certificate, root *x509.Certificate) *tls.Certificate {
	if handovers, _ := want.Handovers(ca.RootName(sha256.Sum256(root.Raw)), own.Certificate); len(handovers) > 0 {
		own.Certificate = slices.Concat(own.Certificate, handovers)
	} else if n := len(own.Certificate); n > 2 { // leaf, issuing CA, root: the manager has the root, and would keep a copy for each connection
		own.Certificate = own.Certificate[:n-1]
	}
	return &own
}

func (want Expect) verify(shown ca.Presented) error {
	const op = "verifying manager"
	now := time.Now()
	id, err := shown.Verify(now, everExpired)
	if want.AnyTime && warden.CodeOf(err) == warden.CodeClock { // said of authentic leaves only
		id, err = shown.Verify(shown.Chain[0].NotAfter, 0)
	}
	if err != nil {
		return err
	}
	switch {
	case id.Role != ca.RoleManager:
		return warden.Errorf(warden.CodeWrongRole, op, "node %s has the certificate of a %s", id.NodeID, id.Role)
	case want.NodeID != "" && id.NodeID != want.NodeID:
		return warden.Errorf(warden.CodeUnauthentic, op, "node %s answers where %s was expected", id.NodeID, want.NodeID)
	case shown.Succeeds(want.KeyHashes, id.KeyHash):
		return nil
	case !want.Loose:
		return warden.Errorf(warden.CodeWrongKey, op, "node %s presents a key that is not the recorded one", id.NodeID)
	}
	if err = shown.Current(now); err != nil && want.Logged != nil && want.Logged(id.KeyHash) {
		return nil
	}
	return err
}
