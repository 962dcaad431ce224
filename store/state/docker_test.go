package state_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

// export makes the operator export a key, and returns the holder of that key.
func (p *invitee) export(e *api.ExportKey) (*invitee, *api.Result) {
	e.Id, e.Hash = warden.NewID(), storetest.Hash()
	return &invitee{w: p.w, id: p.id, keyID: e.Id, hash: e.Hash}, p.send(p.hash, &api.Operation{Of: &api.Operation_ExportKey{ExportKey: e}})
}

// mint makes the operator mint a join token.
func (p *invitee) mint() (id string, r *api.Result) {
	token := storetest.Token(api.Role_ROLE_WORKER)
	token.ExpiresNs = p.w.now + int64(time.Hour)
	return token.Id, p.send(p.hash, store.Put(token, 0))
}

func loggedIn(t *testing.T, w *world, name string, static time.Duration) *invitee {
	p := newInvitee(w, name, grantOf("admin"))
	wantOutcome(t, "login", p.accept(p.invitation(static), storetest.Hash()), "", "")
	return p
}

func TestExportedKeysEndWithTheirParent(t *testing.T) {
	w := newWorld(t)
	alice := loggedIn(t, w, "alice", 0)
	long, _ := alice.export(&api.ExportKey{TtlNs: 1 << 62})
	short, _ := alice.export(&api.ExportKey{TtlNs: int64(time.Hour)})
	if o := alice.record(); o.Key(long.keyID).GetExpiresNs() != o.Key(alice.keyID).ExpiresNs || o.Key(short.keyID).GetExpiresNs()-o.Key(short.keyID).GetIssuedNs() != int64(time.Hour) {
		t.Errorf("the keys are %v, want one that expires with its parent, and one for an hour", o.Keys)
	}
	_, r := long.export(&api.ExportKey{})
	wantOutcome(t, "an export with an exported key", r, warden.CodeDenied, "static")
	wantOutcome(t, "the renewal of an exported key", long.renew(long.hash, storetest.Hash()), warden.CodeDenied, "static")
	_, r = alice.export(&api.ExportKey{TtlNs: -1})
	wantOutcome(t, "a negative lifetime", r, warden.CodeInvalid, "negative")

	token, r := long.mint()
	wantOutcome(t, "minting with an exported key", r, "", "")
	w.ok(put(alice.record(), func(o *api.Operator) { o.Keys = o.Keys[1:] }))
	if keys := alice.record().Keys; len(keys) > 0 || w.s.View().Token(token).RevokedNs == 0 {
		t.Errorf("the keys %v or their token have outlived the key that made them", keys)
	}
}

// A renewal lists the keys that its context has exported. Any other export of that login comes from
// a copy of the context, so it is removed and its tokens are revoked.
func TestRenewalRemovesTheExportsOfACopy(t *testing.T) {
	w := newWorld(t)
	alice := loggedIn(t, w, "alice", 0)
	laptop := *alice
	wantOutcome(t, "a second login", laptop.accept(laptop.invitation(0), storetest.Hash()), "", "")
	own, _ := alice.export(&api.ExportKey{})
	copied, _ := alice.export(&api.ExportKey{})
	other, _ := laptop.export(&api.ExportKey{})
	token, _ := copied.mint()
	next := storetest.Hash()
	wantOutcome(t, "announcing", alice.renew(alice.hash, next), "", "")
	wantOutcome(t, "renewing", alice.send(next, &api.Operation{Of: &api.Operation_RenewKey{RenewKey: &api.RenewKey{Exported: [][]byte{own.hash}}}}), "", "")
	if o := alice.record(); o.Key(own.keyID) == nil || o.Key(other.keyID) == nil || o.Key(copied.keyID) != nil || w.s.View().Token(token).RevokedNs == 0 {
		t.Errorf("the keys are %v, want all but %s, whose token is revoked", o.Keys, copied.keyID)
	}
	_, r := alice.export(&api.ExportKey{})
	wantOutcome(t, "an export with the replaced key", r, warden.CodeWrongKey, "replaced")
	if laptop.export(&api.ExportKey{Replaces: own.hash}); alice.record().Key(own.keyID) == nil {
		t.Error("a login has replaced the exported key of another login")
	}
}

