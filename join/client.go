package join

import (
	"bufio"
	"bytes"
	"context"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/ca"
	"warden/internal/state/hostname"
	"warden/tokens"
)

// Request describes the joining node. Key never leaves this host (I3); only a CSR for it is sent.
type Request struct {
	Key      crypto.Signer
	Hostname string
	// Advertise is host:port, or :port to use the IP address that the manager sees. Only a manager
	// needs it. If it is empty, a manager's token is refused.
	Advertise    string
	Availability api.Availability
	Version      string
	Answers      bool // the caller is running Answer at the advertised address
	// Approve uses the token to approve an existing node, whose key is Key, instead of adding a
	// node. The grant then has no chain.
	Approve  bool
	GuardPin [32]byte // zero unless the host is guarded
	// KeptGuardPin is the pin that a guarded host has from before this join, or zero.
	KeptGuardPin [32]byte
	withdraw     bool
	login        bool
	oidc         *api.OIDCRequest
}

// Dialer opens a TCP connection to a manager.
type Dialer func(ctx context.Context, addr string) (net.Conn, error)

// Join asks the manager at addr for an identity. It waits at most JoinTimeout, and does not retry
// after a failure. If dial is nil, Join uses a net.Dialer.
//
// The returned grant is authentic. It comes from a manager that knows t and has a chain to the root
// that t pins. Its leaf is for req.Key and for the ID, role, zone and cluster that the grant names.
//
// Errors: CodeWrongRoot; CodeWrongRole if the answering node is not a manager; CodeUnauthentic;
// CodeWrongCluster; CodeExpired and CodeClock if the manager's leaf is not valid or the clocks
// differ; CodeUnavailable and CodeTimeout if nobody answers; any error with which the manager
// refuses. After CodeTimeout the node may or may not have been created. It is safe to retry with
// the same key.
func Join(ctx context.Context, addr string, t tokens.Token, req Request, dial Dialer) (*api.JoinGrant, error) {
	if err := hostname.Check(req.Hostname); err != nil {
		return nil, warden.Wrap("joining", err)
	}
	return join(ctx, addr, t, req, dial)
}

// Withdraw undoes the join that was made with this token and key. Any manager can do it. The node's
// record is removed, and the token gets its use back. Withdraw fails if the node has ever had a
// session.
func Withdraw(ctx context.Context, addr string, t tokens.Token, req Request, dial Dialer) error {
	req.withdraw = true
	_, err := join(ctx, addr, t, req, dial)
	return err
}

// join makes one attempt.
func join(ctx context.Context, addr string, t tokens.Token, req Request, dial Dialer) (*api.JoinGrant, error) {
	op := "joining through " + addr
	grant, manager, err := ask(ctx, addr, t, req, dial)
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	if req.withdraw {
		if !grant.GetWithdrawn() {
			return nil, warden.Errorf(warden.CodeInvalid, op, "the grant does not confirm that the join was taken back")
		}
		return grant, nil
	}
	if req.Approve {
		if !grant.GetApproved() {
			return nil, warden.Errorf(warden.CodeInvalid, op, "the grant does not confirm the approval")
		}
		return grant, nil
	}
	if err := checkGrant(grant, manager, req.Key.Public()); err != nil {
		return nil, warden.Wrap(op, err)
	}
	return grant, nil
}

// shown holds the certificates of a verified manager.
type shown struct {
	certs []*x509.Certificate // the certificates from the handshake, leaf first
	root  *x509.Certificate   // the root that the token pins
}

// parseChain is like ca.ParseChain, but does not parse the manager's own CAs again.
func (s *shown) parseChain(ders [][]byte) ([]*x509.Certificate, error) {
	cas := s.certs[1:]
	if len(ders) == 0 || !slices.EqualFunc(ders[1:], cas, func(der []byte, c *x509.Certificate) bool {
		return len(der) <= warden.CertBytesMax && bytes.Equal(der, c.Raw)
	}) {
		return ca.ParseChain(ders)
	}
	leaf, err := ca.ParseChain(ders[:1])
	return append(leaf, cas...), err
}

