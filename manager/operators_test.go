package manager

import (
	"context"
	"crypto"
	"crypto/tls"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	"warden"
	"warden/api"
	"warden/audit"
	"warden/ca"
	"warden/door"
	"warden/join"
	"warden/liveness"
	"warden/store/auditlog"
	"warden/tokens"
)

// asRoot returns the API of the first manager as root at its socket gets it.
func (c *cluster) asRoot() api.ControlServer {
	return c.first.m.control.As(&api.Actor{Kind: "uid", Name: "0", Via: c.first.id})
}

// invite invites an operator with a role, in the default zone if the role needs a zone.
func (c *cluster) invite(name, role string, change ...func(*api.InviteOperatorRequest)) tokens.Token {
	c.t.Helper()
	r := &api.InviteOperatorRequest{Name: name, Grants: []*api.Grant{{Role: role}}}
	if role == "viewer" {
		r.Grants[0].Zones = []string{warden.DefaultZone}
	}
	for _, f := range change {
		f(r)
	}
	reply := must[*api.InviteOperatorReply](c.t)(c.asRoot().InviteOperator(c.t.Context(), r))
	return must[tokens.Token](c.t)(tokens.ParseInvitation(reply.Invitation))
}

func (c *cluster) newKey() crypto.Signer { return must[crypto.Signer](c.t)(ca.NewKey()) }

func (c *cluster) tryLogin(at *host, invitation tokens.Token, key crypto.Signer) (grant *api.JoinGrant, err error) {
	err = attempt(c.t, "a login is answered", func() (err error) {
		grant, err = join.Login(c.t.Context(), at.address, invitation, key, nil)
		return err
	})
	return grant, err
}

// login logs in at the first manager, and returns the new key.
func (c *cluster) login(invitation tokens.Token) crypto.Signer {
	c.t.Helper()
	key := c.newKey()
	must[*api.JoinGrant](c.t)(c.tryLogin(c.first, invitation, key))
	return key
}

// connect returns a client for the operators' door. It dials only once, so that a test notices when
// the connection has ended.
func (c *cluster) connect(to *host, key crypto.Signer, more ...grpc.DialOption) *grpc.ClientConn {
	cert := must[*tls.Certificate](c.t)(door.SelfSigned(key))
	var dialled atomic.Bool
	cc := must[*grpc.ClientConn](c.t)(grpc.NewClient("passthrough:///manager", append(more, grpc.WithTransportCredentials(door.Credentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			if dialled.Swap(true) {
				return nil, net.ErrClosed
			}
			return door.Dial(ctx, to.address, warden.DoorControl, cert, door.Expect{Trust: ca.Trust{Root: c.root}, NodeID: to.id, Loose: true})
		}))...))
	c.t.Cleanup(func() { cc.Close() })
	return cc
}

// whoAmI asks over a new connection, until no election comes between.
func (c *cluster) whoAmI(to *host, key crypto.Signer) (who *api.WhoAmIReply, err error) {
	err = attempt(c.t, "the door answers", func() (err error) {
		cc := c.connect(to, key)
		defer cc.Close()
		who, err = api.NewControlClient(cc).WhoAmI(c.t.Context(), &api.WhoAmIRequest{})
		return api.FromError(err)
	})
	return who, err
}

// follow opens a stream of events, and returns a function that waits for the stream's error.
func (c *cluster) follow(to *host, key crypto.Signer) (api.ControlClient, func() error) {
	c.t.Helper()
	must[*api.WhoAmIReply](c.t)(c.whoAmI(to, key))
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
	c.t.Cleanup(cancel)
	client := api.NewControlClient(c.connect(to, key))
	events := must[grpc.ServerStreamingClient[api.Event]](c.t)(client.Events(ctx, &api.EventsRequest{}))
	must[*api.WhoAmIReply](c.t)(client.WhoAmI(ctx, &api.WhoAmIRequest{}))
	return client, func() error {
		for {
			if _, err := events.Recv(); err != nil {
				return api.FromError(err)
			}
		}
	}
}

func wantRefusal(t *testing.T, what string, err error, code warden.Code, words string) {
	t.Helper()
	if err = api.FromError(err); warden.CodeOf(err) != code || !strings.Contains(err.Error(), words) || warden.HintOf(err) == "" {
		t.Errorf("%s = %v [%s], want [%s] with %q and a hint", what, err, warden.CodeOf(err), code, words)
	}
}

