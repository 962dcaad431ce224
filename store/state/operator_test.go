package state_test

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/state"
	"warden/store/storetest"
)

// invitee is an operator of a world, with the key of the latest login.
type invitee struct {
	w     *world
	id    string
	keyID string
	hash  []byte

	browser bool // ID tokens come from a person's browser, and not from a job
}

func newInvitee(w *world, name string, grants ...*api.Grant) *invitee {
	w.t.Helper()
	o := &api.Operator{Id: warden.NewID(), Name: name, Grants: grants}
	w.ok(store.Put(o, 0))
	return &invitee{w: w, id: o.Id}
}

func (p *invitee) record() *api.Operator { return p.w.s.View().Operator(p.id) }

func (p *invitee) invitation(static time.Duration) *api.Token {
	p.w.t.Helper()
	t := storetest.Token(api.Role_ROLE_UNSPECIFIED)
	t.OperatorId, t.UsesMax, t.StaticNs, t.ExpiresNs = p.id, 1, int64(static), p.w.now+int64(time.Hour)
	p.w.ok(store.Put(t, 0))
	return t
}

// send applies the operation in the operator's name, over a connection with the key hash.
func (p *invitee) send(hash []byte, op *api.Operation) *api.Result {
	c := storetest.Command(op)
	c.Actor = &api.Actor{Kind: "operator", Name: p.record().GetName(), Id: p.id, KeyId: p.keyID, KeyHash: hash}
	return p.w.command(c)
}

func (p *invitee) accept(t *api.Token, hash []byte) *api.Result {
	p.keyID, p.hash = t.Id, hash
	return p.send(hash, &api.Operation{Of: &api.Operation_AcceptInvitation{AcceptInvitation: &api.AcceptInvitation{TokenId: t.Id, KeyHash: hash}}})
}

func (p *invitee) renew(with, next []byte) *api.Result {
	return p.send(with, &api.Operation{Of: &api.Operation_RenewKey{RenewKey: &api.RenewKey{NextHash: next}}})
}

func grantOf(role string, zones ...string) *api.Grant { return &api.Grant{Role: role, Zones: zones} }

func wantOutcome(t *testing.T, what string, r *api.Result, code warden.Code, text string) {
	t.Helper()
	if warden.Code(r.Code) != code || !strings.Contains(r.Text+r.Hint, text) {
		t.Fatalf("%s = %q [%s], want %q [%s]", what, r.Text, r.Code, text, code)
	}
}

// The apply refuses malformed operators. An operator's key survives a snapshot, and its keys and
// invitations are removed with it.
func TestOperatorRecords(t *testing.T) {
	w := newWorld(t)
	alice := newInvitee(w, "alice", grantOf("viewer", "pci"))
	wantOutcome(t, "login", alice.accept(alice.invitation(0), storetest.Hash()), "", "")
	change := func(f func(*api.Operator)) *api.Operation { return put(alice.record(), f) }
	grant := func(g ...*api.Grant) *api.Operation { return change(func(o *api.Operator) { o.Grants = g }) }
	for what, op := range map[string]*api.Operation{
		"an unknown role":       grant(grantOf("root")),
		"a viewer everywhere":   grant(grantOf("viewer")),
		"an admin of one zone":  grant(grantOf("admin", "pci")),
		"a role twice":          grant(grantOf("viewer", "pci"), grantOf("viewer", "default")),
		"unsorted zones":        grant(grantOf("viewer", "pci", "default")),
		"a new name":            change(func(o *api.Operator) { o.Name = "bob" }),
		"a key from nowhere":    change(func(o *api.Operator) { o.Keys = append(o.Keys, &api.OperatorKey{Id: "x", Hash: storetest.Hash()}) }),
		"a key twice":           change(func(o *api.Operator) { o.Keys = append(o.Keys, o.Keys[0]) }),
		"a key that lives on":   change(func(o *api.Operator) { o.Keys[0].ExpiresNs++ }),
		"a name with a capital": store.Put(&api.Operator{Id: warden.NewID(), Name: "Alice"}, 0),
	} {
		wantOutcome(t, what, w.apply(op), warden.CodeInvalid, "")
	}
	wantOutcome(t, "an unknown zone", w.apply(grant(grantOf("viewer", "nowhere"))), warden.CodeNotFound, "no zone")
	wantOutcome(t, "a taken name", w.apply(store.Put(&api.Operator{Id: warden.NewID(), Name: "alice"}, 0)), warden.CodeExists, "")

	w.ok(store.Put(storetest.Zone("empty"), 0))
	w.ok(grant(grantOf("viewer", "empty")))
	wantOutcome(t, "removing a granted zone", w.apply(remove(w.s.View().Zone("empty"))), warden.CodeInUse, "operator alice")

	restored, err := state.Read(bytes.NewReader(w.snapshot()))
	if err != nil {
		t.Fatal(err)
	}
	if o, k := restored.View().OperatorByKey(alice.hash); o.GetName() != "alice" || k.GetId() != alice.keyID {
		t.Errorf("OperatorByKey after a snapshot = %v, %v, want the key of alice", o, k)
	}

	unused := alice.invitation(0)
	w.ok(remove(alice.record()))
	if o, _ := w.s.View().OperatorByKey(alice.hash); o != nil || w.s.View().Token(unused.Id) != nil {
		t.Error("a key or an invitation has outlived its operator")
	}
}

