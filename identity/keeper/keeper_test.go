package keeper_test

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"warden"
	"warden/api"
	"warden/ca"
	"warden/executor"
	"warden/identity/keeper"
	"warden/test/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// pair is a keeper with one task, and a manager that signs every key.
type pair struct {
	keeper.Keeper
	task   *keeper.Task
	req    *api.IdentifyRequest
	skew   time.Duration // of the node's clock
	cert   *x509.Certificate
	key    crypto.Signer
	signed int
}

func newPair() *pair {
	p := &pair{req: &api.IdentifyRequest{TtlNs: int64(warden.IdentityTTL), TimeNs: time.Now().UnixNano()}}
	p.task = p.Add("t", false)
	p.task.Want(true)
	p.replaceCA()
	return p
}

func (p *pair) now() time.Time { return time.Unix(0, p.req.TimeNs) }

func (p *pair) replaceCA() {
	der, key, err := ca.NewWorkloadCA("cluster", "example.org", p.now())
	p.cert, p.key = must(x509.ParseCertificate(must(der, err))), key
	p.req.Sequence, p.req.Bundle, p.req.SignerKeyId = p.req.Sequence+1, [][]byte{der}, p.cert.SubjectKeyId
}

// call makes one call, and puts the SVIDs for its keys into the next request.
func (p *pair) call() *api.IdentifyReply {
	reply := must(p.Identify(p.req, p.now().Add(p.skew)))
	p.req.Svids = nil
	for _, k := range reply.Keys {
		pub := must(ecdsa.ParseUncompressedPublicKey(elliptic.P256(), k.PublicKey))
		p.req.Svids = append(p.req.Svids, &api.TaskSVID{TaskId: k.TaskId, Cert: must(ca.IssueSVID(p.cert, p.key, pub, ca.SVIDNames{Path: "/t"}, p.now(), time.Duration(p.req.TtlNs)))})
		p.signed++
	}
	return reply
}

func (p *pair) serve() *api.IdentifyReply {
	for {
		if reply := p.call(); len(reply.Keys) == 0 {
			return reply
		}
	}
}

// deliver returns the SVID that the task gets, or nil. The key, the SVID and the bundle must fit.
func (p *pair) deliver() (leaf *x509.Certificate) {
	must(0, p.task.Deliver(func(f executor.IdentityFiles) error {
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM(f.Bundle)
		return f.Key.Use(func(key []byte) error {
			leaf = must(tls.X509KeyPair(f.SVID, key)).Leaf
			_, err := leaf.Verify(x509.VerifyOptions{Roots: roots, CurrentTime: p.now()})
			return err
		})
	}))
	return leaf
}

func TestATaskAlwaysHasTwoDaysLeft(t *testing.T) {
	p, keys := newPair(), map[string]bool{}
	for range 10 {
		p.serve()
		leaf := p.deliver()
		keys[string(leaf.RawSubjectPublicKeyInfo)] = true
		p.req.TimeNs += int64(20 * time.Hour)
		reply := p.serve()
		p.req.TimeNs = reply.DueNs
		if left := leaf.NotAfter.Sub(p.now()); left < 48*time.Hour || !reply.Settled || reply.ExpiresNs != leaf.NotAfter.UnixNano() {
			t.Fatalf("the SVID is due with %s left, and the reply is %v", left, reply)
		}
	}
	if len(keys) != 10 || p.signed != 10 {
		t.Errorf("10 renewals made %d keys and %d SVIDs", len(keys), p.signed)
	}
	p.req.TtlNs = int64(30 * 24 * time.Hour)
	if p.serve(); p.deliver() == nil {
		t.Error("a new lifetime renewed nothing")
	}
}

func TestANodeIsSettledOnlyAfterTheDelivery(t *testing.T) {
	p := newPair()
	p.serve()
	p.task.First()
	p.req.Bundle = append(p.req.Bundle, newPair().cert.Raw)
	p.serve()
	if p.task.Deliver(func(executor.IdentityFiles) error { return errors.New("no signal") }); p.serve().Settled {
		t.Error("the node is settled although its task lacks the new bundle")
	}
	if p.deliver() == nil || !p.serve().Settled || p.signed != 1 {
		t.Error("a new bundle did not settle with the old SVID")
	}

	p.replaceCA() // The node has missed a whole rotation.
	if p.call(); p.deliver() != nil {
		t.Error("the task got a bundle before the SVID that fits it")
	}
	expires := p.Expires()
	p.req.Svids = nil // The session ends before the answer.
	p.req.TimeNs += int64(time.Hour)
	if reply := p.serve(); reply.Settled || reply.ExpiresNs != expires || p.deliver() == nil || !p.serve().Settled {
		t.Errorf("before the delivery the reply is %v, want the old expiry, and a settled node only afterwards", reply)
	}

	p.task.Want(false)
	p.replaceCA()
	if reply := p.call(); len(reply.Keys) > 0 || reply.Settled {
		t.Errorf("with a stopping task the reply is %v, want no key, and no confirmation", reply)
	}
	if p.task.Drop(); !p.serve().Settled || p.Expires() != 0 {
		t.Error("an ended task still counts")
	}
}

