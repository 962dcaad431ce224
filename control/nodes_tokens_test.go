package control_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/control"
	"warden/policy"
	"warden/store"
	"warden/store/storetest"
)

// movedHost is a cluster with the worker box, which joined the zone lab and was moved to pci.
type movedHost struct {
	staffed
	tokens map[string]*api.Token
}

func newMovedHost(t *testing.T, version uint32) movedHost {
	token := func(role api.Role, zone, hostname string) *api.Token {
		x := storetest.Token(role)
		x.Zone, x.Hostname = zone, hostname
		return x
	}
	const worker = api.Role_ROLE_WORKER
	tokens := map[string]*api.Token{
		"joined": token(worker, "lab", ""), "old zone": token(worker, "lab", ""), "own zone": token(worker, "pci", ""),
		"own name": token(worker, "", "BOX"), "other zone": token(worker, "", ""), "manager": token(api.Role_ROLE_MANAGER, "pci", ""),
		"invitation": token(0, "", ""),
	}
	tokens["invitation"].OperatorId, tokens["invitation"].UsesMax = staffID("mia"), 1
	records := []store.Record{storetest.Zone("lab"), &api.Operator{Id: staffID("mia"), Name: "mia", Grants: typedGrants("maintainer:pci"),
		Keys: []*api.OperatorKey{{Id: "key", Hash: storetest.Hash(), ExpiresNs: 1 << 62}}}}
	for i, name := range []string{"before", "box", "after", "elsewhere"} {
		n := storetest.Node(name, tokens[map[bool]string{false: "joined", true: "other zone"}[name == "elsewhere"]])
		if n.Meta = (&api.Meta{Version: 1, CreatedNs: int64(i + 1)}); name == "box" {
			n.Zone = "pci"
		}
		records = append(records, n)
	}
	for _, x := range tokens {
		records = append(records, x)
	}
	return movedHost{staffed{world: newWorldOf(t, version, records...), t: t}, tokens}
}

// revoked returns the names of the tokens that the command with the index has revoked.
func (w movedHost) revoked(index uint64) string {
	return strings.Join(slices.DeleteFunc(slices.Sorted(maps.Keys(w.tokens)), func(name string) bool {
		x := w.store.View().Token(w.tokens[name].Id)
		return x.RevokedNs == 0 || x.Meta.Index != index
	}), ", ")
}

func wantText(t *testing.T, what string, got any, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if lacks, negated := strings.CutPrefix(text, "!"); strings.Contains(fmt.Sprint(got), lacks) == negated {
			t.Errorf("%s = %q, want %q", what, got, text)
		}
	}
}

func TestEvictionRevokesTheTokensOfTheHost(t *testing.T) {
	w := newMovedHost(t, warden.ApplyVersion)
	r := do[*api.RemoveNodeReply](t, w.Server, "RemoveNode", &api.RemoveNodeRequest{Reference: "box", Compromised: true})
	if got, want := w.revoked(r.Index), "joined, old zone, own name, own zone"; got != want {
		t.Errorf("the removal revokes %q, want %q", got, want)
	}
	id := func(name string) string { return w.tokens[name].Id }
	wantText(t, "done", r.Done, "revoked each join token", id("joined"), id("old zone"), id("own name"), id("own zone"))
	wantText(t, "to do", r.Todo, "join-token --zone pci worker", id("other zone"), id("manager"), "!"+id("invitation"),
		"after (", "!before (", "!elsewhere (")
}

// A call is repeated if its reply is lost. The node's record is gone by then.
func TestARepeatedEvictionNamesTheSameNewerNodes(t *testing.T) {
	w := newMovedHost(t, warden.ApplyVersion)
	ctx := withRequest(t.Context(), "evict-box")
	for _, which := range []string{"the first call", "the repeated call"} {
		got, err := call(ctx, w.Server, "RemoveNode", &api.RemoveNodeRequest{Reference: "box", Compromised: true})
		if err != nil {
			t.Fatal(err)
		}
		wantText(t, "to do after "+which, got.(*api.RemoveNodeReply).Todo, "after (", "!before (", "!elsewhere (")
	}
}

func TestALateMarkRevokesTheTokenOfTheJoin(t *testing.T) {
	for version, want := range map[uint32]struct {
		revoked string
		todo    []string
	}{
		warden.ApplyVersion:          {"joined, old zone, own name, own zone", []string{"after (", "!before (", "!does not know the token"}},
		warden.JoinRecordVersion - 1: {"own name, own zone", []string{"does not know the token"}},
	} {
		w := newMovedHost(t, version)
		do[*api.RemoveNodeReply](t, w.Server, "RemoveNode", &api.RemoveNodeRequest{Reference: "box", Force: true})
		r := do[*api.RemoveNodeReply](t, w.Server, "RemoveNode", &api.RemoveNodeRequest{Reference: "box", Compromised: true})
		if got := w.revoked(r.Index); got != want.revoked {
			t.Errorf("apply version %d: the mark revokes %q, want %q", version, got, want.revoked)
		}
		wantText(t, fmt.Sprint("to do with apply version ", version), r.Todo, want.todo...)
	}
}