// TestOperators uses two managers, and the second one's door, so that calls are forwarded.
func TestOperators(t *testing.T) {
	c := newCluster(t)
	b := c.join(api.Role_ROLE_MANAGER, "b")
	c.leads(c.first, b)
	run := func(name string, f func(t *testing.T, c *cluster, b *host)) {
		t.Run(name, func(t *testing.T) {
			f(t, c.in(t), b)
		})
	}
	run("Login", testLogin)
	run("Cuts", testCuts)
	run("OwnRecord", testOwnRecord)
	run("Renewal", testRenewal)
	run("RenewalAbuse", testRenewalAbuse)
	run("Expiry", testExpiry)
	run("Limits", testCallLimits)
}

func testLogin(t *testing.T, c *cluster, b *host) {
	invitation, key := c.invite("ann", "viewer"), c.newKey()
	var wg sync.WaitGroup
	for _, at := range []*host{b, c.first, b, c.first} { // as after lost replies
		wg.Go(func() {
			grant, err := c.tryLogin(at, invitation, key)
			if err != nil || grant.Operator.Name != "ann" || grant.Operator.Keys[0].Id != invitation.ID || len(grant.Managers.Managers) != 2 || grant.ClusterId != c.id {
				t.Errorf("Login = %v, %v", grant, err)
			}
		})
	}
	wg.Wait()
	who, err := c.whoAmI(b, key)
	if err != nil || who.Name != "ann" || who.Key.GetId() != invitation.ID || who.NodeId != b.id || !strings.HasPrefix(who.Address, "127.") {
		t.Errorf("WhoAmI = %v, %v", who, err)
	}
	_, err = api.NewLocalClient(c.connect(b, key)).Leave(t.Context(), &api.LeaveRequest{})
	if warden.CodeOf(api.FromError(err)) != warden.CodeUnsupported {
		t.Errorf("a call of the service Local = %v, want [unsupported]", err)
	}
	for _, name := range []string{warden.DoorNode, warden.DoorPeer, warden.DoorRaft} {
		if !c.refused(b, must[*tls.Certificate](t)(door.SelfSigned(key)), name) {
			t.Errorf("an operator is let in at %s", name)
		}
	}

	_, err = c.tryLogin(b, invitation, c.newKey())
	wantRefusal(t, "a second login", err, warden.CodeUsedUp, "the invitation has already been used")
	_, err = c.tryLogin(b, c.mint(api.Role_ROLE_MANAGER, nil), c.newKey())
	wantRefusal(t, "a login with a join token", err, warden.CodeWrongRole, "join token")
	second := c.invite("ann", "viewer")
	if _, err = c.tryLogin(b, second, key); warden.CodeOf(err) != warden.CodeWrongKey {
		t.Errorf("a login with the key of another login = %v, want [wrong-key]", err)
	}
	_, err = join.Join(t.Context(), c.first.address, second, join.Request{Key: c.newKey(), Hostname: "w"}, nil)
	wantRefusal(t, "a join with an invitation", err, warden.CodeWrongRole, "invitation")
	c.login(second) // The refusals have not used the invitation up.

	brief := c.invite("ann", "viewer", func(r *api.InviteOperatorRequest) { r.TtlNs = int64(time.Second) })
	expires := c.first.m.store.View().Token(brief.ID).ExpiresNs
	await(t, "the invitation expires", func() bool { return time.Now().UnixNano() > expires })
	_, err = c.tryLogin(b, brief, c.newKey())
	wantRefusal(t, "a late login", err, warden.CodeExpired, "the invitation expired")
	c.awaitNotes("ann", "log in used-up", "log in expired", "join node wrong-role")
}

func testCuts(t *testing.T, c *cluster, b *host) {
	first := c.invite("bea", "viewer")
	laptop, desktop := c.login(first), c.login(c.invite("bea", "viewer"))
	_, laptopEnd := c.follow(b, laptop)
	client, desktopEnd := c.follow(b, desktop)
	must[*api.ChangeReply](t)(c.asRoot().UpdateOperator(t.Context(), &api.UpdateOperatorRequest{Reference: "bea", RemoveKeys: []string{first.ID}}))
	removed := time.Now()
	wantRefusal(t, "the stream of a removed key", laptopEnd(), warden.CodeDenied, "key "+first.ID+" of operator bea was removed")
	// The door's own check, every 10 s, would end the stream too.
	if took := time.Since(removed); took > 8*time.Second {
		t.Errorf("an idle stream ends %s after the removal of its key, want at once", took)
	}
	must[*api.WhoAmIReply](t)(client.WhoAmI(t.Context(), &api.WhoAmIRequest{}))

	must[*api.ChangeReply](t)(c.asRoot().UpdateOperator(t.Context(), &api.UpdateOperatorRequest{Reference: "bea", Grants: []*api.Grant{{Role: "auditor"}}}))
	wantRefusal(t, "a stream after a change of the grants", desktopEnd(), warden.CodeUnavailable, "grants of operator bea have changed")

	client, desktopEnd = c.follow(b, desktop)
	must[*api.ChangeReply](t)(c.asRoot().RemoveOperator(t.Context(), &api.ReferenceRequest{Reference: "bea"}))
	if _, err := client.WhoAmI(t.Context(), &api.WhoAmIRequest{}); err == nil {
		t.Error("the open connection of a removed operator is served")
	}
	wantRefusal(t, "the stream of a removed operator", desktopEnd(), warden.CodeDenied, "operator bea was removed")
	_, err := c.whoAmI(b, desktop)
	wantRefusal(t, "a new connection of a removed operator", err, warden.CodeDenied, "no operator of this cluster has the key")
	await(t, "the connections are closed", func() bool { return b.m.doors.Operators() == 0 })
}