func TestWrongClock(t *testing.T) {
	for skew, want := range map[time.Duration]struct{ starts, renews bool }{
		-6 * time.Minute: {}, -4 * time.Minute: {true, true}, 4 * time.Minute: {true, true}, time.Hour: {false, true}, 40 * time.Hour: {},
	} {
		p := newPair()
		p.serve()
		p.deliver()
		fresh := p.Add("fresh", false)
		fresh.Want(true)
		p.skew, p.req.TimeNs = skew, p.req.TimeNs+int64(24*time.Hour)
		p.serve()
		starts, trouble := fresh.State()
		if renews := p.deliver() != nil; starts != want.starts || renews != want.renews || !starts && warden.CodeOf(trouble) != warden.CodeClock {
			t.Errorf("with a skew of %s: starts %t (%v), renews %t, want %+v", skew, starts, trouble, renews, want)
		}
		if saysAhead := strings.Contains(fmt.Sprint(trouble), "ahead of"); !starts && saysAhead != (skew > 0) {
			t.Errorf("with a skew of %s: the trouble %q names the wrong side", skew, trouble)
		}
	}
}

func TestANodeThatIsBehindRenewsWhenItMust(t *testing.T) {
	p := newPair()
	p.serve()
	p.deliver()
	p.skew = -time.Hour
	for name, need := range map[string]func(){"a new CA": p.replaceCA, "a near expiry": func() { p.req.TimeNs += int64(49 * time.Hour) }} {
		need()
		if p.serve(); p.deliver() == nil {
			t.Errorf("%s renewed nothing", name)
		}
	}
	p.skew, p.req.TimeNs = -999*time.Hour, p.req.TimeNs+int64(999*time.Hour)
	if p.serve(); p.deliver() != nil {
		t.Error("a leader whose clock has jumped replaced a valid SVID")
	}
}

func TestBadAnswers(t *testing.T) {
	for name, cert := range map[string][]byte{"a refusal": nil, "garbage": []byte("x"), "another key": newPair().cert.Raw, "too long": bytes.Repeat([]byte("x"), 1<<20)} {
		p := newPair()
		p.call()
		p.req.Svids[0].Cert = cert
		reply := p.call()
		if ready, trouble := p.task.State(); ready || trouble == nil || len(reply.Keys) > 0 {
			t.Errorf("after %s: ready %t, trouble %v, reply %v", name, ready, trouble, reply)
		}
		p.req.TimeNs += int64(time.Minute)
		if p.serve(); p.deliver() == nil {
			t.Errorf("after %s, the task did not ask again", name)
		}
	}
}

func TestBadRequests(t *testing.T) {
	type request = *api.IdentifyRequest
	p := newPair()
	p.call()
	leaf := must(x509.ParseCertificate(p.req.Svids[0].Cert))
	tokenKeys := newTokenPair().req.TokenKeys
	for name, change := range map[string]func(request){
		"an empty bundle":         func(r request) { r.Bundle = nil },
		"a signer outside it":     func(r request) { r.SignerKeyId = newPair().cert.SubjectKeyId },
		"a signer that is no CA":  func(r request) { r.Bundle, r.SignerKeyId = append(r.Bundle, leaf.Raw), leaf.SubjectKeyId },
		"too many CAs":            func(r request) { r.Bundle = slices.Repeat(r.Bundle, warden.IdentityBundleMax+1) },
		"too many SVIDs":          func(r request) { r.Svids = slices.Repeat(r.Svids, warden.IdentityBatchMax+1) },
		"no lifetime":             func(r request) { r.TtlNs = 0 },
		"too long a lifetime":     func(r request) { r.TtlNs = int64(warden.IdentityTTLMax) + 1 },
		"too many keys of tokens": func(r request) { r.TokenKeys = slices.Repeat(tokenKeys, warden.IdentityBundleMax+1) },
		"too many tokens":         func(r request) { r.Tokens = make([]*api.TaskTokens, warden.IdentityBatchMax+1) },
		"too many audiences":      func(r request) { r.Audiences = make([]string, warden.ZoneAudiencesMax+1) },
		"too long an issuer":      func(r request) { r.Issuer = strings.Repeat("a", warden.IssuerBytes+1) },
	} {
		req := api.Clone(p.req)
		change(req)
		if _, err := p.Identify(req, p.now()); warden.CodeOf(err) != warden.CodeInvalid {
			t.Errorf("Identify(%s) = %v, want [%s]", name, err, warden.CodeInvalid)
		}
	}
}