// ask sends one request over a new connection. It returns the grant, whose MAC it has checked, and
// the manager's certificates.
func ask(ctx context.Context, addr string, t tokens.Token, req Request, dial Dialer) (*api.JoinGrant, *shown, error) {
	ctx, cancel := context.WithTimeout(ctx, warden.JoinTimeout)
	defer cancel()
	if _, err := ca.KeyHash(req.Key.Public()); err != nil {
		return nil, nil, err
	}
	if dial == nil {
		dial = func(ctx context.Context, addr string) (net.Conn, error) {
			// JoinTimeout limits the connection, so it needs no keepalive.
			return (&net.Dialer{KeepAlive: -1}).DialContext(ctx, "tcp", addr)
		}
	}
	raw, err := dial(ctx, addr)
	if err != nil {
		return nil, nil, warden.Hint(network("dialling", err), "check the address, and that a manager listens there")
	}
	defer raw.Close() // No TLS alert is needed: the manager reads nothing after the request.
	defer context.AfterFunc(ctx, func() { raw.SetDeadline(time.Unix(1, 0)) })()

	// The CSR is signed while the handshake waits for the manager.
	sign := sync.OnceValues(func() ([]byte, error) { return ca.NewCSR(req.Key) })
	turns := &turnConn{Conn: raw, in: bufio.NewReader(raw), meanwhile: func() { sign() }}
	defer turns.flush() // Send the TLS alert that a failed handshake has buffered.
	conn, root, err := shake(ctx, turns, t.RootHash)
	if req.login && warden.CodeOf(err) == warden.CodeWrongRoot {
		err = errOtherRoot
	} else if req.oidc != nil && warden.CodeOf(err) == warden.CodeWrongRoot {
		err = errOtherRootHash
	}
	if err != nil {
		return nil, nil, err
	}
	csr, err := sign()
	if err != nil {
		return nil, nil, err
	}
	grant, err := exchange(conn, t, req, csr)
	certs := conn.ConnectionState().PeerCertificates
	// If the manager has a newer root, the token is unknown because the cluster has dropped it
	// along with the old root.
	if warden.CodeOf(err) == warden.CodeUnknownToken && !(ca.Trust{Root: root}).Read(certs).Root.Equal(root) {
		err = warden.Hint(warden.Errorf(warden.CodeWrongRoot, "", "the root CA that the token names was replaced"), "create a new token on a manager: wardenctl swarm join-token")
		if req.login {
			err = errRootReplaced
		}
	}
	return grant, &shown{certs, root}, err
}

// shake performs the TLS handshake, which verifies the manager, and returns the pinned root.
func shake(ctx context.Context, raw net.Conn, pin [32]byte) (*tls.Conn, *x509.Certificate, error) {
	const op = "verifying the manager"
	var root *x509.Certificate
	var verdict error
	conn := tls.Client(raw, &tls.Config{
		MinVersion:             tls.VersionTLS13,
		NextProtos:             []string{warden.DoorJoin},
		ServerName:             ca.RootName(pin),
		SessionTicketsDisabled: true,
		// Host names and the system's roots do not apply here. VerifyConnection verifies the
		// manager.
		InsecureSkipVerify: true,
		VerifyConnection: func(cs tls.ConnectionState) error {
			root, verdict = verifyManager(cs.PeerCertificates, pin)
			return verdict
		},
	})
	if err := conn.HandshakeContext(ctx); err != nil {
		if verdict != nil {
			return nil, nil, warden.Wrap(op, verdict)
		}
		if ctx.Err() != nil {
			err = ctx.Err()
		}
		return nil, nil, warden.Hint(network("shaking hands", err), "check the address and that it is a manager's")
	}
	cs := conn.ConnectionState()
	if err := checkDoor(&cs); err != nil {
		return nil, nil, err
	}
	return conn, root, nil
}

// verifyManager finds the pinned root among the presented certificates and verifies the leaf under
// it, or under the root that has replaced it (I2).
func verifyManager(chain []*x509.Certificate, pin [32]byte) (*x509.Certificate, error) {
	root, err := ca.FindPinned(chain, pin)
	if err != nil {
		return nil, err
	}
	id, err := ca.Trust{Root: root}.Read(chain).Verify(time.Now(), 0)
	if err != nil {
		return nil, err
	}
	if id.Role != ca.RoleManager {
		return nil, warden.Hint(warden.Errorf(warden.CodeWrongRole, "", "node %s answered, but it is a %s", id.NodeID, id.Role),
			"give the address of a manager; if this is a manager's address, a worker may be posing as the manager")
	}
	return root, nil
}