func TestALateMarkRevokesTheTokensOfAnUnfinishedMove(t *testing.T) {
	box, token := worker("box"), storetest.Token(api.Role_ROLE_WORKER)
	box.NextZone, token.Zone = "lab", "lab"
	w := newWorld(t, storetest.Zone("lab"), box, token)
	do[*api.RemoveNodeReply](t, w.Server, "RemoveNode", &api.RemoveNodeRequest{Reference: "box", Force: true})
	do[*api.RemoveNodeReply](t, w.Server, "RemoveNode", &api.RemoveNodeRequest{Reference: "box", Compromised: true})
	if w.store.View().Token(token.Id).RevokedNs == 0 {
		t.Error("a token for the zone to which the node was moving is still valid")
	}
}

// The token of the join is revoked even though the maintainer may not see it.
func TestAMaintainersEvictionRevokesTheTokenOfTheJoin(t *testing.T) {
	w := newMovedHost(t, warden.ApplyVersion)
	before := w.store.View()
	r := w.must("mia", "RemoveNode", &api.RemoveNodeRequest{Reference: "box", Compromised: true}).(*api.RemoveNodeReply)
	if got, want := w.revoked(r.Index), "joined, own zone"; got != want {
		t.Errorf("the removal revokes %q, want %q", got, want)
	}
	for name, x := range w.tokens {
		if strings.Contains(r.String(), x.Id) != (name == "own zone") {
			t.Errorf("the reply must name only the token of the maintainer's zone; see token %q in %v", name, r)
		}
	}
	if err := storetest.Trespass(before, w.store.View(), staffID("mia")); err != nil {
		t.Error(err)
	}
}

// A manager can mint a token between the plan of its removal and the command.
func TestTheApplyRevokesWhatAManagerKnew(t *testing.T) {
	m2, token := storetest.Manager(warden.NewID()), storetest.Token(api.Role_ROLE_MANAGER)
	w := newWorld(t, m2, token)
	storetest.Propose(t, w.store, store.Put(&api.Tombstone{Id: m2.Id, Hostname: m2.Hostname, Role: m2.Role}, 0), store.Delete(w.store.View().Node(m2.Id)))
	if w.store.View().Token(token.Id).RevokedNs == 0 {
		t.Error("a token has outlived the removal of a manager")
	}
}

func TestAPlainRemovalNamesTheValidTokens(t *testing.T) {
	w := newMovedHost(t, warden.ApplyVersion)
	r := do[*api.RemoveNodeReply](t, w.Server, "RemoveNode", &api.RemoveNodeRequest{Reference: "box", Force: true})
	if got := w.revoked(r.Index); got != "" || len(r.Warnings) != 4 || len(r.Done)+len(r.Todo)+len(r.Credentials) > 0 {
		t.Fatalf("a plain removal revokes %q and answers %v, want only 4 warnings", got, r)
	}
	wantText(t, "the first warning", r.Warnings[0], "joined with token", "`wardenctl swarm token revoke "+w.tokens["joined"].Id+"`")
}

func credentialNames(r *api.RemoveNodeReply) (names []string) {
	for _, c := range r.Credentials {
		names = append(names, c.Name)
	}
	return names
}

func TestTheReportListsEveryCredential(t *testing.T) {
	box, m2, login := worker("box"), storetest.Manager(warden.NewID()), storetest.Secret("login")
	box.HadIdentity, login.Login = true, &api.RegistryLogin{Registry: "ghcr.io"}
	web := storetest.Service("web", "default")
	web.Spec.Task.Identity = &api.TaskIdentity{}
	seen := &api.Exposure{Id: store.ExposureID(box.Id, login.Id, 1), NodeId: box.Id, SecretId: login.Id, Version: 1, Registry: "ghcr.io"}
	w := newWorld(t, box, m2, web, storetest.Placed(storetest.Task(web, 1), box.Id), login, storetest.SecretVersion(login, 1), seen)
	do[*api.ChangeReply](t, w.Server, "UpdateCluster", &api.UpdateClusterRequest{Autolock: new(true), UnlockRecipient: storetest.Hash()})

	r := do[*api.RemoveNodeReply](t, w.Server, "RemoveNode", &api.RemoveNodeRequest{Reference: "box", Compromised: true})
	want := "[node key and certificate tunnel key join tokens login for ghcr.io identities of tasks settings of tasks files of the host]"
	if got := fmt.Sprint(credentialNames(r)); got != want {
		t.Fatalf("the credentials of a worker = %s, want %s", got, want)
	}
	wantText(t, "the identities", r.Credentials[4].State, "belonged to web")

	r = do[*api.RemoveNodeReply](t, w.Server, "RemoveNode", &api.RemoveNodeRequest{Reference: m2.Id, Compromised: true})
	wantText(t, "the credentials of a manager", credentialNames(r), "invitations", "login for ghcr.io", "root CA key", "issuing CA key", "keyset", "unlock key")
	wantText(t, "the steps after a manager", r.Todo, "unlock-key --rotate", "password for registry ghcr.io")
}

