package keeper_test

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/executor"
	"warden/internal/keys/jwtsvid"
)

// tokenPair is a pair whose task has the audiences "a" and "b".
type tokenPair struct {
	*pair
	signer  *jwtsvid.Signer
	refuses bool
	batches int
}

func newTokenPair() *tokenPair {
	p := &tokenPair{pair: newPair()}
	p.req.Issuer, p.req.Audiences = "https://example.org", []string{"a", "b"}
	p.task.WantTokens([]string{"a", "b"})
	p.replaceKey()
	return p
}

func (p *tokenPair) replaceKey() {
	key := must(rsa.GenerateKey(rand.Reader, jwtsvid.KeyBits))
	public := must(x509.MarshalPKIXPublicKey(key.Public()))
	p.signer, p.req.TokenKeys, p.req.TokenKeyId = must(jwtsvid.NewSigner(key)), [][]byte{public}, jwtsvid.KeyID(public)
}

// call is like pair.call, and also puts the tokens that are due into the next request.
func (p *tokenPair) call() *api.IdentifyReply {
	reply := p.pair.call()
	p.req.Tokens = nil
	for _, id := range reply.TokensDue {
		answer := &api.TaskTokens{TaskId: id, Refusal: "not today"}
		for _, audience := range p.req.Audiences {
			claims := jwtsvid.Claims{Issuer: p.req.Issuer, Audience: audience, IssuedAt: p.now().Unix(),
				Expiry: p.now().Add(min(time.Hour, time.Duration(p.req.TtlNs))).Unix()}
			if !p.refuses {
				answer.Tokens = append(answer.Tokens, must(p.signer.Sign(claims)))
			}
		}
		p.req.Tokens, p.batches = append(p.req.Tokens, answer), p.batches+1
	}
	return reply
}

// renew serves the node, and returns the files that the task then gets, if any.
func (p *tokenPair) renew() (files executor.IdentityFiles) {
	for reply := p.call(); len(reply.Keys)+len(reply.TokensDue) > 0; {
		reply = p.call()
	}
	must(0, p.task.Deliver(func(f executor.IdentityFiles) error { files = f; return nil }))
	return files
}

// A node fetches new tokens once after each of these changes, and is not settled until the task has
// them.
func TestTokensAreRenewed(t *testing.T) {
	p := newTokenPair()
	first := p.renew()
	if due := time.Unix(0, p.call().DueNs).Sub(p.now()); due < 19*time.Minute || due > 20*time.Minute || first.Tokens["b"] == "" {
		t.Fatalf("the tokens are due in %s, want two tokens that are due just before 20m", due)
	}
	for name, change := range map[string]func(){
		"a third of the lifetime": func() { p.req.TimeNs += int64(20 * time.Minute) },
		"a clock that jumps back": func() { p.req.TimeNs -= int64(10 * time.Minute) },
		"a new key":               p.replaceKey,
		"a new issuer":            func() { p.req.Issuer += "/new" },
		"a shorter lifetime":      func() { p.req.TtlNs = int64(30 * time.Minute) },
	} {
		before := p.batches
		change()
		if p.call().Settled || p.task.Deliver(func(executor.IdentityFiles) error { panic("the keys came before the tokens") }) != nil {
			t.Errorf("after %s, the node is settled without new tokens", name)
		}
		if p.call().Settled {
			t.Errorf("after %s, the node is settled before the task has its tokens", name)
		}
		if files := p.renew(); files.Tokens["a"] == "" || p.batches != before+1 || !p.call().Settled {
			t.Errorf("after %s, the node got tokens %d times, want one time and a settled node", name, p.batches-before)
		}
	}
}

func TestATaskWaitsForItsTokens(t *testing.T) {
	p := newTokenPair()
	p.refuses = true
	p.renew()
	if ready, trouble := p.task.State(); ready || trouble == nil || !strings.Contains(trouble.Error(), "not today") || p.batches != 1 {
		t.Fatalf("State() = %t, %v after %d answers, want the one refusal", ready, trouble, p.batches)
	}
	p.refuses, p.req.TimeNs = false, p.req.TimeNs+int64(time.Minute)
	p.renew()
	if ready, trouble := p.task.State(); !ready || trouble != nil {
		t.Errorf("State() = %t, %v, want a ready task", ready, trouble)
	}
}

func TestAWithdrawnAudience(t *testing.T) {
	p := newTokenPair()
	first := p.renew()
	p.req.Audiences = []string{"a"}
	files := p.renew()
	_, trouble := p.task.State()
	if !maps.Equal(files.Tokens, map[string]string{"a": first.Tokens["a"], "b": ""}) || warden.CodeOf(trouble) != warden.CodeWrongZone {
		t.Errorf("the task has a token for b: %t, and the trouble %v, want an empty token and %s", files.Tokens["b"] != "", trouble, warden.CodeWrongZone)
	}
	if !p.call().Settled {
		t.Error("a withdrawn audience holds up rotations")
	}
	p.req.Audiences = []string{"a", "b"}
	files = p.renew()
	if _, trouble := p.task.State(); files.Tokens["b"] == "" || trouble != nil {
		t.Errorf("after the zone has allowed the audience again, the task has the trouble %v, want a token", trouble)
	}
}

func TestARestartKeepsTheTokens(t *testing.T) {
	p := newTokenPair()
	p.renew()
	has := p.task.First()
	p.task.Drop()
	p.task = p.Add("t", true)
	must(0, p.task.Resume(has))
	p.task.WantTokens(slices.Sorted(maps.Keys(has.Tokens)))
	p.task.Want(true)
	if files := p.renew(); !maps.Equal(files.Tokens, has.Tokens) || p.batches != 1 {
		t.Errorf("the node got tokens %d times, want the first tokens to stay", p.batches)
	}
}