func TestOperatorsWaitForTheirVersion(t *testing.T) {
	w := newWorldOf(t, warden.OperatorsVersion-1)
	wantOutcome(t, "an operator", w.apply(store.Put(&api.Operator{Id: warden.NewID(), Name: "alice"}, 0)), warden.CodeInvalid, "it is empty")
	early := &invitee{w: w, id: warden.NewID()}
	wantOutcome(t, "a login", early.accept(w.workers, storetest.Hash()), warden.CodeInvalid, "")
}

// An invitation logs in only its own operator, once and before it expires, and neither it nor a
// join token works as the other. Only unexpired keys count toward an operator's limit.
func TestInvitations(t *testing.T) {
	w := newWorld(t)
	alice, bob := newInvitee(w, "alice", grantOf("auditor")), newInvitee(w, "bob", grantOf("admin"))
	invitation := alice.invitation(0)
	wantOutcome(t, "the invitation of another operator", bob.accept(invitation, storetest.Hash()), warden.CodeDenied, "")
	if r := bob.accept(w.workers, storetest.Hash()); r.Code == "" {
		t.Error("a join token logs an operator in")
	}
	node := storetest.Node("intruder", invitation)
	node.Role, node.DesiredRole = api.Role_ROLE_WORKER, api.Role_ROLE_WORKER
	wantOutcome(t, "a join", w.apply(storetest.Join(node)...), warden.CodeWrongRole, "invitation")
	wantOutcome(t, "a login", alice.accept(invitation, storetest.Hash()), "", "")
	wantOutcome(t, "the key of another operator", bob.accept(bob.invitation(0), alice.hash), warden.CodeWrongKey, "already in use")
	wantOutcome(t, "a second login", alice.accept(invitation, storetest.Hash()), warden.CodeUsedUp, "")

	late := alice.invitation(0)
	w.now += int64(time.Hour)
	wantOutcome(t, "a late login", alice.accept(late, storetest.Hash()), warden.CodeExpired, "")

	for range warden.OperatorKeysMax - 1 {
		wantOutcome(t, "a login below the limit", alice.accept(alice.invitation(time.Minute), storetest.Hash()), "", "")
	}
	last := alice.invitation(0)
	wantOutcome(t, "a login past the limit", alice.accept(last, storetest.Hash()), warden.CodeTooLarge, "--key-rm")
	w.now += int64(time.Minute)
	wantOutcome(t, "the same login after some keys have expired", alice.accept(last, storetest.Hash()), "", "")
	if n := len(alice.record().Keys); n != 2 {
		t.Errorf("alice has %d keys, want the 2 that have not expired", n)
	}
}

// An announced key replaces the old one only when it confirms the renewal, and the old key is
// remembered until it would have expired. Replaced, expired and static keys cannot renew.
func TestKeyRenewal(t *testing.T) {
	w := newWorld(t)
	alice := newInvitee(w, "alice", grantOf("auditor"))
	wantOutcome(t, "login", alice.accept(alice.invitation(0), storetest.Hash()), "", "")
	key := func() *api.OperatorKey { return alice.record().Key(alice.keyID) }
	first, second, expires := alice.hash, storetest.Hash(), key().ExpiresNs
	for range 2 {
		wantOutcome(t, "announcing a key", alice.renew(first, second), "", "")
		wantOutcome(t, "confirming with the old key", alice.renew(first, nil), "", "")
	}
	if !bytes.Equal(key().Hash, first) || key().ExpiresNs != expires {
		t.Fatalf("the key = %v, want it unchanged until the next key has been shown", key())
	}
	wantOutcome(t, "announcing with the next key", alice.renew(second, storetest.Hash()), warden.CodeWrongKey, "")
	for range 2 {
		wantOutcome(t, "confirming", alice.renew(second, nil), "", "")
	}
	if k := key(); !k.Accepts(second) || k.Accepts(first) || k.ExpiresNs <= expires {
		t.Fatalf("the key = %v, want only the second hash, with a later expiry", k)
	}
	if _, k := w.s.View().OperatorByKey(first); k.GetId() != alice.keyID {
		t.Error("the replaced key is not recognised")
	}
	wantOutcome(t, "renewing with the replaced key", alice.renew(first, storetest.Hash()), warden.CodeWrongKey, "replaced")
	wantOutcome(t, "returning to the replaced key", alice.renew(second, first), warden.CodeWrongKey, "in use")

	// A thief renews as often as possible, so that the key forgets the hash of the owner's copy.
	wantOutcome(t, "an early renewal", alice.renew(second, storetest.Hash()), warden.CodeLimited, "too recently")
	for w.now < expires+int64(7*24*time.Hour) {
		w.now += int64(time.Hour)
		if next := storetest.Hash(); alice.renew(second, next).Code == "" {
			wantOutcome(t, "another renewal", alice.renew(next, nil), "", "")
			second = next
		}
		if _, k := w.s.View().OperatorByKey(first); k == nil && w.now < expires {
			t.Fatalf("the first key is forgotten %s before it would have expired", time.Duration(expires-w.now))
		}
	}
	if n := len(key().Replaced); n != 32 {
		t.Errorf("the key remembers %d hashes, want 32", n)
	}
	w.now += int64(warden.OperatorKeyTTL)
	if r := alice.renew(second, storetest.Hash()); r.Code == "" {
		t.Error("an expired key renews itself")
	}

	wantOutcome(t, "a static login", alice.accept(alice.invitation(time.Hour), storetest.Hash()), "", "")
	wantOutcome(t, "renewing a static key", alice.renew(alice.hash, storetest.Hash()), warden.CodeDenied, "static")
}