// exchange sends the request and returns the grant. It checks the grant's MAC before parsing the
// grant.
func exchange(conn *tls.Conn, t tokens.Token, req Request, csr []byte) (*api.JoinGrant, error) {
	cs := conn.ConnectionState()
	export, err := exporter(&cs)
	if err != nil {
		return nil, err
	}
	var key [32]byte // A login with an ID token has none.
	if req.oidc == nil {
		key = t.Key()
	}
	err = writeFrame(conn, &api.JoinRequest{
		TokenId: t.ID, Csr: csr, Proof: tokens.Prove(key, export, csr), Hostname: req.Hostname, Advertise: req.Advertise,
		Availability: req.Availability, TimeNs: time.Now().UnixNano(), Version: req.Version, ApplyVersion: warden.ApplyVersion,
		Answers: req.Answers, Withdraw: req.withdraw, Approve: req.Approve, Login: req.login, GuardPin: req.pin(),
		KeptGuardPin: req.keptPin(), Oidc: req.oidc,
	}, warden.JoinFrameMax)
	if err != nil {
		return nil, err
	}
	n, err := readLength(conn, warden.JoinReplyMax)
	if err != nil {
		return nil, err
	}
	body, err := readBody(conn, n)
	if err != nil {
		return nil, err
	}
	reply := new(api.JoinReply)
	if err := proto.Unmarshal(body, reply); err != nil {
		return nil, warden.Errorf(warden.CodeInvalid, "parsing join reply", "it is not a JoinReply")
	}
	if reply.Error != nil {
		return nil, refusal(reply.Error)
	}
	if req.oidc == nil && !tokens.CheckGrant(key, export, reply.Grant, reply.Mac) {
		return nil, warden.Hint(warden.Errorf(warden.CodeUnauthentic, "checking the grant", "the manager has not proven that it holds the token"),
			"do not use this token again: revoke it, and find out who answers at this address")
	}
	grant := new(api.JoinGrant)
	if err := proto.Unmarshal(reply.Grant, grant); err != nil {
		return nil, warden.Errorf(warden.CodeInvalid, "parsing the grant", "it is not a JoinGrant")
	}
	for i, text := range grant.Warnings {
		grant.Warnings[i] = printable(text)
	}
	return grant, nil
}

// refusal converts the manager's refusal into an error, without characters that could confuse a
// terminal.
func refusal(d *api.ErrorDetail) error {
	err := (&api.ErrorDetail{Code: printable(d.GetCode()), Text: printable(d.GetText()), Hint: printable(d.GetHint())}).Err()
	return warden.Hint(answered{err}, warden.HintOf(err))
}

// answered marks an error that a verified manager has sent.
type answered struct{ error }

func (a answered) Unwrap() error { return a.error }

// Refused reports whether a verified manager has sent the error of Join or Login. Any host can
// cause the other errors, including some with the same codes.
func Refused(err error) bool { return errors.As(err, new(answered)) }

// Final reports whether the error of Join or Login is a refusal that every manager would repeat.
func Final(err error) bool {
	switch warden.CodeOf(err) {
	case warden.CodeUnknownToken, warden.CodeExpired, warden.CodeUsedUp, warden.CodeRevoked, warden.CodeBinding, warden.CodeInvalid, warden.CodeClock, warden.CodeTooLarge:
		return Refused(err)
	}
	return false
}

func printable(s string) string {
	if len(s) > textMax {
		s = s[:textMax]
	}
	return strings.Map(func(r rune) rune {
		if r == unicode.ReplacementChar || !unicode.IsPrint(r) {
			return -1
		}
		return r
	}, s)
}

// checkGrant checks that the grant's leaf is for the key pub, verifies under the pinned root or its
// successor, and agrees with the grant's other fields.
func checkGrant(g *api.JoinGrant, manager *shown, pub crypto.PublicKey) error {
	const op = "checking the grant"
	root := manager.root
	chain, err := manager.parseChain(g.GetChain())
	if err != nil {
		return warden.Wrap(op, err)
	}
	if last := chain[len(chain)-1]; g.GetManagers().Leads(root.Raw, last.Raw) {
		root = last
	}
	id, err := ca.Verify(chain, root, ca.VerifyOptions{Now: time.Now()})
	if err != nil {
		return warden.Wrap(op, err)
	}
	hash, err := ca.KeyHash(pub)
	if err != nil {
		return warden.Wrap(op, err)
	}
	if id.KeyHash != hash {
		return warden.Errorf(warden.CodeWrongKey, op, "the leaf is for another key")
	}
	if id.NodeID != g.NodeId || id.Role != g.Role.Word() || id.Zone != g.Zone || id.ClusterID != g.ClusterId {
		return warden.Errorf(warden.CodeUnauthentic, op, "the leaf and the grant name different nodes, roles, zones or clusters")
	}
	if last := chain[len(chain)-1]; !last.Equal(root) {
		return warden.Errorf(warden.CodeWrongRoot, op, "the chain does not end with the pinned root")
	}
	lock := g.GetLock()
	if id.Role == ca.RoleManager && lock == nil {
		return warden.Errorf(warden.CodeInvalid, op, "it does not say whether autolock is on")
	}
	if lock.GetAutolock() && len(lock.GetRecipient()) != 32 {
		return warden.Errorf(warden.CodeInvalid, op, "autolock is on, but the unlock recipient is malformed")
	}
	return nil
}

// pin returns the value of JoinRequest.guard_pin.
func (r Request) pin() []byte {
	if r.GuardPin == [32]byte{} {
		return nil
	}
	return r.GuardPin[:]
}

// keptPin returns the value of JoinRequest.kept_guard_pin.
func (r Request) keptPin() []byte {
	if r.KeptGuardPin == [32]byte{} || r.KeptGuardPin == r.GuardPin {
		return nil
	}
	return r.KeptGuardPin[:]
}