func TestWhoseDockerFoldersStop(t *testing.T) {
	operator := func(name string, key *api.OperatorKey) *api.Operator {
		key.Id, key.Hash = name+"-key", storetest.Hash()
		return &api.Operator{Id: staffID(name), Name: name, Grants: []*api.Grant{{Role: policy.Admin}}, Keys: []*api.OperatorKey{key}}
	}
	later, m2 := time.Now().Add(time.Hour).UnixNano(), storetest.Manager(warden.NewID())
	w := newWorld(t, m2, operator("alice", &api.OperatorKey{Static: true, ParentId: "x", ExpiresNs: later}),
		operator("ci", &api.OperatorKey{Static: true, ExpiresNs: later}), operator("bob", &api.OperatorKey{ExpiresNs: later}),
		operator("gone", &api.OperatorKey{Static: true, ParentId: "x", ExpiresNs: 1}))
	c := api.Clone(w.store.View().Cluster())
	c.ApiCaCert, c.SealedApiCaKey = []byte("certificate"), []byte("key")
	storetest.Propose(t, w.store, store.Put(c, c.Meta.Version))
	notes := func() []string { return do[*api.StatusReply](t, w.Server, "Status", &api.StatusRequest{}).Notes }

	const owners = ": alice (1 exported key), ci (1 static key)"
	wantText(t, "the warnings of the demotion", do[*api.ChangeReply](t, w.Server, "UpdateNode",
		&api.UpdateNodeRequest{Reference: m2.Id, Role: api.Role_ROLE_WORKER}).Warnings, owners, "!bob", "!gone")
	wantText(t, "the notes before", notes(), "!Docker folders")
	removed := do[*api.RemoveNodeReply](t, w.Server, "RemoveNode", &api.RemoveNodeRequest{Reference: m2.Id, Force: true})
	wantText(t, "to do", removed.Todo, owners, "for a file such as CI's")
	wantText(t, "the first steps", removed.FirstSteps, "node rm --compromised --rotate "+m2.Id, "!swarm ca")
	wantText(t, "the later steps", removed.LaterSteps, "logins of alice, ci again", "!Docker", "!secret revoked")
	wantText(t, "the notes after", notes(), "was replaced: alice (key alice-key).")
}

// The node has no task left. It had the current db, a version that a service pins, and a version
// that is out of use.
func TestEveryViewShowsWhatASilentNodeHas(t *testing.T) {
	box := worker("box")
	records := []store.Record{box}
	for _, name := range []string{"db", "pinned", "rotated"} {
		s := storetest.Secret(name)
		records = append(records, s, storetest.SecretVersion(s, 1),
			&api.Exposure{Id: store.ExposureID(box.Id, s.Id, 1), NodeId: box.Id, SecretId: s.Id, SecretName: name, Version: 1})
		if name != "db" {
			s.CurrentVersion = 2
			records = append(records, storetest.SecretVersion(s, 2))
		}
		if name == "pinned" {
			records = append(records, storetest.Service("web", "default", &api.SecretReference{SecretId: s.Id, SecretName: name, Version: 1, Target: "x"}))
		}
	}
	w := newWorld(t, records...)
	for liveness, want := range map[api.Liveness]string{api.Liveness_LIVENESS_READY: "[] [] 0 false", api.Liveness_LIVENESS_DOWN: "[db pinned] [box] 1 true"} {
		w.cluster.liveness[box.Id] = liveness
		list := func(kind api.Kind, ref string) *api.ListReply {
			return do[*api.ListReply](t, w.Server, "List", &api.ListRequest{Kind: kind, References: []string{ref}})
		}
		notes := fmt.Sprint(do[*api.StatusReply](t, w.Server, "Status", &api.StatusRequest{}).Notes)
		got := fmt.Sprint(list(api.Kind_KIND_NODE, "box").Nodes[0].KeptSecrets, list(api.Kind_KIND_SECRET, "db").Uses[0].DownNodes,
			control.DownWithSecrets(w.store.View(), w.cluster.NodeStates), strings.Contains(notes, "may still have these secrets: db, pinned."))
		if got != want {
			t.Errorf("with %v, the node, the secret, the metric and the status say %s, want %s", liveness, got, want)
		}
	}
	w.cluster.liveness[box.Id] = api.Liveness_LIVENESS_DOWN
	wantText(t, "the warnings of a plain removal", do[*api.RemoveNodeReply](t, w.Server, "RemoveNode", &api.RemoveNodeRequest{Reference: "box"}).Warnings,
		"may still have these secrets: db, pinned.", "--compromised --rotate "+box.Id)
}
