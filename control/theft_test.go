package control_test

import (
	"fmt"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/clusterhealth"
	"warden/store"
	"warden/store/storetest"
)

// robbed is a cluster whose workers box and safe each run a task of web, which follows db.
type robbed struct {
	*world
	t         *testing.T
	box, safe *api.Node
	web       *api.Service
	db        *api.Secret
	task      *api.Task // on safe
}

func newRobbed(t *testing.T, more ...store.Record) robbed {
	w := robbed{t: t, box: worker("box"), safe: worker("safe"), db: storetest.Secret("db")}
	w.web = storetest.Service("web", "default", storetest.Reference(w.db))
	w.world = newWorld(t, append(more, w.box, w.safe, w.db, storetest.SecretVersion(w.db, 1), w.web)...)
	w.task = storetest.Placed(storetest.Task(w.web, 2), w.safe.Id)
	storetest.Propose(t, w.store, store.Put(storetest.Placed(storetest.Task(w.web, 1), w.box.Id), 0), store.Put(w.task, 0))
	w.follow()
	return w
}

func (w robbed) follow() {
	next := api.Clone(w.store.View().Service(w.web.Id))
	next.Spec.Task.Secrets[0].Version = 0
	storetest.Propose(w.t, w.store, store.Put(next, next.Meta.Version))
}

func (w robbed) remove(ref string, compromised bool) *api.RemoveNodeReply {
	w.t.Helper()
	return do[*api.RemoveNodeReply](w.t, w.Server, "RemoveNode", &api.RemoveNodeRequest{Reference: ref, Force: true, Compromised: compromised})
}

func (w robbed) wantStatus(when, unwell, note string) {
	w.t.Helper()
	st := do[*api.StatusReply](w.t, w.Server, "Status", &api.StatusRequest{})
	wantText(w.t, when+", unwell", st.Unwell, unwell)
	wantText(w.t, when+", the notes", st.Notes, note)
}

func TestStatusReportsStolenValuesUntilTheyAreOutOfUse(t *testing.T) {
	const nothing = "!compromised node"
	for _, stolen := range []string{"box", "m2"} {
		m2 := storetest.Manager(warden.NewID())
		m2.Hostname = "m2"
		w := newRobbed(t, m2)
		w.wantStatus("before the theft", nothing, nothing)
		w.remove("box", stolen == "box")
		if stolen == "m2" {
			w.wantStatus("after a plain removal", nothing, nothing)
			wantText(t, "the steps", w.remove("m2", true).Todo, "`wardenctl backup recipient ls`", "outside hosts", "root CA in", "a new cluster")
		}
		w.wantStatus("before the rotation", nothing, "a thief can still use secret db, stolen from "+stolen)

		do[*api.RotateSecretReply](t, w.Server, "RotateSecret", &api.RotateSecretRequest{Reference: "db", Data: []byte("new")})
		w.wantStatus("during the update", nothing, "old value of a secret that a compromised node had: web.")

		pin := "service web pins db@1, which the compromised node " + stolen + " had"
		wantText(t, "the warnings", do[*api.ChangeReply](t, w.Server, "RollBackService", &api.ReferenceRequest{Reference: "web"}).Warnings, pin)
		w.wantStatus("after the rollback", pin, nothing)

		w.follow()
		storetest.Propose(t, w.store, storetest.Report(w.task, api.TaskState_TASK_SHUTDOWN))
		w.wantStatus("in the end", nothing, nothing)
	}
}

// The program looks for the file under its target, so the command must keep that target.
func TestTheHintForAStolenPinKeepsTheOptionsOfTheFile(t *testing.T) {
	w := newRobbed(t)
	pinned := storetest.Reference(w.db)
	pinned.Target = "pw"
	storetest.Propose(t, w.store, store.Put(storetest.Service("api", "default", pinned), 0))
	w.remove("box", true)
	w.rotate("RotateSecret", "db")
	w.wantStatus("with the pin", "`wardenctl service update --secret-add 'source=db,target=pw,uid=0,gid=0,mode=0400' api`", "")
}