func TestExportedKeysHaveTheirOwnLimit(t *testing.T) {
	alice := loggedIn(t, newWorld(t), "alice", 0)
	var last *invitee
	var r *api.Result
	for range 8 {
		last, r = alice.export(&api.ExportKey{})
		wantOutcome(t, "an export", r, "", "")
	}
	_, r = alice.export(&api.ExportKey{})
	wantOutcome(t, "one more export", r, warden.CodeTooLarge, "--key-rm")
	_, r = alice.export(&api.ExportKey{Replaces: last.hash})
	wantOutcome(t, "a replacement", r, "", "")
	wantOutcome(t, "a second login", alice.accept(alice.invitation(0), storetest.Hash()), "", "")
}

// A certificate subject belongs to one operator, who may have 16. It may make changes while it is
// bound, but may not export keys, and unbinding it revokes its tokens.
func TestSubjects(t *testing.T) {
	w := newWorld(t)
	alice, bob := newInvitee(w, "alice", grantOf("admin")), newInvitee(w, "bob")
	bind := func(p *invitee, subjects ...string) *api.Result {
		return w.apply(put(p.record(), func(o *api.Operator) { o.Subjects = subjects }))
	}
	alice.keyID = "CN=alice"
	wantOutcome(t, "binding", bind(alice, "CN=alice"), "", "")
	wantOutcome(t, "binding twice", bind(bob, "CN=alice"), warden.CodeExists, "operator alice")
	wantOutcome(t, "binding an apostrophe", bind(alice, "CN=O'Neil", "CN=alice"), "", "")
	if hint, want := bind(bob, "CN=O'Neil").GetHint(), `--subject-rm 'CN=O'\''Neil'`; !strings.Contains(hint, want) {
		t.Errorf("binding a subject with an apostrophe twice gives the hint %q, want %s in it", hint, want)
	}
	var many []string
	for i := range 17 {
		many = append(many, fmt.Sprintf("CN=%02d", i))
	}
	wantOutcome(t, "16 subjects", bind(bob, many[:16]...), "", "")
	wantOutcome(t, "17 subjects", bind(bob, many...), warden.CodeTooLarge, "limit")
	for _, bad := range [][]string{{""}, {warden.NewID()}, {"CN=\x00"}, {"CN=b", "CN=a"}, {"CN=a", "CN=a"}} {
		wantOutcome(t, fmt.Sprintf("the subjects %q", bad), bind(bob, bad...), warden.CodeInvalid, "subject")
	}

	token, r := alice.mint()
	wantOutcome(t, "a change by a subject", r, "", "")
	_, r = alice.export(&api.ExportKey{})
	wantOutcome(t, "an export by a subject", r, warden.CodeDenied, "no operator's key")
	if bind(alice, "CN=alice", "CN=other"); w.s.View().Token(token).RevokedNs != 0 {
		t.Error("a change of the operator has revoked the token of a subject that is still bound")
	}
	wantOutcome(t, "unbinding", bind(alice), "", "")
	_, r = alice.mint()
	wantOutcome(t, "a change that has raced with the unbinding", r, warden.CodeDenied, "not bound")
	if w.s.View().Token(token).RevokedNs == 0 {
		t.Error("a token has outlived the subject that minted it")
	}
}

func TestDockerAccessWaitsForItsVersion(t *testing.T) {
	w := newWorldOf(t, warden.DockerTLSVersion-1)
	alice := loggedIn(t, w, "alice", 0)
	_, r := alice.export(&api.ExportKey{})
	wantOutcome(t, "an export", r, warden.CodeInvalid, "")
	wantOutcome(t, "a subject", w.apply(put(alice.record(), func(o *api.Operator) { o.Subjects = []string{"CN=a"} })), warden.CodeInvalid, "")
}
