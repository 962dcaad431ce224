package control_test

import (
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc/metadata"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
	"warden/tokens"
)

// typedGrants parses grants as users type them, such as "viewer:a,b admin".
func typedGrants(text string) (grants []*api.Grant) {
	for word := range strings.FieldsSeq(text) {
		role, zones, _ := strings.Cut(word, ":")
		grants = append(grants, &api.Grant{Role: role, Zones: strings.FieldsFunc(zones, func(r rune) bool { return r == ',' })})
	}
	return grants
}

// Inviting a name again gives another invitation for the same operator. A refused request stores
// nothing, and the log does not show the invitation.
func TestInviteOperator(t *testing.T) {
	w := newWorld(t)
	do[*api.ChangeReply](t, w.Server, "UpdateNode", &api.UpdateNodeRequest{Reference: w.self, Availability: api.Availability_AVAILABILITY_ACTIVE})
	invite := func(name, grants string) *api.InviteOperatorRequest {
		return &api.InviteOperatorRequest{Name: name, Grants: typedGrants(grants)}
	}
	first := do[*api.InviteOperatorReply](t, w.Server, "InviteOperator", invite("alice", "deployer:pci,pci"))
	if !strings.HasPrefix(first.Invitation, "WDNINV-1-") || len(first.Addresses) != 1 || len(first.Warnings) != 1 || !strings.Contains(first.Warnings[0], "the node's network") {
		t.Errorf("InviteOperator = %v, want an invitation, an address and a warning about the node's network", first)
	}
	for _, grants := range []string{"", "deployer:pci"} {
		if again := do[*api.InviteOperatorReply](t, w.Server, "InviteOperator", invite("alice", grants)); again.OperatorId != first.OperatorId {
			t.Errorf("inviting alice again with %q creates another operator", grants)
		}
	}
	for _, c := range []struct {
		request *api.InviteOperatorRequest
		code    warden.Code
		text    string
	}{
		{invite("alice", "admin"), warden.CodeExists, "deployer:pci"},
		{invite("bob", ""), warden.CodeInvalid, "--role"},
		{invite("bob", "root"), warden.CodeInvalid, "viewer, observer"},
		{invite("bob", "viewer"), warden.CodeInvalid, "--zone"},
		{invite("bob", "admin:pci"), warden.CodeInvalid, "whole cluster"},
		{invite("bob", "viewer:pcj"), warden.CodeNotFound, "pcj"},
		{invite("bob", "deployer:default"), warden.CodeInUse, "--availability drain"},
		{invite("Bob Smith", "admin"), warden.CodeInvalid, "not a valid name"},
		{&api.InviteOperatorRequest{Name: "alice", StaticNs: int64(warden.StaticKeyMax) + 1}, warden.CodeInvalid, "397 days"},
		{&api.InviteOperatorRequest{Name: "alice", TtlNs: -1}, warden.CodeInvalid, "out of range"},
	} {
		before := w.contents(t)
		_, err := call(t.Context(), w.Server, "InviteOperator", c.request)
		wantError(t, c.request.String(), err, c.code, c.text)
		w.wantUnchanged(t, c.request.String(), before)
	}
	if v := w.store.View(); len(v.Operators()) != 1 || len(v.Tokens()) != 3 {
		t.Errorf("there are %d operators and %d invitations, want 1 and 3", len(v.Operators()), len(v.Tokens()))
	}
	if strings.Contains(w.log.String(), first.Invitation) {
		t.Error("the log shows an invitation")
	}
}