func TestAnSVIDFromTheFutureIsReplaced(t *testing.T) {
	p := newPair()
	p.serve()
	p.req.TimeNs -= int64(2 * warden.LeafBackdate)
	if reply := p.call(); len(reply.Keys) != 1 {
		t.Errorf("Identify(a clock that has jumped back) = %v, want a new key", reply)
	}
}

// A task that is not meant to run gets no new SVID. It holds up a rotation only while it has an
// SVID from another CA.
func TestAStoppingTask(t *testing.T) {
	p := newPair()
	p.task.Want(false)
	if reply := p.serve(); !reply.Settled || p.deliver() != nil {
		t.Errorf("Identify(a task without an SVID) = %v, want a settled node and no files", reply)
	}
	p.task.Drop()

	p = newPair()
	p.serve()
	p.task.Want(false)
	p.replaceCA()
	if reply := p.serve(); reply.Settled {
		t.Errorf("Identify(a task with an SVID from the old CA) = %v, want an unsettled node", reply)
	}
}

func TestWhenFilesAreDeliveredAgain(t *testing.T) {
	for name, change := range map[string]func(*pair){
		"DeliverAgain": func(p *pair) { p.task.DeliverAgain() },
		"a new issuer": func(p *pair) { p.req.Issuer = "https://example.org" },
	} {
		p := newPair()
		p.serve()
		p.deliver()
		change(p)
		p.serve()
		if first, second := p.deliver() != nil, p.deliver() != nil; !first || second {
			t.Errorf("after %s, two calls of Deliver give files: %t, %t, want true, false", name, first, second)
		}
	}
}

// A new daemon takes a task's SVID from the task's files, unless it has a newer SVID already.
func TestResume(t *testing.T) {
	old := newPair()
	old.serve()
	has := old.task.First()
	restart := func() *pair {
		p := &pair{req: old.req, cert: old.cert, key: old.key}
		p.task = p.Add("t", true)
		p.task.Want(true)
		return p
	}

	p := restart()
	must(0, p.task.Resume(has))
	if p.deliver() != nil {
		t.Error("the task got files before a manager has sent the bundle")
	}
	p.serve()
	if p.deliver() == nil || p.signed != 0 {
		t.Errorf("after Resume, %d SVIDs were signed, want a delivery of the old one", p.signed)
	}

	p = restart()
	if reply := p.serve(); reply.Settled {
		t.Errorf("Identify(an adopted task that lacks its new SVID) = %v, want an unsettled node", reply)
	}
	must(0, p.task.Resume(has))
	if bytes.Equal(p.task.First().SVID, has.SVID) {
		t.Error("Resume has replaced a newer SVID")
	}
}

// A task that does not take its files holds up a rotation for one minute.
func TestPatienceWithATask(t *testing.T) {
	for name, hold := range map[string]func(*keeper.Task){
		"a program that does not load its files": (*keeper.Task).AwaitLoad,
		"a delivery that fails": func(task *keeper.Task) {
			task.DeliverAgain()
			task.Deliver(func(executor.IdentityFiles) error { return errors.New("no signal") })
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := newPair()
			p.serve()
			p.deliver()
			hold(p.task)
			time.Sleep(time.Minute)
			within := p.serve().Settled
			time.Sleep(time.Second)
			if after := p.serve().Settled; within || !after {
				t.Errorf("with %s, the node is settled within a minute: %t, and after it: %t, want false, true", name, within, after)
			}
		})
	}
}

func TestBatches(t *testing.T) {
	p := newPair()
	for i := range warden.IdentityBatchMax {
		p.Add(fmt.Sprint(i), false).Want(true)
	}
	if first := p.call(); len(first.Keys) != warden.IdentityBatchMax || !p.serve().Settled || p.signed != warden.IdentityBatchMax+1 {
		t.Errorf("the first reply has %d keys, and %d were signed in all", len(first.Keys), p.signed)
	}
}