func TestStatusReportsAStolenLogin(t *testing.T) {
	box, login := worker("box"), storetest.Secret("login")
	login.Login = &api.RegistryLogin{Registry: "ghcr.io"}
	seen := &api.Exposure{Id: store.ExposureID(box.Id, login.Id, 1), NodeId: box.Id, SecretId: login.Id, SecretName: login.Name,
		Version: 1, Registry: "ghcr.io"}
	w := robbed{world: newWorld(t, box, login, storetest.SecretVersion(login, 1), seen), t: t}
	w.remove("box", true)
	w.wantStatus("after the theft", "!ghcr.io", "a password for registry ghcr.io, stolen from box: change it at the registry")
}

func TestARemovedNodeCanBeMarkedAsCompromised(t *testing.T) {
	for _, by := range []string{"ID", "name"} {
		token := storetest.Token(api.Role_ROLE_WORKER)
		w := newRobbed(t, token)
		w.remove("box", false)
		request := &api.RemoveNodeRequest{Reference: map[string]string{"ID": w.box.Id, "name": "BOX"}[by], Compromised: true}
		r := w.remove(request.Reference, true)
		v := w.store.View()
		if !v.Tombstone(w.box.Id).Compromised || v.Token(token.Id).RevokedNs == 0 || len(r.Exposures) != 1 || r.Exposures[0].SecretName != "db" {
			t.Errorf("RemoveNode(by %s) = %v with the token %v, want a mark, a revoked token and the secret db", by, r, v.Token(token.Id))
		}
		wantText(t, "done", r.Done, "marked the node as compromised", token.Id)
		wantText(t, "to do", r.Todo, clusterhealth.AboutIncomplete, "secret rotate", "the token with which this node joined")
		wantText(t, "the credentials", credentialNames(r), "settings of tasks")
		if warned := len(r.Warnings) > 0; warned != (by == "name") {
			t.Errorf("the warnings by %s = %q", by, r.Warnings)
		}
		_, err := call(t.Context(), w.Server, "RemoveNode", request)
		wantError(t, "a second mark", err, warden.CodeNotFound, "was removed at")
	}
}

func TestALateMarkByNameDoesNotGuess(t *testing.T) {
	removed := func(name string) *api.Tombstone {
		return &api.Tombstone{Id: warden.NewID(), Hostname: name, Role: api.Role_ROLE_WORKER, Zone: "default", RemovedNs: 1}
	}
	first, second, former := removed("twice"), removed("twice"), removed("box")
	w := newRobbed(t, first, second, former)
	_, err := call(t.Context(), w.Server, "RemoveNode", &api.RemoveNodeRequest{Reference: "twice", Compromised: true})
	wantText(t, "the hint for two nodes", warden.HintOf(err), first.Id, second.Id)
	_, err = call(t.Context(), w.Server, "RemoveNode", &api.RemoveNodeRequest{Reference: "renamed", Compromised: true})
	wantText(t, "the hint for no node", warden.HintOf(err), "audit ls --kind node --object renamed")
	wantText(t, "the warnings for a present node", w.remove("box", true).Warnings, former.Id)
	if w.store.View().Tombstone(former.Id).Compromised {
		t.Error("the name of a present node has marked a removed one")
	}
}

func TestOnlyAdminsMarkARemovedNode(t *testing.T) {
	w := newMovedHost(t, warden.ApplyVersion)
	w.must("mia", "RemoveNode", &api.RemoveNodeRequest{Reference: "box", Force: true})
	_, err := callAs(t.Context(), w.Server, "mia", "RemoveNode", &api.RemoveNodeRequest{Reference: "box", Compromised: true})
	if warden.CodeOf(err) != warden.CodeDenied {
		t.Errorf("RemoveNode(a removed node, by a maintainer) = %v, want %s", err, warden.CodeDenied)
	}
}

func TestTheReportAfterARestoreNamesItsGap(t *testing.T) {
	known, late := time.Now().Add(-time.Hour).UnixNano(), worker("late")
	late.Meta = &api.Meta{Version: 1, CreatedNs: known + 1}
	w := newRobbed(t, late)
	wantText(t, "to do without a restore", w.remove("safe", true).Todo, "!incomplete")
	c := api.Clone(w.store.View().Cluster())
	c.Restore = &api.Restore{KnownNs: known}
	storetest.Propose(t, w.store, store.Put(c, c.Meta.Version))
	wantText(t, "to do for a node of the backup", w.remove("box", true).Todo, clusterhealth.AboutIncomplete, "without an export")
	wantText(t, "to do for a later node", w.remove("late", true).Todo, "!incomplete")
}

