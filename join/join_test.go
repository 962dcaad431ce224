package join_test

import (
	"bytes"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/ca"
	"warden/join"
	"warden/tokens"
)

// TestI1RoleAndZoneComeFromTheToken, on both roles, whatever the joiner says of itself.
func TestI1RoleAndZoneComeFromTheToken(t *testing.T) {
	c := newCluster(t)
	addr := c.serve(t, c.manager(t))
	for _, rule := range []tokens.Rule{{Role: ca.RoleWorker, Zone: "pci"}, {Role: ca.RoleManager, Zone: "default"}} {
		req := newRequest(t)
		req.Availability = api.Availability_AVAILABILITY_PAUSE
		g, err := join.Join(t.Context(), addr, c.mint(t, rule), req, nil)
		if err != nil {
			t.Fatal(err)
		}
		if g.Role.Word() != rule.Role || g.Zone != rule.Zone || g.ClusterId != c.id || g.Managers.GetIndex() != 7 {
			t.Errorf("Join = %v, want role and zone of %+v", g, rule)
		}
		leaf := parse(t, g.Chain)[0]
		id, err := ca.Read(leaf)
		hash, _ := ca.KeyHash(req.Key.Public())
		if err != nil || id.Role != rule.Role || id.Zone != rule.Zone || id.NodeID != g.NodeId || id.KeyHash != hash {
			t.Errorf("the leaf says %+v, %v", id, err)
		}
		a := c.admitted[len(c.admitted)-1]
		want := ""
		if rule.Role == ca.RoleManager {
			want = "127.0.0.1:2377"
		}
		if a.KeyHash != hash || a.Hostname != "node-1" || a.IP.String() != "127.0.0.1" || a.Advertise != want || a.Version != "0.1.0" || a.Availability != req.Availability {
			t.Errorf("Admit got %+v", a)
		}
	}
}

// A host that is joining as a manager already answers at its port. A node that tries to join
// through it is told to try again, and not that the root is wrong.
func TestJoinThroughAJoiner(t *testing.T) {
	c := newCluster(t)
	l := must[net.Listener](t)(net.Listen("tcp", "127.0.0.1:0"))
	defer l.Close()
	req := newRequest(t)
	if err := join.Answer(l, req.Key); err != nil {
		t.Fatal(err)
	}
	_, err := join.Join(t.Context(), l.Addr().String(), c.mint(t, tokens.Rule{}), newRequest(t), nil)
	wantCode(t, "joining through a joiner", err, warden.CodeUnavailable)
	hash, _ := ca.KeyHash(req.Key.Public())
	if err := join.Reach(t.Context(), l.Addr().String(), hash); err != nil {
		t.Error(err)
	}
}

