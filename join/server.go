package join

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"log/slog"
	"net"
	"net/netip"
	"time"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/advertise"
	"warden/api"
	"warden/ca"
	"warden/tokens"
)

// Admission is a request to join that has proven its token and that the token's rule admits.
type Admission struct {
	TokenID string
	CSR     []byte  // a valid CSR; only its public key may be used (I1)
	Parsed  *ca.CSR // the parsed CSR, so that ca.Authority.Vet need not verify it again
	// KeyHash is the SHA-256 of the CSR's SubjectPublicKeyInfo. Together with TokenID it identifies
	// a repeated join.
	KeyHash      [32]byte
	Hostname     string // as claimed by the joining node; unverified
	IP           netip.Addr
	Advertise    string // host:port for a manager; empty for a worker
	Availability api.Availability
	Version      string
	ApplyVersion uint32   // see warden.ApplyVersion
	Answers      bool     // the joining node runs Answer, so Reach can check its address
	Withdraw     bool     // asks Admit to undo the join, and to confirm that in the grant
	GuardPin     [32]byte // the pin of a host that joins a guarded zone; otherwise zero
	KeptGuardPin [32]byte // a second pin that the host's chain must contain, or zero
	// asks Admit to approve an existing node, and to confirm that in the grant
	Approve bool
	Login   bool // the key is an operator's; such a request goes to Server.Login
}

// Server serves the join door. Set its fields before the first call of Serve. Safe for concurrent
// use.
type Server struct {
	// Admit commits the node, issues its leaf, and returns the grant. It must be idempotent for
	// each pair of TokenID and KeyHash. Only Admit counts a token's uses, as part of the commit. It
	// is called even for a used-up token, because the request may repeat a join whose reply was
	// lost. It returns CodeUsedUp if the request is not such a repeat, and CodeUnavailable if no
	// leader is reachable.
	Admit func(ctx context.Context, a Admission) (*api.JoinGrant, error)
	// Login uses up an invitation, records the operator's key, and returns the grant. It is called
	// for every login that has proven its token, and must check the token's rule itself, because a
	// repeated login succeeds even if the invitation has ended meanwhile. If Login is nil, logins
	// are refused.
	Login func(ctx context.Context, a Admission) (*api.JoinGrant, error)
	// OIDC answers a request about an ID token, and checks that token itself. It calls proven once
	// the token is verified, and gives up if proven fails. If OIDC is nil, such requests are
	// refused.
	OIDC func(ctx context.Context, a Admission, r *api.OIDCRequest, proven func() error) (*api.JoinGrant, error)
	// InvitationRefused is called for each refused request that has proven an invitation, whether
	// the request was a login or a join. It may be nil.
	InvitationRefused func(a Admission, err error)
	// Token looks up the key and the rule of a token in the replicated state.
	Token func(id string) (key [32]byte, rule tokens.Rule, ok bool)
	// CatchUp waits until Token knows every token that has been minted. It is called before a token
	// is refused as unknown, because the client then tries no other manager. It may be nil.
	CatchUp func(context.Context) error
	// Now is the clock for checking clock skew and the rules of tokens. If it is nil, time.Now is
	// used.
	Now func() time.Time
	// Limiter limits attempts. If it is nil, the server applies no limit.
	Limiter *Limiter
	Logger  *slog.Logger
}

var errOutOfDate = warden.Hint(
	warden.Errorf(warden.CodeUnavailable, "", "this manager does not accept the token, but may be out of date, because no leader answers"),
	"try again, or name another manager")

// attempt is one connection at the door.
type attempt struct {
	conn    *tls.Conn
	a       Admission // filled in as the request is checked
	key     [32]byte  // the token's key, set once the proof is verified
	export  []byte
	proven  bool // the limiter counts this attempt as proven
	invited bool // the proven token is an invitation
	reached bool // Admit was called, so an error may be the manager's fault, and the node may exist
}

// Serve reads one request, answers it, and closes the connection. The exchange must finish within
// JoinTimeout, and the request must begin within HandshakeTimeout. Serve returns early if ctx ends.
// It returns the error that it sent to the client, or the error that prevented an answer. That
// error has already been logged.
func (s *Server) Serve(ctx context.Context, conn *tls.Conn) error {
	// Close sends TLS's close_notify. Without it, a client that reads to the end may get a reset.
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, warden.JoinTimeout)
	defer cancel()
	defer context.AfterFunc(ctx, func() { conn.NetConn().Close() })()
	conn.SetReadDeadline(time.Now().Add(warden.HandshakeTimeout))
	t := &attempt{conn: conn, a: Admission{IP: remoteIP(conn)}}
	if s.Limiter == nil {
		return s.answer(ctx, t)
	}
	if err := s.Limiter.begin(t.a.IP, time.Now()); err != nil {
		return s.refuse(t, err)
	}
	err := s.answer(ctx, t)
	s.Limiter.end(t.a.IP, time.Now(), t.proven, t.countsAsFailure(err))
	return err
}