func testOwnRecord(t *testing.T, c *cluster, b *host) {
	client, end := c.follow(b, c.login(c.invite("cy", "admin")))
	if _, err := client.UpdateOperator(t.Context(), &api.UpdateOperatorRequest{Reference: "cy", Grants: []*api.Grant{{Role: "auditor"}}}); err != nil {
		t.Errorf("an admin gives up the role: %v", err)
	}
	wantRefusal(t, "the admin's stream", end(), warden.CodeUnavailable, "have changed")
	client, end = c.follow(b, c.login(c.invite("dee", "admin")))
	if _, err := client.RemoveOperator(t.Context(), &api.ReferenceRequest{Reference: "dee"}); err != nil {
		t.Errorf("an admin removes the own record: %v", err)
	}
	wantRefusal(t, "the admin's stream", end(), warden.CodeDenied, "was removed")
}

func testRenewal(t *testing.T, c *cluster, b *host) {
	invitation := c.invite("eve", "viewer")
	old, next := c.login(invitation), c.newKey()
	client, _ := c.follow(b, old)
	hash := must[[32]byte](t)(ca.KeyHash(next.Public()))
	must[*api.RenewKeyReply](t)(client.RenewKey(t.Context(), &api.RenewKeyRequest{NextHash: hash[:]}))
	renewed, _ := c.follow(b, next)
	reply := must[*api.RenewKeyReply](t)(renewed.RenewKey(t.Context(), &api.RenewKeyRequest{}))
	await(t, "the renewal is applied", func() bool {
		_, key := b.m.store.View().OperatorByKey(hash[:])
		return slices.Equal(key.GetHash(), reply.Key.Hash)
	})
	if _, err := client.WhoAmI(t.Context(), &api.WhoAmIRequest{}); err != nil {
		t.Errorf("the renewal has ended a connection of the old key: %v", err)
	}

	alarmed := func(as api.ControlServer) bool {
		status := must[*api.StatusReply](t)(as.Status(t.Context(), &api.StatusRequest{}))
		return slices.ContainsFunc(status.Unwell, func(line string) bool {
			return strings.HasPrefix(line, "operator eve: ALARM") && strings.Contains(line, "--key-rm "+invitation.ID)
		})
	}
	if alarmed(c.asRoot()) {
		t.Error("a renewal raises the alarm")
	}
	_, err := c.whoAmI(b, old)
	wantRefusal(t, "a new connection of the old key", err, warden.CodeWrongKey, "was replaced")
	await(t, "both managers show the alarm", func() bool {
		return alarmed(c.asRoot()) && alarmed(b.m.control.As(&api.Actor{Kind: "uid", Name: "0", Via: b.id}))
	})
	if status := must[*api.StatusReply](t)(renewed.Status(t.Context(), &api.StatusRequest{})); strings.Contains(status.String(), "ALARM") {
		t.Errorf("a viewer sees the alarm: %v", status.Unwell)
	}
	c.awaitNotes("eve", "connect wrong-key")

	v := b.m.store.View()
	oldHash, later := must[[32]byte](t)(ca.KeyHash(old.Public())), time.Now().Add(replacedGrace+time.Minute)
	for _, tc := range []struct {
		what string
		hash [32]byte
		now  time.Time
		want warden.Code
	}{
		{"the new key", hash, later, ""},
		{"the old key after the grace period", oldHash, later, warden.CodeUnavailable},
		{"any earlier key", [32]byte{1}, time.Now(), warden.CodeUnavailable},
	} {
		err := judgeCall(v, door.Operator{ID: v.OperatorByName("eve").Id, KeyID: invitation.ID, KeyHash: tc.hash}, tc.now)
		if warden.CodeOf(err) != tc.want {
			t.Errorf("judgeCall(%s) = %v, want [%s]", tc.what, err, tc.want)
		}
	}
}

