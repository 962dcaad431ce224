package identity_test

import (
	"bytes"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spiffe/go-spiffe/v2/bundle/jwtbundle"
	"github.com/spiffe/go-spiffe/v2/spiffeid"
	spiffejwt "github.com/spiffe/go-spiffe/v2/svid/jwtsvid"

	"warden"
	"warden/api"
	"warden/identity"
	"warden/internal/keys/jwtsvid"
)

// newTokenWorld returns a world whose task has the audiences "vault" and "withdrawn". The zone
// allows "other" and "vault".
func newTokenWorld() *world {
	w := newWorld()
	must(0, identity.AddTokenKeys(w.cluster))
	w.zone.TaskPolicy = &api.TaskPolicy{Audiences: []string{"other", "vault"}}
	w.task.Spec.Identity.Audiences = []string{"vault", "withdrawn"}
	return w
}

func (w *world) tokens() ([]string, error) {
	return must(identity.Open(w.cluster)).Tokens(w, "n", "t", time.Now())
}

func (w *world) accepts(token string) bool {
	keys := must(jwtbundle.Parse(spiffeid.RequireTrustDomainFromString("example.org"), must(jwtsvid.KeySet(w.cluster.WorkloadCa.TokenKeys()))))
	_, err := spiffejwt.ParseAndValidate(token, keys, []string{"vault"})
	return err == nil
}

func TestTokens(t *testing.T) {
	w := newTokenWorld()
	for limit, ttl := range map[time.Duration]time.Duration{0: time.Hour, 20 * time.Minute: 30 * time.Minute} {
		w.zone.OfflineLimitNs = int64(limit)
		tokens := must(w.tokens())
		got, _, err := jwtsvid.Peek(tokens[0])
		want := jwtsvid.Claims{Issuer: "https://example.org", Subject: "spiffe://example.org/zone/pci/service/Shop_db", Audience: "vault",
			IssuedAt: got.IssuedAt, Expiry: got.IssuedAt + int64(ttl.Seconds()), Zone: "pci", Service: "Shop_db", Task: "t", Node: "n"}
		if len(tokens) != 1 || got != want || !w.accepts(tokens[0]) {
			t.Errorf("Tokens(offline limit %s) = %d tokens with %+v, %v, want one valid token with %+v", limit, len(tokens), got, err, want)
		}
	}
}

func TestTokensAreRefused(t *testing.T) {
	w := newTokenWorld()
	signer := must(identity.Open(w.cluster))
	for name, c := range map[string]struct {
		change func(*world)
		want   warden.Code
	}{
		"another node's task":      {func(w *world) { w.task.NodeId = "other" }, warden.CodeForeign},
		"a task without identity":  {func(w *world) { w.task.Spec.Identity = nil }, warden.CodeDenied},
		"a task that must stop":    {func(w *world) { w.task.DesiredState = api.TaskState_TASK_SHUTDOWN }, warden.CodeConflict},
		"a zone without audiences": {func(w *world) { w.zone.TaskPolicy = nil }, warden.CodeConflict},
		"a guarded zone":           {func(w *world) { w.zone.Guard = &api.ZoneGuard{} }, warden.CodeConflict},
	} {
		changed := &world{cluster: w.cluster, node: w.node, zone: api.Clone(w.zone), task: api.Clone(w.task)}
		c.change(changed)
		if tokens, err := signer.Tokens(changed, "n", "t", time.Now()); len(tokens) > 0 || warden.CodeOf(err) != c.want {
			t.Errorf("Tokens(%s) = %d tokens, %v, want %s", name, len(tokens), err, c.want)
		}
	}
}

func TestTokenKeysFollowTheCA(t *testing.T) {
	w := newTokenWorld()
	first := must(w.tokens())[0]
	expect := func(when string, keys int, firstValid bool) {
		t.Helper()
		got := len(w.cluster.WorkloadCa.TokenKeys())
		if got != keys || w.accepts(first) != firstValid || !w.accepts(must(w.tokens())[0]) || !w.cluster.HasValidTokenSettings(8<<10) {
			t.Fatalf("%s: %d keys, and the first token is valid: %t, want %d keys and %t", when, got, w.accepts(first), keys, firstValid)
		}
	}
	must(0, identity.Rotate(w.cluster, &api.IdentityRotation{Compromised: true}, 11, time.Now()))
	expect("after the announcement", 2, true)
	identity.Step(w.cluster.WorkloadCa, time.Now())
	expect("after the switch", 2, true)
	identity.Step(w.cluster.WorkloadCa, time.Now())
	expect("after the rotation", 1, false)

	first = must(w.tokens())[0]
	must(0, identity.Create(w.cluster, 20, time.Now()))
	expect("after a restore", 1, false)
}

func TestTheFirstAudienceDuringARotation(t *testing.T) {
	w := newWorld()
	must(0, identity.Rotate(w.cluster, &api.IdentityRotation{}, 11, time.Now()))
	ca := w.cluster.WorkloadCa
	if len(ca.TokenKeys()) != 0 {
		t.Fatal("a cluster without audiences has a key for tokens")
	}
	sequence := ca.Sequence
	must(0, identity.AddTokenKeys(w.cluster))
	next := slices.Clone(ca.NextTokenKey)
	if identity.Step(ca, time.Now()); len(next) == 0 || !bytes.Equal(ca.TokenKey, next) || ca.Sequence != sequence+2 {
		t.Errorf("after the switch, the sequence is %d and the next key has %d bytes, want %d and that key in use", ca.Sequence, len(next), sequence+2)
	}
}

func TestCheckIssuer(t *testing.T) {
	longest := "https://a/" + strings.Repeat("b", warden.IssuerBytes-10)
	for issuer, valid := range map[string]bool{
		"https://id.example.org": true, "https://id.example.org:8443/prod/": true, "https://[::1]:1": true, longest: true,
		longest + "b": false, "http://id.example.org": false, "id.example.org": false, "https://": false, "https://u:p@a": false,
		"https://a?b": false, "https://a#b": false, "https://a/b c": false, "https://a\n": false,
	} {
		if err := identity.CheckIssuer(issuer); (err == nil) != valid {
			t.Errorf("CheckIssuer(%q) = %v, want valid: %t", issuer, err, valid)
		}
	}
}