// After a lost reply, the repeated call replaces the invitation that nobody has seen.
func TestInviteOperatorRepeated(t *testing.T) {
	w := newWorld(t)
	ctx := metadata.NewIncomingContext(t.Context(), metadata.Pairs(api.RequestIDKey, "once"))
	seen := map[string]bool{}
	for range 3 {
		reply, err := call(ctx, w.Server, "InviteOperator", &api.InviteOperatorRequest{Name: "alice", Grants: typedGrants("auditor")})
		if err != nil {
			t.Fatal(err)
		}
		text := reply.(*api.InviteOperatorReply).Invitation
		seen[text] = true
		invitation, err := tokens.ParseInvitation(text)
		if err != nil {
			t.Fatal(err)
		}
		if key := invitation.Key(); !slices.Equal(w.store.View().Token(invitation.ID).GetKey(), key[:]) {
			t.Errorf("the state lacks the key of the newest invitation, %s", invitation.ID)
		}
	}
	if v := w.store.View(); len(seen) != 3 || len(v.Tokens()) != 1 {
		t.Errorf("three calls give %d texts and leave %d invitations, want 3 and 1", len(seen), len(v.Tokens()))
	}
}

// Grants can be set, added and removed, and the reply names the managers that did not confirm. An
// invitation is removed like a key; a grant or key that is not held gives [not-found].
func TestUpdateOperator(t *testing.T) {
	w := newWorld(t)
	do[*api.InviteOperatorReply](t, w.Server, "InviteOperator", &api.InviteOperatorRequest{Name: "alice", Grants: typedGrants("viewer:pci")})
	w.cluster.silent = []string{"m3"}
	for _, c := range []struct{ set, add, remove, want string }{
		{"", "viewer:default auditor", "", "auditor viewer:default,pci"},
		{"", "auditor", "", "auditor viewer:default,pci"},
		{"", "deployer:pci", "viewer:pci", "auditor deployer:pci viewer:default"},
		{"", "viewer:pci", "viewer", "auditor deployer:pci viewer:pci"},
		{"", "", "viewer auditor", "deployer:pci"},
		{"", "", "deployer:pci", "none"},
		{"admin", "", "", "admin"},
	} {
		r := &api.UpdateOperatorRequest{Reference: "alice", Grants: typedGrants(c.set), Add: typedGrants(c.add), Remove: typedGrants(c.remove)}
		reply := do[*api.ChangeReply](t, w.Server, "UpdateOperator", r)
		if got := api.GrantsText(w.store.View().OperatorByName("alice").Grants); got != c.want || !slices.Equal(reply.SilentManagers, w.cluster.silent) {
			t.Errorf("UpdateOperator(%v) gives %q and the silent managers %v, want %q and m3", r, got, reply.SilentManagers, c.want)
		}
	}
	_, err := call(t.Context(), w.Server, "UpdateOperator", &api.UpdateOperatorRequest{Reference: "alice", Remove: typedGrants("deployer:pci")})
	wantError(t, "removing a grant that is not held", err, warden.CodeNotFound, "does not have the grant")
	_, err = call(t.Context(), w.Server, "UpdateOperator", &api.UpdateOperatorRequest{Reference: "alice", RemoveKeys: []string{"nokey"}})
	wantError(t, "removing an unknown key", err, warden.CodeNotFound, "operator inspect alice")

	do[*api.ChangeReply](t, w.Server, "UpdateOperator", &api.UpdateOperatorRequest{Reference: "alice", RemoveKeys: []string{w.store.View().Tokens()[0].Id}})
	if n := len(w.store.View().Tokens()); n != 0 {
		t.Errorf("%d invitations are left, want none", n)
	}
	removed := do[*api.ChangeReply](t, w.Server, "RemoveOperator", &api.ReferenceRequest{Reference: "alice"})
	if !slices.Equal(removed.SilentManagers, w.cluster.silent) || len(w.store.View().Operators()) != 0 {
		t.Errorf("RemoveOperator = %v, want the operator gone and the silent manager named", removed)
	}
}

