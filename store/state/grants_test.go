package state_test

import (
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

func ending(g *api.Grant, ns int64) *api.Grant {
	g.EndsNs = ns
	return g
}

func (p *invitee) give(grants ...*api.Grant) *api.Operation {
	return put(p.record(), func(o *api.Operator) { o.Grants = grants })
}

func TestADrainerOnlyDrainsAndRemoves(t *testing.T) {
	base := newEstate(t)
	base.ok(base.alice.give(grantOf("drainer", "default", "pci")))
	node := func(change func(*api.Node)) ops { return ops{put(base.node("w1"), change)} }
	for name, way := range map[string]way{
		"a drain":     {node(func(n *api.Node) { n.Availability = api.Availability_AVAILABILITY_DRAIN }), ""},
		"a removal":   {evictionOf(base.node("w1")), ""},
		"a label":     {node(func(n *api.Node) { n.Labels = map[string]string{"a": "b"} }), "maintainer:default"},
		"a move":      {node(func(n *api.Node) { n.NextZone = "pci" }), "maintainer:default"},
		"an approval": {node(func(n *api.Node) { n.ApprovedNs = 1 }), "maintainer:default"},
		"a promotion": {node(func(n *api.Node) { n.DesiredRole = api.Role_ROLE_MANAGER }), "grant admin"},
		"a token":     {ops{store.Put(storetest.Token(api.Role_ROLE_WORKER), 0)}, "maintainer:default"},
		"an update":   {base.ways()["an update"].ops, "deployer:default"},
	} {
		code := warden.CodeDenied
		if way.text == "" {
			code = ""
		}
		wantOutcome(t, name, base.fork(t).alice.commit(way.ops...), code, way.text)
	}
}

// The apply does not wait for the command that removes the grant.
func TestAGrantCountsUntilItsEnd(t *testing.T) {
	e := newEstate(t)
	end := e.now + int64(time.Hour)
	e.ok(e.alice.give(grantOf("deployer", "pci"), ending(grantOf("deployer", "default"), end)))
	wantOutcome(t, "an update before the end", e.alice.commit(e.ways()["an update"].ops...), "", "")
	e.now = end
	wantOutcome(t, "an update at the end", e.alice.commit(e.ways()["an update"].ops...), warden.CodeDenied, "deployer:default")
}

func TestAnAdminWhoseGrantEndsGivesNoAccessBeyondIt(t *testing.T) {
	e := newEstate(t)
	end := e.now + int64(time.Hour)
	e.ok(e.alice.give(ending(grantOf("admin"), end)))
	bob := e.login("bob", grantOf("viewer", "default", "pci"))
	invitation := storetest.Token(api.Role_ROLE_UNSPECIFIED)
	invitation.OperatorId, invitation.UsesMax = bob.id, 1
	for name, op := range map[string]*api.Operation{
		"the grant for good": e.alice.give(grantOf("admin")),
		"a later end":        e.alice.give(ending(grantOf("admin"), end+1)),
		"a grant for bob":    bob.give(grantOf("observer", "pci")),
		"a new operator":     store.Put(&api.Operator{Id: warden.NewID(), Name: "eve", Grants: []*api.Grant{grantOf("auditor")}}, 0),
		"a subject":          put(bob.record(), func(o *api.Operator) { o.Subjects = []string{"CN=alice"} }),
		"a promotion":        put(e.node("w1"), func(n *api.Node) { n.DesiredRole = api.Role_ROLE_MANAGER }),
		"an invitation":      store.Put(invitation, 0),
	} {
		wantOutcome(t, name, e.alice.commit(op), warden.CodeDenied, "would outlast the grant")
	}
	wantOutcome(t, "taking a zone away", e.alice.commit(bob.give(grantOf("viewer", "pci"))), "", "")
	wantOutcome(t, "a grant that ends in time", e.alice.commit(bob.give(ending(grantOf("observer", "pci"), end))), "", "")
	wantOutcome(t, "removing bob", e.alice.commit(remove(bob.record())), "", "")
}

// Otherwise the end of the role admin would leave a deployer who can start tasks on a manager.
func TestAnAdminGrantThatEndsDoesNotCoverADeployerBesideAManager(t *testing.T) {
	w := newWorld(t)
	w.ok(put(w.s.View().Node(w.manager), func(n *api.Node) { n.Availability = api.Availability_AVAILABILITY_ACTIVE }))
	alice := newInvitee(w, "alice", ending(grantOf("admin"), w.now+int64(time.Hour)))
	wantOutcome(t, "a lasting deployer", w.apply(alice.give(alice.record().Grants[0], grantOf("deployer", "default"))),
		warden.CodeInUse, "can run on the manager")
}

func TestOlderRulesIgnoreTheEndOfAGrant(t *testing.T) {
	e := estate{world: newWorldOf(t, warden.GrantsVersion-1)}
	alice := e.login("alice", ending(grantOf("admin"), 1))
	wantOutcome(t, "an admin's change", alice.commit(store.Put(storetest.Zone("new"), 0)), "", "")
	wantOutcome(t, "a new role", e.apply(alice.give(grantOf("observer", "pci"))), warden.CodeInvalid, "no role")
}
