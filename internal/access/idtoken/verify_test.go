package idtoken

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"log/slog"
	"math/big"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-jose/go-jose/v4"
	"pgregory.net/rapid"

	"warden"
	"warden/api"
	"warden/test/oidctest"
)

var target = Target{ClusterID: "c1", KeyHash: [32]byte{1}}

// rig is a manager's verifier with one provider.
type rig struct {
	*oidctest.Provider
	t        *testing.T
	verifier *Verifier
	issuer   *api.OIDCIssuer
}

func newRig(t *testing.T) *rig {
	p := oidctest.New("https://id.example")
	return &rig{p, t, &Verifier{transport: p}, &api.OIDCIssuer{Name: "corp", Url: p.URL}}
}

func (r *rig) job() string { return r.Token(Audience("c1"), nil) }

func (r *rig) want(what, token string, code warden.Code, text string) *Verified {
	r.t.Helper()
	got, err := r.verifier.Verify(r.t.Context(), r.issuer, token, target)
	if warden.CodeOf(err) != code || !strings.Contains(fmt.Sprint(err), text) || (got == nil) != (err != nil) {
		r.t.Errorf("Verify(%s) = %v [%s], want %q [%s]", what, err, warden.CodeOf(err), text, code)
	}
	return got
}

var encode = base64.RawURLEncoding.EncodeToString

// An ID token is accepted only if its issuer has signed it, it is valid at present, and it is meant
// for this cluster. A person's token also needs the nonce of this login.
func TestBadTokens(t *testing.T) {
	r, now := newRig(t), time.Now().Unix()
	with := func(name string, value any) string { return r.Token(Audience("c1"), map[string]any{name: value}) }
	person := func(claims map[string]any) string { return r.Token("cli", claims) }
	good, other := strings.Split(r.job(), "."), strings.Split(with("sub", "boss"), ".")
	elsewhere, otherKey := Target{ClusterID: "c2", KeyHash: target.KeyHash}, Target{ClusterID: "c1"}
	for _, c := range []struct {
		what, token string
		code        warden.Code
		text        string
	}{
		{"a job's", r.job(), "", ""},
		{"a job's for this key", r.Token(target.boundAudience(), nil), "", ""},
		{"a person's", person(map[string]any{"nonce": target.nonce()}), "", ""},
		{"a person's", person(map[string]any{"nonce": target.nonce(), "azp": "cli"}), "", ""},
		{"expired", with("exp", now-1), warden.CodeExpired, "expired at"},
		{"without an expiry", with("exp", nil), warden.CodeExpired, "expired at"},
		{"older than a day", with("iat", now-86_401), warden.CodeExpired, "expired at"},
		{"from the future", with("iat", now+600), warden.CodeClock, "issued at"},
		{"not yet valid", with("nbf", now+600), warden.CodeUnauthentic, "not before"},
		{"without a time of issue", with("iat", nil), warden.CodeUnauthentic, "iat"},
		{"without a subject", with("sub", nil), warden.CodeUnauthentic, "sub"},
		{"with a line break in the subject", with("sub", "a\nb"), warden.CodeUnauthentic, "control characters"},
		{"unsigned", encode([]byte(`{"alg":"none"}`)) + "." + good[1] + ".", warden.CodeUnauthentic, "not signed"},
		{"with a shared secret", encode([]byte(`{"alg":"HS256"}`)) + "." + good[1] + "." + good[2], warden.CodeUnauthentic, "not signed"},
		{"with other claims", good[0] + "." + other[1] + "." + good[2], warden.CodeUnauthentic, "not signed with a key of issuer corp"},
		{"an access token", "ghs_abc", warden.CodeUnauthentic, "malformed"},
		{"of another issuer", with("iss", "https://other.example"), warden.CodeUnauthentic, `from the issuer "https://other.example"`},
		{"for another cluster", r.Token(Audience("c2"), nil), warden.CodeWrongCluster, "warden:c2"},
		{"without an audience", with("aud", nil), warden.CodeWrongCluster, "audience"},
		{"a job's for another key", r.Token(otherKey.boundAudience(), nil), warden.CodeWrongCluster, "audience"},
		{"without a nonce", person(nil), warden.CodeWrongKey, "another login"},
		{"a person's for another key", person(map[string]any{"nonce": otherKey.nonce()}), warden.CodeWrongKey, "another login"},
		{"a person's for another cluster", person(map[string]any{"nonce": elsewhere.nonce()}), warden.CodeWrongKey, "another login"},
		{"a job's, at an issuer with a client", r.job(), warden.CodeDenied, "only people"},
		{"of another client", person(map[string]any{"nonce": target.nonce(), "azp": "wiki"}), warden.CodeWrongCluster, "audience"},
	} {
		if r.issuer.ClientId = ""; strings.Contains(c.what, "person") || strings.Contains(c.what, "nonce") || strings.Contains(c.what, "client") {
			r.issuer.ClientId = "cli"
		}
		if got := r.want(c.what, c.token, c.code, c.text); got != nil && got.Browser != (c.what == "a person's") {
			t.Errorf("Verify(%s).Browser = %v", c.what, got.Browser)
		}
	}
	r.issuer.ClientId = ""
	r.want("with an empty audience", r.Token("", map[string]any{"nonce": target.nonce()}), warden.CodeWrongCluster, "audience")
}