// A key that was issued while the clocks ran ahead must not live longer because of that.
func TestResetOfTheTimeShortensKeysAndVoidsInvitations(t *testing.T) {
	w := newWorld(t)
	alice := newInvitee(w, "alice", grantOf("auditor"))
	right := w.now
	w.now += int64(1000 * 24 * time.Hour)
	wantOutcome(t, "login", alice.accept(alice.invitation(0), storetest.Hash()), "", "")
	unused := alice.invitation(0)
	reset := storetest.Command(&api.Operation{Of: &api.Operation_ResetTime{ResetTime: &api.ResetTime{}}})
	reset.Actor, reset.TimeNs, w.now = &api.Actor{Kind: "uid", Name: "0"}, right, right
	wantOutcome(t, "the reset", w.command(reset), "", "")
	if left := time.Duration(alice.record().Keys[0].ExpiresNs - right).Round(time.Minute); left != warden.OperatorKeyTTL {
		t.Errorf("the key has %s left, want %s", left, warden.OperatorKeyTTL)
	}
	wantOutcome(t, "an invitation from before the reset", alice.accept(unused, storetest.Hash()), warden.CodeRevoked, "")
}

func TestManagersAreOutOfReachOfDeployers(t *testing.T) {
	w := newWorld(t)
	node := func(id string, f func(*api.Node)) *api.Operation { return put(w.s.View().Node(id), f) }
	availability := func(id string, a api.Availability) *api.Operation {
		return node(id, func(n *api.Node) { n.Availability = a })
	}
	promote := func(id string) *api.Operation {
		return node(id, func(n *api.Node) { n.DesiredRole, n.Address = api.Role_ROLE_MANAGER, "10.0.0.9:2377" })
	}
	w.ok(availability(w.manager, api.Availability_AVAILABILITY_ACTIVE))
	newInvitee(w, "viewer", grantOf("viewer", "default"))
	newInvitee(w, "admin", grantOf("admin"), grantOf("deployer", "default"))
	alice := newInvitee(w, "alice", grantOf("deployer", "pci"))
	widen := func() *api.Operation {
		return put(alice.record(), func(o *api.Operator) { o.Grants = []*api.Grant{grantOf("maintainer", "default", "pci")} })
	}
	wantOutcome(t, "a grant beside an active manager", w.apply(widen()), warden.CodeInUse, "--availability drain")

	w.ok(store.Put(storetest.Placed(w.webTask, w.manager), 1))
	w.ok(availability(w.manager, api.Availability_AVAILABILITY_DRAIN))
	wantOutcome(t, "a grant beside a drained manager with a task", w.apply(widen()), warden.CodeInUse, "")
	w.ok(storetest.Report(w.s.View().Task(w.webTask.Id), api.TaskState_TASK_FAILED))
	w.ok(widen())

	for _, a := range []api.Availability{api.Availability_AVAILABILITY_ACTIVE, api.Availability_AVAILABILITY_PAUSE} {
		wantOutcome(t, a.String(), w.apply(availability(w.manager, a)), warden.CodeInUse, "must be drained")
	}
	wantOutcome(t, "promoting an active worker", w.apply(promote(w.pci.Id)), warden.CodeInUse, "zone pci")
	w.ok(availability(w.worker.Id, api.Availability_AVAILABILITY_DRAIN))
	wantOutcome(t, "promoting a drained worker with a task", w.apply(promote(w.worker.Id)), warden.CodeInUse, "")

	managers := storetest.Token(api.Role_ROLE_MANAGER)
	w.ok(store.Put(managers, 0))
	joining := storetest.Node("m2", managers)
	joining.Address = "10.0.0.8:2377"
	wantOutcome(t, "the join of an active manager", w.apply(storetest.Join(joining)...), warden.CodeInUse, "")
	joining.Availability = api.Availability_AVAILABILITY_DRAIN
	w.ok(storetest.Join(joining)...)

	w.ok(store.Put(storetest.Zone("control"), 0))
	w.ok(node(w.manager, func(n *api.Node) { n.NextZone = "control" }))
	w.ok(node(w.manager, func(n *api.Node) { n.Zone = "control" }))
	w.ok(availability(w.manager, api.Availability_AVAILABILITY_ACTIVE))
	wantOutcome(t, "moving an active manager", w.apply(node(w.manager, func(n *api.Node) { n.NextZone = "pci" })), warden.CodeInUse, "zone pci")
}