// Each refusal reaches the joining node with its code and a hint, and no node is admitted.
func TestRefusalsReachTheJoiner(t *testing.T) {
	c := newCluster(t)
	addr := c.serve(t, c.manager(t))
	past := time.Now().Add(-time.Minute)
	unknown := must[tokens.Token](t)(tokens.Mint(c.authority.RootHash()))
	wrong := c.mint(t, tokens.Rule{})
	c.keys[wrong.ID] = [32]byte{1}
	for _, tt := range []struct {
		name   string
		tok    tokens.Token
		change func(*join.Request)
		want   warden.Code
	}{
		{"unknown token", unknown, nil, warden.CodeUnknownToken},
		{"wrong secret", wrong, nil, warden.CodeUnknownToken},
		{"expired", c.mint(t, tokens.Rule{ExpiresAt: past}), nil, warden.CodeExpired},
		{"revoked", c.mint(t, tokens.Rule{RevokedAt: past}), nil, warden.CodeRevoked},
		{"used up", c.mint(t, tokens.Rule{UsesMax: 1, Uses: 1}), nil, warden.CodeUsedUp},
		{"another host", c.mint(t, tokens.Rule{Hostname: "node-2"}), nil, warden.CodeBinding},
		{"another address", c.mint(t, tokens.Rule{CIDR: "10.0.0.0/8"}), nil, warden.CodeBinding},
		{"manager without an address", c.mint(t, tokens.Rule{Role: ca.RoleManager, Zone: "default"}), func(r *join.Request) { r.Advertise = "" }, warden.CodeInvalid},
		{"bad address", c.mint(t, tokens.Rule{}), func(r *join.Request) { r.Advertise = "0.0.0.0:2377" }, warden.CodeInvalid},
		{"no host name", c.mint(t, tokens.Rule{}), func(r *join.Request) { r.Hostname = "" }, warden.CodeInvalid},
	} {
		req := newRequest(t)
		if tt.change != nil {
			tt.change(&req)
		}
		g, err := join.Join(t.Context(), addr, tt.tok, req, nil)
		wantCode(t, tt.name, err, tt.want)
		if g != nil || tt.want != warden.CodeInvalid && warden.HintOf(err) == "" {
			t.Errorf("%s: grant %v, hint %q", tt.name, g, warden.HintOf(err))
		}
	}
	if len(c.admitted) != 0 {
		t.Errorf("%d were admitted", len(c.admitted))
	}
	_, one := join.Join(t.Context(), addr, unknown, newRequest(t), nil)
	_, two := join.Join(t.Context(), addr, wrong, newRequest(t), nil)
	if one.Error() != two.Error() || warden.HintOf(one) != warden.HintOf(two) {
		t.Errorf("an unknown token %q and a wrong secret %q are told apart", one, two)
	}
}

func TestClocksThatDiffer(t *testing.T) {
	c := newCluster(t)
	addr := c.serve(t, c.manager(t))
	for _, tt := range []struct {
		off  time.Duration
		want warden.Code
	}{{-4 * time.Minute, ""}, {4 * time.Minute, ""}, {-6 * time.Minute, warden.CodeClock}, {6 * time.Minute, warden.CodeClock}} {
		at := time.Now().Add(tt.off)
		c.server.Now = func() time.Time { return at }
		_, err := join.Join(t.Context(), addr, c.mint(t, tokens.Rule{}), newRequest(t), nil)
		wantCode(t, tt.off.String(), err, tt.want)
		if tt.want != "" && (!strings.Contains(err.Error(), at.UTC().Format(time.RFC3339)) || strings.Count(err.Error(), "Z") < 2 || warden.HintOf(err) == "") {
			t.Errorf("%s: error %q does not show both times", tt.off, err)
		}
	}
}

// A used-up token still reaches Admit, because only Admit can recognise a repeated join.
func TestRepeatAfterALostReply(t *testing.T) {
	c := newCluster(t)
	addr := c.serve(t, c.manager(t))
	tok, req := c.mint(t, tokens.Rule{UsesMax: 1}), newRequest(t)
	for i := range 2 {
		if _, err := join.Join(t.Context(), addr, tok, req, nil); err != nil {
			t.Errorf("join %d with the same key = %v", i, err)
		}
	}
	_, err := join.Join(t.Context(), addr, tok, newRequest(t), nil)
	wantCode(t, "another key", err, warden.CodeUsedUp)
	if !strings.Contains(warden.HintOf(err), "join-token") {
		t.Errorf("hint %q", warden.HintOf(err))
	}
}

// Of 24 concurrent joins with a token for five uses, exactly five succeed and the others get
// [used-up].
func TestConcurrentJoins(t *testing.T) {
	c := newCluster(t)
	addr := c.serve(t, c.manager(t))
	c.server.Limiter = join.NewLimiter()
	tok := c.mint(t, tokens.Rule{UsesMax: 5})
	var wg sync.WaitGroup
	codes := make([]warden.Code, 24)
	for i := range codes {
		req := newRequest(t)
		wg.Go(func() {
			_, err := join.Join(t.Context(), addr, tok, req, nil)
			codes[i] = warden.CodeOf(err)
		})
	}
	wg.Wait()
	count := map[warden.Code]int{}
	for _, code := range codes {
		count[code]++
	}
	if count[""] != 5 || count[warden.CodeUsedUp] != len(codes)-5 {
		t.Errorf("codes %v, want 5 joins and the rest used-up", count)
	}
}