// After a lost reply, the repeated call finds that the grant is gone. It must still succeed, and
// wait for the managers.
func TestUpdateOperatorRepeated(t *testing.T) {
	w := newWorld(t)
	do[*api.InviteOperatorReply](t, w.Server, "InviteOperator", &api.InviteOperatorRequest{Name: "alice", Grants: typedGrants("auditor viewer:pci")})
	w.cluster.silent = []string{"m3"}
	ctx := metadata.NewIncomingContext(t.Context(), metadata.Pairs(api.RequestIDKey, "once"))
	for try := range 2 {
		reply, err := call(ctx, w.Server, "UpdateOperator", &api.UpdateOperatorRequest{Reference: "alice", Remove: typedGrants("auditor")})
		if err != nil || !slices.Equal(reply.(*api.ChangeReply).SilentManagers, w.cluster.silent) {
			t.Fatalf("try %d of UpdateOperator = %v, %v, want success and the silent manager", try, reply, err)
		}
	}
}

func TestRemovalOfAManagerAsksToCheckOperators(t *testing.T) {
	other := storetest.Manager(warden.NewID())
	w := newWorld(t, other)
	do[*api.InviteOperatorReply](t, w.Server, "InviteOperator", &api.InviteOperatorRequest{Name: "alice", Grants: typedGrants("admin")})
	reply := do[*api.RemoveNodeReply](t, w.Server, "RemoveNode", &api.RemoveNodeRequest{Reference: other.Id, Force: true})
	if todo := strings.Join(reply.Todo, "\n"); !strings.Contains(todo, "wardenctl operator ls") {
		t.Errorf("RemoveNode leaves %q to do, want a check of the operators", todo)
	}
	if w.store.View().Tokens()[0].RevokedNs == 0 {
		t.Error("the invitation, which the removed manager knows, is still valid")
	}
}

func TestRemovalOfAnOperatorNamesTheServices(t *testing.T) {
	w := newStaffed(t)
	update := func(who, name string, change func(*api.ServiceSpec)) {
		s := api.Clone(w.store.View().ServiceByName(name))
		change(s.Spec)
		w.must(who, "UpdateService", &api.UpdateServiceRequest{Reference: s.Id, Version: s.Meta.Version, Spec: s.Spec})
	}
	scale := func(s *api.ServiceSpec) { s.Replicas++ }
	edit := func(s *api.ServiceSpec) { s.Task.Command = append(s.Task.Command, "more") }
	for name, creator := range map[string]string{"created": "dana", "scaled": "dora", "edited": "dora", "overwritten": "dora", "foreign": "dora"} {
		w.must(creator, "CreateService", &api.CreateServiceRequest{Spec: storetest.Service(name, "pci").Spec})
	}
	update("dora", "created", edit)
	update("dana", "scaled", scale)
	update("dora", "scaled", func(*api.ServiceSpec) {})
	update("dana", "edited", edit)
	update("dora", "edited", scale)
	update("dana", "overwritten", edit)
	update("dora", "overwritten", edit)
	update("ada", "lab-web", scale)
	// Neither the leader's change nor a proposed value hides a person.
	s := api.Clone(w.store.View().ServiceByName("edited"))
	s.ChangedBy, s.TaskChangedBy = "", ""
	edit(s.Spec)
	storetest.Propose(t, w.store, store.Put(s, s.Meta.Version))

	remove := func(name string) []string {
		ctx := metadata.NewIncomingContext(t.Context(), metadata.Pairs(api.RequestIDKey, "remove-"+name))
		reply, err := callAs(ctx, w.Server, "ada", "RemoveOperator", &api.ReferenceRequest{Reference: name})
		if err != nil {
			t.Fatalf("RemoveOperator(%s) = %v", name, err)
		}
		return reply.(*api.ChangeReply).Warnings
	}
	const services = "keep getting secrets: created, edited, scaled. "
	wantText(t, "the warnings", remove("dana"), "dana created or last changed", services)
	wantText(t, "the warnings of the repeated call", remove("dana"), services)
	wantText(t, "the warnings for a viewer", remove("vic"), "!services")
	wantText(t, "the warnings for the caller", remove("ada"), "secrets: lab-web. ")
}