// A viewer must not fill the log with renewals, or go on calling with a key that the record has
// dropped.
func testRenewalAbuse(t *testing.T, c *cluster, _ *host) {
	key, dropped := c.login(c.invite("hal", "viewer")), c.newKey()
	client, _ := c.follow(c.first, key)
	hash := must[[32]byte](t)(ca.KeyHash(dropped.Public()))
	must[*api.RenewKeyReply](t)(client.RenewKey(t.Context(), &api.RenewKeyRequest{NextHash: hash[:]}))
	stale, _ := c.follow(c.first, dropped)
	var err error
	for i := 0; i < 10*renewalsBurst && err == nil; i++ {
		hash[0]++
		_, err = client.RenewKey(t.Context(), &api.RenewKeyRequest{NextHash: hash[:]})
	}
	wantRefusal(t, "a flood of renewals", err, warden.CodeLimited, "too many")
	_, err = stale.WhoAmI(t.Context(), &api.WhoAmIRequest{})
	wantRefusal(t, "a call with a dropped key", err, warden.CodeUnavailable, "was replaced")
}

func testExpiry(t *testing.T, c *cluster, b *host) {
	key := c.login(c.invite("ci", "viewer", func(r *api.InviteOperatorRequest) { r.StaticNs = int64(time.Second) }))
	// On a slow machine the key expires before the stream opens, which gives the same error.
	events, err := api.NewControlClient(c.connect(c.first, key)).Events(t.Context(), &api.EventsRequest{})
	for err == nil {
		_, err = events.Recv()
	}
	wantRefusal(t, "the stream of a key that expires", err, warden.CodeExpired, "the key of operator ci expired")
	_, err = c.whoAmI(b, key)
	wantRefusal(t, "a new connection", err, warden.CodeExpired, "the key of operator ci expired")
	c.awaitNotes("ci", "connect expired")
}