// countsAsFailure reports whether an attempt that has ended with err counts against its address.
// The manager's own limits and faults do not count.
func (t *attempt) countsAsFailure(err error) bool {
	code := warden.CodeOf(err)
	if err == nil || code == warden.CodeLimited {
		return false
	}
	if t.reached {
		return code.Refusal()
	}
	return true
}

// answer handles the request, and sends either a grant with its MAC or a refusal.
func (s *Server) answer(ctx context.Context, t *attempt) error {
	grant, err := s.judge(ctx, t)
	if err != nil {
		if t.invited && s.InvitationRefused != nil && !api.Transient(err) {
			s.InvitationRefused(t.a, err)
		}
		return s.refuse(t, err)
	}
	body, err := proto.MarshalOptions{Deterministic: true}.Marshal(grant)
	if err != nil {
		return s.refuse(t, warden.Errorf(warden.CodeInternal, "marshalling grant", "%w", err))
	}
	if len(body) > grantMax {
		return s.refuse(t, warden.Errorf(warden.CodeInternal, "marshalling grant", "%d bytes; the limit is %d", len(body), grantMax))
	}
	err = writeFrame(t.conn, &api.JoinReply{Grant: body, Mac: tokens.ProveGrant(t.key, t.export, body)}, warden.JoinReplyMax)
	about := []any{"node_id", grant.GetNodeId(), "role", grant.GetRole().Word(), "zone", grant.GetZone(),
		"remote_ip", t.a.IP, "token_id", t.a.TokenID, "hostname", t.a.Hostname}
	if t.a.Login {
		about = []any{"operator", grant.GetOperator().GetName(), "remote_ip", t.a.IP, "token_id", t.a.TokenID}
	}
	if err != nil {
		s.Logger.Warn("failed to send the reply to a join", append(about, "error", err)...)
		return err
	}
	switch {
	case grant.GetOidcIssuer() != nil: // Anybody may ask.
	case t.a.Login:
		s.Logger.Info("logged an operator in", about...)
	case grant.GetApproved():
		s.Logger.Info("approved a node by its token", about...)
	case grant.GetWithdrawn():
		s.Logger.Info("took a join back", about...)
	default:
		s.Logger.Info("admitted node", about...)
	}
	return nil
}

// refuse logs err, sends it as the reply, and returns it. The details of an internal error go only
// to the log. A failure to send the reply is ignored.
func (s *Server) refuse(t *attempt, err error) error {
	code := warden.CodeOf(err)
	level := slog.LevelWarn
	if code == warden.CodeLimited { // anybody could flood the log with these
		level = slog.LevelDebug
	}
	message := "refused join"
	if t.a.Login {
		message = "refused a login"
	}
	s.Logger.Log(context.Background(), level, message, "remote_ip", t.a.IP, "token_id", t.a.TokenID, "hostname", t.a.Hostname, "code", code, "error", err)
	detail := api.Detail(err)
	if code == warden.CodeInternal {
		detail.Text, detail.Hint = "the manager failed", "its log says why"
	}
	detail.TimeNs = s.now().UnixNano()
	writeFrame(t.conn, &api.JoinReply{Error: detail}, warden.JoinReplyMax)
	return err
}