// The joining node gets the code of an internal error, but no details.
func TestInternalErrorsStayInside(t *testing.T) {
	c := newCluster(t)
	addr := c.serve(t, c.manager(t))
	c.alter = func(g *api.JoinGrant) { g.Chain = append(g.Chain, make([]byte, warden.JoinReplyMax)) }
	_, err := join.Join(t.Context(), addr, c.mint(t, tokens.Rule{}), newRequest(t), nil)
	wantCode(t, "a grant that is too large", err, warden.CodeInternal)
	if strings.Contains(err.Error(), "bytes") {
		t.Errorf("the error %q tells details", err)
	}
}

// TestI10NothingSecretInLogsAndErrors of either side.
func TestI10NothingSecretInLogsAndErrors(t *testing.T) {
	c := newCluster(t)
	addr := c.serve(t, c.manager(t))
	good, bad := c.mint(t, tokens.Rule{}), c.mint(t, tokens.Rule{Hostname: "other"})
	if _, err := join.Join(t.Context(), addr, good, newRequest(t), nil); err != nil {
		t.Fatal(err)
	}
	_, err := join.Join(t.Context(), addr, bad, newRequest(t), nil)
	wantCode(t, "bound token", err, warden.CodeBinding)
	logged := func() string {
		c.mu.Lock()
		defer c.mu.Unlock()
		return c.log.String()
	}
	tick := time.NewTicker(time.Millisecond) // a grant is logged after it was sent
	defer tick.Stop()
	for stop := time.Now().Add(10 * time.Second); !strings.Contains(logged(), good.ID) || !strings.Contains(logged(), bad.ID); <-tick.C {
		if time.Now().After(stop) {
			t.Fatalf("the log does not name the tokens: %s", logged())
		}
	}
	out := logged() + fmt.Sprintf("%v %+v %#v", err, err, err) + warden.HintOf(err)
	for _, tok := range []tokens.Token{good, bad} {
		key := tok.Key()
		tok.Text().Use(func(b []byte) error {
			secret := strings.Split(string(b), "-")[4]
			for _, canary := range []string{secret, fmt.Sprintf("%x", key), fmt.Sprintf("%v", key)} {
				if strings.Contains(out, canary) {
					t.Errorf("%q is in the output", canary)
				}
			}
			return nil
		})
	}
}

// TestI3TheKeyStays: nothing that the joiner sends, seen inside TLS by the manager, holds its
// private key.
func TestI3TheKeyStays(t *testing.T) {
	c := newCluster(t)
	cert, req := c.manager(t), newRequest(t)
	received := make(chan []byte, 1)
	// The server ends its side without a reply, and reads until the joiner hangs up.
	addr := listen(t, func(raw net.Conn) {
		conn := tls.Server(raw, serverConfig(cert))
		var all bytes.Buffer
		io.CopyN(&all, conn, 1)
		conn.CloseWrite()
		io.Copy(&all, conn)
		received <- all.Bytes()
	})
	_, err := join.Join(t.Context(), addr, c.mint(t, tokens.Rule{}), req, nil)
	wantCode(t, "a join without a reply", err, warden.CodeUnavailable)
	var sent []byte
	select {
	case sent = <-received:
	case <-time.After(time.Minute):
		t.Fatal("the joiner did not connect, or did not hang up")
	}
	if !bytes.Contains(sent, must[[]byte](t)(x509.MarshalPKIXPublicKey(req.Key.Public()))) {
		t.Fatalf("the %d bytes that were sent lack the public key", len(sent))
	}
	if bytes.Contains(sent, privateScalar(t, req.Key)) || bytes.Contains(sent, must[[]byte](t)(ca.MarshalKey(req.Key))) {
		t.Error("the private key was sent")
	}
}

func privateScalar(t testing.TB, key crypto.Signer) []byte {
	k, ok := key.(interface{ Bytes() ([]byte, error) })
	if !ok {
		t.Fatalf("a key of type %T", key)
	}
	return must[[]byte](t)(k.Bytes())
}