func testCallLimits(t *testing.T, c *cluster, b *host) {
	key, other := c.login(c.invite("fay", "admin")), c.login(c.invite("gus", "viewer"))
	client, _ := c.follow(b, key)
	_, err := client.CreateSecret(t.Context(), &api.CreateSecretRequest{Name: "big", Data: make([]byte, warden.MessageMax)})
	if warden.CodeOf(api.FromError(err)) != warden.CodeTooLarge {
		t.Errorf("a request of more than %d bytes = %v, want [too-large]", warden.MessageMax, err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	// `docker serve` makes all its calls on one connection.
	busy := api.NewControlClient(c.connect(b, key))
	stuck := time.AfterFunc(time.Minute, cancel)
	for range callsPerOperator {
		must[grpc.ServerStreamingClient[api.Event]](t)(busy.Events(ctx, &api.EventsRequest{}))
	}
	stuck.Stop()
	// A probe can hold the last place just when a stream arrives, and that stream is then refused.
	// So each probe that gets through is followed by another stream.
	spare := api.NewControlClient(c.connect(b, key))
	await(t, "the operator's calls are limited", func() bool {
		if _, err := busy.WhoAmI(t.Context(), &api.WhoAmIRequest{}); warden.CodeOf(api.FromError(err)) == warden.CodeLimited {
			return true
		}
		must[grpc.ServerStreamingClient[api.Event]](t)(spare.Events(ctx, &api.EventsRequest{}))
		return false
	})
	must[*api.WhoAmIReply](t)(c.whoAmI(b, other))
	cancel()
	await(t, "the operator is served again", func() bool {
		_, err := client.WhoAmI(t.Context(), &api.WhoAmIRequest{})
		return err == nil
	})
}

func TestOperatorsNeedTheLease(t *testing.T) {
	c := newCluster(t)
	key := c.login(c.invite("ann", "viewer"))
	hash := must[[32]byte](t)(ca.KeyHash(key.Public()))
	k := c.first.m.newOperatorDoor()
	k.explain = (&Manager{cfg: Config{Obstacle: func() error {
		return warden.Hint(warden.Errorf(warden.CodeInternal, "", "the disk is full"), "make room")
	}}}).explain
	ann := must[door.Operator](t)(k.admit(t.Context(), hash, netip.IPv6Loopback()))

	k.catchUp = func(context.Context) error { return context.DeadlineExceeded }
	k.lease = &liveness.Lease{}
	_, err := k.admit(t.Context(), hash, netip.IPv6Loopback())
	wantRefusal(t, "before the manager is ready", err, warden.CodeUnavailable, "has not caught up")
	k.lease.Begin()
	k.lease.Renew(time.Now().Add(-warden.LeaseHold - time.Second))
	_, err = k.keep(ann)
	wantRefusal(t, "an open connection without the lease", err, warden.CodeUnavailable, "the disk is full: serving operators: this manager has had no answer")
	if _, err = k.admit(t.Context(), [32]byte{1}, netip.IPv6Loopback()); warden.CodeOf(err) != warden.CodeUnavailable || strings.Contains(err.Error(), "disk") {
		t.Errorf("a stranger without the lease = %v, want [unavailable] without the obstacle", err)
	}
	k.lease.Renew(time.Now().Add(-time.Second))
	_, err = k.admit(t.Context(), [32]byte{1}, netip.IPv6Loopback())
	wantRefusal(t, "an unknown key while no leader answers", err, warden.CodeUnavailable, "no leader answers")

	_, end := c.follow(c.first, key)
	c.first.m.closeSessions()
	wantRefusal(t, "a stream when the lease is lost", end(), warden.CodeUnavailable, "no answer from a leader")
}

func TestUnknownKeysShareQuestionsToTheLeader(t *testing.T) {
	c := newCluster(t)
	invitation, key := c.invite("ann", "viewer"), c.newKey()
	k := c.first.m.newOperatorDoor()
	// Only the door's own questions renew this lease. The first one brings a login.
	var asked atomic.Int64
	k.lease = &liveness.Lease{}
	k.lease.Begin()
	k.lease.Renew(time.Now())
	k.catchUp = func(context.Context) error {
		if asked.Add(1) == 1 {
			c.tryLogin(c.first, invitation, key)
		}
		k.lease.Renew(time.Now())
		return nil
	}
	if o, err := k.admit(t.Context(), must[[32]byte](t)(ca.KeyHash(key.Public())), netip.IPv6Loopback()); err != nil || o.Name != "ann" {
		t.Errorf("a login that the replica did not have yet = %v, %v", o, err)
	}
	start := time.Now()
	var wg sync.WaitGroup
	for range 200 {
		wg.Go(func() {
			for range 5 {
				if _, err := k.admit(t.Context(), [32]byte{1}, netip.IPv6Loopback()); err == nil {
					t.Error("a stranger is admitted")
				}
			}
		})
	}
	wg.Wait()
	if most := 1 + catchUpBurst + int64(time.Since(start)/catchUpEvery); asked.Load() > most {
		t.Errorf("1,000 strangers caused %d questions to the leader, want at most %d", asked.Load(), most)
	}
}

// TestFloodOfStrangers floods the operators' door from the address that honest clients use, with
// more attempts than the join door would allow that address.
func TestFloodOfStrangers(t *testing.T) {
	c := newCluster(t)
	known := c.login(c.invite("ann", "viewer"))
	stranger := must[*tls.Certificate](t)(door.SelfSigned(c.newKey()))
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	for range 32 {
		wg.Go(func() {
			for ctx.Err() == nil {
				if conn, err := door.Dial(ctx, c.first.address, warden.DoorControl, stranger, door.Expect{Trust: ca.Trust{Root: c.root}, Loose: true}); err == nil {
					conn.Read(make([]byte, 1))
					conn.Close()
				}
			}
		})
	}
	await(t, "the strangers are counted", func() bool {
		for _, p := range c.first.m.counts.refusals.Read() {
			if p.A == "control" && p.B == string(warden.CodeDenied) {
				return p.Count >= 160
			}
		}
		return false
	})
	must[*api.WhoAmIReply](t)(c.whoAmI(c.first, known))
	must[*api.WhoAmIReply](t)(c.whoAmI(c.first, c.login(c.invite("bea", "viewer"))))
	if _, err := c.dial(c.first, c.join(api.Role_ROLE_WORKER, "w").cert, warden.DoorNode); err != nil {
		t.Errorf("a node is refused during the flood: %v", err)
	}
}

// awaitNotes waits until the audit log has these refusals of the operator, each given as the action
// and the code.
func (c *cluster) awaitNotes(operator string, want ...string) {
	c.t.Helper()
	await(c.t, "the audit log has "+strings.Join(want, ", "), func() bool {
		err := c.first.m.store.Audit().Scan(c.t.Context(), auditlog.Range{}, func(_ uint64, line []byte) error {
			r, err := audit.ParseRecord(line)
			if r.GetActorName() == operator && r.Address != "" {
				want = slices.DeleteFunc(want, func(w string) bool { return w == r.Action+" "+r.Code })
			}
			return err
		})
		return err == nil && len(want) == 0
	})
}