// judge reads the request, runs all checks with the cheapest first, and then calls Admit.
func (s *Server) judge(ctx context.Context, t *attempt) (*api.JoinGrant, error) {
	r, err := s.receive(ctx, t)
	if err != nil {
		return nil, err
	}
	if r.Oidc != nil {
		return s.loginOIDC(ctx, t, r)
	}
	t.a.TokenID, t.a.Hostname, t.a.Availability, t.a.Version = r.TokenId, r.Hostname, r.Availability, r.Version
	t.a.ApplyVersion, t.a.Answers, t.a.Withdraw, t.a.Approve = max(1, r.ApplyVersion), r.Answers, r.Withdraw, r.Approve
	copy(t.a.GuardPin[:], r.GuardPin)
	copy(t.a.KeptGuardPin[:], r.KeptGuardPin)
	t.a.Login = r.Login
	rule, err := s.prove(t, r)
	if err != nil && s.CatchUp != nil {
		if s.CatchUp(ctx) != nil {
			return nil, errOutOfDate
		}
		rule, err = s.prove(t, r)
	}
	if err != nil {
		return nil, err
	}
	if s.Limiter != nil {
		if err := s.Limiter.proven(t.a.IP); err != nil {
			return nil, err
		}
		t.proven = true
	}
	t.invited = rule.Operator != ""
	if r.Login {
		return s.login(ctx, t, r)
	}
	now := s.now()
	if theirs := time.Unix(0, r.TimeNs); theirs.Sub(now).Abs() > joinerSkewMax {
		return nil, warden.Hint(warden.Errorf(warden.CodeClock, "comparing clocks", "the clock of the joining host is %s the manager's, and the limit is %s: the joining host's says %s, the manager's says %s",
			warden.FormatSkew(theirs.Sub(now)), joinerSkewMax, warden.FormatTime(theirs), warden.FormatTime(now)), "set the clocks of both hosts (NTP), then join again")
	}
	used := rule.Admit(tokens.Attempt{Hostname: r.Hostname, IP: t.a.IP, Now: now})
	if used != nil && warden.CodeOf(used) != warden.CodeUsedUp {
		return nil, used
	}
	csr, err := ca.ParseCSR(r.Csr)
	if err != nil {
		return nil, err
	}
	t.a.CSR, t.a.Parsed, t.a.KeyHash = r.Csr, csr, csr.KeyHash
	if rule.Role == ca.RoleManager && !r.Approve {
		if r.Advertise == "" {
			return nil, warden.Hint(warden.Errorf(warden.CodeInvalid, "admitting the node", "the token is for a manager, but a node joins by itself only as a worker"),
				"use a token from `wardenctl swarm join-token worker`, or join with `wardenctl swarm join`")
		}
		t.a.Advertise, err = advertise.Host{Seen: t.a.IP}.Address(r.Advertise)
		if err != nil {
			return nil, err
		}
	}
	t.reached = true
	grant, err := s.Admit(ctx, t.a)
	switch {
	case used != nil && warden.CodeOf(err) == warden.CodeUsedUp:
		return nil, used // the same error, but with a hint
	case err != nil:
		return nil, err
	case grant == nil:
		return nil, warden.Errorf(warden.CodeInternal, "admitting", "there is no grant")
	}
	return grant, nil
}

// receive checks the connection, derives its exporter secret, and reads the request.
func (s *Server) receive(ctx context.Context, t *attempt) (*api.JoinRequest, error) {
	if err := t.conn.HandshakeContext(ctx); err != nil {
		return nil, network("shaking hands", err)
	}
	cs := t.conn.ConnectionState()
	if err := checkDoor(&cs); err != nil {
		return nil, err
	}
	var err error
	t.export, err = exporter(&cs)
	if err != nil {
		return nil, err
	}
	n, err := readLength(t.conn, warden.JoinFrameMax)
	if err != nil {
		return nil, err
	}
	t.conn.SetReadDeadline(time.Now().Add(warden.JoinTimeout - warden.HandshakeTimeout))
	body, err := readBody(t.conn, n)
	if err != nil {
		return nil, err
	}
	return ParseRequest(body)
}

// prove looks up the token and checks the proof. For an unknown token it checks the proof against a
// random key, so that the time taken and the error are the same as for a wrong secret.
func (s *Server) prove(t *attempt, r *api.JoinRequest) (tokens.Rule, error) {
	var nobody [32]byte
	rand.Read(nobody[:]) // never fails
	key, rule, ok := s.Token(r.TokenId)
	if !ok {
		key = nobody
	}
	if proven := tokens.CheckProof(key, t.export, r.Csr, r.Proof); !proven || !ok {
		if r.Login {
			return tokens.Rule{}, errUnknownInvitation
		}
		return tokens.Rule{}, warden.Hint(warden.Errorf(warden.CodeUnknownToken, "proving the token", "this cluster has no such token, or the token's secret is wrong"),
			"copy the whole token again, or create a new one on a manager: wardenctl swarm join-token")
	}
	t.key = key
	return rule, nil
}

func (s *Server) now() time.Time {
	if s.Now != nil {
		return s.Now()
	}
	return time.Now()
}

func remoteIP(conn *tls.Conn) netip.Addr {
	if a, ok := conn.RemoteAddr().(*net.TCPAddr); ok {
		return a.AddrPort().Addr().Unmap().WithZone("")
	}
	// ap is zero if the remote address is not an IP address with a port.
	ap, _ := netip.ParseAddrPort(conn.RemoteAddr().String())
	return ap.Addr().Unmap().WithZone("")
}