// Anybody can turn an ECDSA signature into another valid one. The result is still the same token.
func TestSpellingsOfATokenHaveOneHash(t *testing.T) {
	r := newRig(t)
	token := r.job()
	dot := strings.LastIndex(token, ".") + 1
	signature, _ := base64.RawURLEncoding.DecodeString(token[dot:])
	s := new(big.Int).SetBytes(signature[32:])
	s.Sub(elliptic.P256().Params().N, s).FillBytes(signature[32:])
	first, twin, next := r.want("a token", token, "", ""), r.want("its twin", token[:dot]+encode(signature), "", ""), r.want("another", r.job(), "", "")
	if first.Hash != twin.Hash || first.Hash == next.Hash {
		t.Errorf("the hashes of a token, its twin and another token = %x, %x, %x", first.Hash, twin.Hash, next.Hash)
	}
}

func TestDamagedTokensGiveNoOtherClaims(t *testing.T) {
	r := newRig(t)
	token := r.job()
	whole := r.want("the token", token, "", "")
	rapid.Check(t, func(rt *rapid.T) {
		from := rapid.IntRange(0, len(token)).Draw(rt, "from")
		damaged := token[:from] + rapid.StringN(0, 3, -1).Draw(rt, "text") + token[min(len(token), from+rapid.IntRange(0, 3).Draw(rt, "cut")):]
		// The join door takes CodeInvalid for the answer of an old manager.
		got, err := r.verifier.Verify(t.Context(), r.issuer, damaged, target)
		if code := warden.CodeOf(err); err == nil && got.Hash != whole.Hash || code == warden.CodeInvalid || code == warden.CodeInternal {
			rt.Fatalf("Verify(%q) = %v, %v", damaged, got, err)
		}
	})
}

// Neither many logins nor tokens with unknown keys cause a second fetch within fetchPause. After
// the pause, the provider's new key works and its withdrawn key does not.
func TestRotationAndStrangers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		var jobs sync.WaitGroup
		for range 200 {
			jobs.Go(func() { r.want("one of many", r.job(), "", "") })
		}
		jobs.Wait()
		stranger, old := oidctest.New(r.URL), r.job()
		for range 50 {
			stranger.Rotate()
			r.want("a stranger's", stranger.Token(Audience("c1"), nil), warden.CodeUnavailable, "has not fetched")
		}
		r.Rotate()
		r.want("a new key, within the pause", r.job(), warden.CodeUnavailable, "has not fetched")
		if n := r.Fetches.Load(); n != 1 {
			t.Errorf("the provider had %d fetches in a minute, want 1", n)
		}
		time.Sleep(fetchPause)
		r.want("a new key", r.job(), "", "")
		time.Sleep(fetchPause)
		r.want("the withdrawn key", old, warden.CodeUnauthentic, "not signed with a key")
	})
}

// A failing provider is reported with the cause until it recovers. Its known keys keep working at
// first; after keysKept, logins are refused within fetchTimeout.
func TestProvidersThatFail(t *testing.T) {
	for trouble, fault := range map[string]http.HandlerFunc{
		"did not answer in time": func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() },
		"more than 512 KiB":      func(w http.ResponseWriter, _ *http.Request) { w.Write(make([]byte, 8<<20)) },
		"status 503":             func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "\x1b[2J", http.StatusServiceUnavailable) },
		"calls itself":           func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, `{"issuer":"https://other.example"}`) },
		"not an HTTPS URL": func(w http.ResponseWriter, r *http.Request) {
			http.Redirect(w, r, "http://127.0.0.1:1/", http.StatusFound)
		},
		"no usable key": func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprint(w, `{"issuer":"https://id.example","jwks_uri":"https://id.example/keys"}`)
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t)
			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			go r.verifier.Run(ctx, func() []*api.OIDCIssuer { return []*api.OIDCIssuer{r.issuer} }, slog.New(slog.DiscardHandler))
			time.Sleep(2 * lookEvery)
			r.Fail(fault)
			time.Sleep(refreshEvery + time.Minute)
			if err := r.verifier.Trouble(r.URL); !strings.Contains(fmt.Sprint(err), trouble) {
				t.Errorf("Trouble() = %v, want %q", err, trouble)
			}
			r.want("with the known keys", r.job(), "", "")
			time.Sleep(keysKept)
			began := time.Now()
			r.want("with old keys", r.job(), warden.CodeUnavailable, "cannot fetch")
			if took := time.Since(began); took > fetchTimeout {
				t.Errorf("the refusal took %s", took)
			}
			r.Fail(nil)
			time.Sleep(2 * fetchPause)
			if err := r.verifier.Trouble(r.URL); err != nil {
				t.Errorf("Trouble() after the repair = %v", err)
			}
		})
	}
}

