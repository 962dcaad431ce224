package door

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"net"
	"slices"
	"time"

	"warden"
	"warden/ca"
)

// Expect describes the manager that a client wants to reach.
type Expect struct {
	ca.Trust
	NodeID    string     // the manager's ID, so that no other manager can impersonate it
	KeyHashes [][32]byte // the pinned keys: those of the manager's current and next leaf
	Loose     bool       // also accept an unpinned key if its leaf is valid and its issuer trusted
	// AnyTime accepts a pinned key even if its leaf is not valid yet, because the clock of either
	// manager may be wrong or may have been wrong.
	AnyTime bool
	// Logged reports whether an unpinned key is in a newer record that is in the log but has not
	// been applied yet. Such a key is treated as pinned. Logged is called only if Loose is set and
	// the leaf would otherwise be refused. It may be nil.
	Logged func(key [32]byte) bool
}

// Dial connects to a door of a manager. During the handshake it verifies that the peer is the
// expected manager, has a chain to the root, and holds a pinned key or a successor of one. An
// expired leaf, or a leaf from a distrusted issuer or retired root, is accepted only if its key is
// pinned. This lets a cluster recover after a long shutdown.
//
// If the manager refuses this client, the first read fails rather than Dial. Errors:
// CodeUnavailable, CodeTimeout, CodeUnauthentic, CodeWrongKey, CodeWrongRole, CodeExpired,
// CodeClock.
func Dial(ctx context.Context, addr, door string, cert *tls.Certificate, want Expect) (*tls.Conn, error) {
	if cert == nil {
		return DialCurrent(ctx, addr, door, nil, want)
	}
	return DialCurrent(ctx, addr, door, func() *tls.Certificate { return cert }, want)
}

// DialCurrent is like Dial, but calls current for the certificate at the end of the handshake. A
// dial can take seconds, and a key that was replaced meanwhile would raise an alarm.
func DialCurrent(ctx context.Context, addr, door string, current func() *tls.Certificate, want Expect) (*tls.Conn, error) {
	op := "dialling " + addr
	ctx, cancel := context.WithTimeout(ctx, warden.HandshakeTimeout)
	defer cancel()
	// endUnheard configures the keepalive.
	raw, err := (&net.Dialer{Timeout: connectMax, KeepAlive: -1}).DialContext(ctx, "tcp", addr)
	if err == nil {
		if err = endUnheard(raw); err != nil {
			raw.Close()
		}
	}
	if err != nil {
		if ctx.Err() != nil || timedOut(err) {
			return nil, warden.Recode(warden.CodeTimeout, op, err)
		}
		return nil, warden.Recode(warden.CodeUnavailable, op, err)
	}
	limitBacklog(raw, door)
	var shown ca.Presented
	cfg := &tls.Config{
		MinVersion:             tls.VersionTLS13,
		NextProtos:             []string{door},
		SessionTicketsDisabled: true,
		// VerifyConnection does all verification. It checks the node ID, role, key and chain
		// instead of a host name.
		InsecureSkipVerify: true,
		VerifyConnection: func(cs tls.ConnectionState) error {
			shown = want.Read(cs.PeerCertificates)
			return want.verify(shown)
		},
	}
	if want.Root != nil {
		cfg.ServerName = ca.RootName(sha256.Sum256(want.Root.Raw))
	}
	// crypto/tls calls GetClientCertificate after VerifyConnection has set shown
	if current != nil {
		cfg.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			if cert := current(); cert != nil {
				return want.present(*cert, shown.Root), nil
			}
			return &tls.Certificate{}, nil
		}
	}
	if door == warden.DoorNode {
		raw = &wire{TCPConn: raw.(*net.TCPConn)}
	}
	conn := tls.Client(raw, cfg)
	// The handshake runs in its own goroutine, so that its large stack is freed when it ends.
	done := make(chan error, 1)
	go func() { // ends with ctx at the latest
		growStack()
		done <- conn.HandshakeContext(ctx)
	}()
	if err := <-done; err != nil {
		raw.Close()
		if warden.CodeOf(err) == warden.CodeInternal {
			err = warden.Recode(warden.CodeUnavailable, "", err)
		}
		return nil, warden.Wrap(op, err)
	}
	return conn, nil
}

// present returns the client's certificate for a manager whose own chain ends in root. If that root
// is older than the client's, it appends the handovers that the manager needs.
func (want Expect) present(own tls.Certificate, root *x509.Certificate) *tls.Certificate {
	if handovers, _ := want.Handovers(ca.RootName(sha256.Sum256(root.Raw)), own.Certificate); len(handovers) > 0 {
		own.Certificate = slices.Concat(own.Certificate, handovers)
	} else if n := len(own.Certificate); n > 2 {
		// omit the root: the manager has it, and would keep a copy for each connection
		own.Certificate = own.Certificate[:n-1]
	}
	return &own
}

func (want Expect) verify(shown ca.Presented) error {
	const op = "verifying manager"
	now := time.Now()
	id, err := shown.Verify(now, everExpired)
	// only an authentic leaf gets this code
	if want.AnyTime && warden.CodeOf(err) == warden.CodeClock {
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