func TestTheAuditLogFindsANodeByItsFormerName(t *testing.T) {
	box := worker("box")
	w := newWorld(t, box)
	rename := &api.DescribeNode{NodeId: box.Id, Description: &api.NodeDescription{Hostname: "other"}}
	index := w.store.View().Index()
	storetest.Propose(t, w.store, &api.Operation{Of: &api.Operation_DescribeNode{DescribeNode: rename}})
	wantText(t, "the past events", past(t, w, root, index), "renamed from box")
	found, _, err := searched(t, w, &api.SearchAuditRequest{Kind: api.Kind_KIND_NODE, Object: "box"})
	if err != nil || len(found) != 1 || found[0].Action != "rename node" || found[0].Objects[0].Id != box.Id {
		t.Errorf("SearchAudit(box) = %v, %v, want the record of the new name", found, err)
	}
}

// --rotate replaces each value that the reply lists, and all values if the reply has AllSecrets.
func TestALateMarkOfAManagerSparesLaterValues(t *testing.T) {
	for _, later := range []bool{false, true} {
		m2 := storetest.Manager(warden.NewID())
		m2.Hostname = "m2"
		w := newRobbed(t, m2)
		w.remove("m2", false)
		if later {
			do[*api.RotateSecretReply](t, w.Server, "RotateSecret", &api.RotateSecretRequest{Reference: "db", Data: []byte("new")})
		}
		r := w.remove("m2", true)
		seen := clusterhealth.SeenBy([]*api.RemoveNodeReply{r}, w.store.View().Secrets())
		if len(seen) != 1 || !seen[0].Had(1) || seen[0].Current() == later || r.AllSecrets == later {
			t.Errorf("with a later value: %t, RemoveNode() = %v, want only the values from before the removal", later, r)
		}
		if later {
			wantText(t, "to do", r.Todo, clusterhealth.AboutIncomplete, "rotate each listed secret", "!rotate every secret", r.SecretsTodo)
		}
	}
}

func TestStatusCountsThePinsThatItLeavesOut(t *testing.T) {
	w := newRobbed(t)
	for i := range 23 {
		storetest.Propose(t, w.store, store.Put(storetest.Service(fmt.Sprint("pinned", i), "default", storetest.Reference(w.db)), 0))
	}
	w.remove("box", true)
	do[*api.RotateSecretReply](t, w.Server, "RotateSecret", &api.RotateSecretRequest{Reference: "db", Data: []byte("new")})
	w.wantStatus("with 23 pins", "and 3 more pins", "!pins")
}

// A restore has lost version 2, which the node had. A later value gets the same number.
func TestAReusedVersionNumberIsNotStolen(t *testing.T) {
	gone := &api.Tombstone{Id: warden.NewID(), Hostname: "gone", Role: api.Role_ROLE_WORKER, Zone: "default", RemovedNs: 1, Compromised: true}
	key := storetest.Secret("key")
	lost := &api.Exposure{Id: store.ExposureID(gone.Id, key.Id, 2), NodeId: gone.Id, SecretId: key.Id, Version: 2}
	ref := storetest.Reference(key)
	ref.Version = 0
	w := newRobbed(t, gone, key, storetest.SecretVersion(key, 1), lost, storetest.Service("api", "default", ref))
	do[*api.RotateSecretReply](t, w.Server, "RotateSecret", &api.RotateSecretRequest{Reference: "key", Data: []byte("new")})
	w.wantStatus("after the rotation", "!compromised node", "!a thief")
}

func TestTheRemovalOfAZoneNamesItsTokens(t *testing.T) {
	own, other := storetest.Token(api.Role_ROLE_WORKER), storetest.Token(api.Role_ROLE_WORKER)
	own.Zone = "lab"
	w := newWorld(t, storetest.Zone("lab"), own, other)
	r := do[*api.ChangeReply](t, w.Server, "RemoveZone", &api.ReferenceRequest{Reference: "lab"})
	wantText(t, "the warnings", r.Warnings, own.Id, "!"+other.Id)
}