func TestGivenKeys(t *testing.T) {
	r := newRig(t)
	var err error
	if r.issuer.Keys, err = CompactKeys(r.Keys()); err != nil {
		t.Fatal(err)
	}
	r.want("a token", r.job(), "", "")
	r.Rotate()
	r.want("after a rotation", r.job(), warden.CodeUnauthentic, "not signed with a key")
	if n := r.Fetches.Load(); n != 0 {
		t.Errorf("the provider had %d fetches, want none", n)
	}
	key, _ := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	private, _ := json.Marshal(jose.JSONWebKeySet{Keys: []jose.JSONWebKey{{Key: key}}})
	for _, set := range []string{string(private), `{"keys":[{"kty":"oct","k":"c2VjcmV0"}]}`, `{"keys":[{"kty":"RSA","n":"AQAB","e":"AQAB"}]}`, "<html>"} {
		if _, err := CompactKeys([]byte(set)); warden.CodeOf(err) != warden.CodeInvalid {
			t.Errorf("CompactKeys(%.40s) = %v, want [invalid]", set, err)
		}
	}
}

func TestSizesOfRSAKeys(t *testing.T) {
	for bits, want := range map[uint]bool{rsaBitsMin - 1: false, rsaBitsMin: true, 4096: true, rsaBitsMax + 1: false} {
		modulus := new(big.Int).Lsh(big.NewInt(1), bits-1)
		set := `{"keys":[{"kty":"RSA","e":"AQAB","n":"` + encode(modulus.Bytes()) + `"}]}`
		if _, err := ParseKeys([]byte(set)); (err == nil) != want {
			t.Errorf("ParseKeys(RSA with %d bits) = %v, want the key: %t", bits, err, want)
		}
	}
}

// A token that names a known key, but has another signature, is forged. Any other token may have a
// key that the manager has not fetched yet.
func TestWhetherATokenNamesAKnownKey(t *testing.T) {
	known, _ := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	other, _ := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	for _, c := range []struct {
		stated string
		known  []string
		want   bool
	}{{"a", []string{"a"}, true}, {"a", []string{"a", ""}, true}, {"a", []string{"b", ""}, false}, {"", []string{"a", ""}, false}} {
		var keys []jose.JSONWebKey
		for _, id := range c.known {
			keys = append(keys, jose.JSONWebKey{Key: known.Public(), KeyID: id})
		}
		signer, _ := jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: jose.JSONWebKey{Key: other, KeyID: c.stated}}, nil)
		signed, _ := signer.Sign([]byte("{}"))
		text, _ := signed.CompactSerialize()
		token, err := jose.ParseSignedCompact(text, algorithms)
		if err != nil {
			t.Fatal(err)
		}
		if found, named := signers(keys, token); found != nil || named != c.want {
			t.Errorf("signers(%q, a token that states %q) = %v, %t; want no key, %t", c.known, c.stated, found, named, c.want)
		}
	}
}

func TestAWorkingProviderIsAskedSeldom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		ctx, stop := context.WithTimeout(t.Context(), refreshEvery+2*fetchPause)
		defer stop()
		r.verifier.Run(ctx, func() []*api.OIDCIssuer { return []*api.OIDCIssuer{r.issuer} }, slog.New(slog.DiscardHandler))
		if n := r.Fetches.Load(); n != 2 {
			t.Errorf("the provider had %d fetches, want 2", n)
		}
	})
}

func TestScopes(t *testing.T) {
	for _, c := range []struct{ set, offered, want string }{
		{"", "email", "email openid profile"},
		{"", "email groups", "email groups openid profile"},
		{"api", "email groups", "api openid"},
	} {
		got := scopes(&api.OIDCIssuer{Scopes: strings.Fields(c.set)}, metadata{Scopes: strings.Fields(c.offered)})
		if strings.Join(got, " ") != c.want {
			t.Errorf("scopes(%q, with the offer %q) = %q, want %q", c.set, c.offered, got, c.want)
		}
	}
}
