package control_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/guard"
	"warden/store"
	"warden/store/storetest"
	"warden/test/guardtest"
)

// fullSecret returns the secret db with as many versions as it can have.
func fullSecret() (*api.Secret, []store.Record) {
	db := storetest.Secret("db")
	db.CurrentVersion = warden.SecretVersionsMax
	records := []store.Record{db}
	for n := range db.CurrentVersion {
		records = append(records, storetest.SecretVersion(db, n+1))
	}
	return db, records
}

func pinning(name string, of *api.Secret, version uint64) *api.Service {
	r := storetest.Reference(of)
	r.Version = version
	return storetest.Service(name, "default", r)
}

func (w *world) notes(t *testing.T) string {
	return strings.Join(do[*api.StatusReply](t, w.Server, "Status", &api.StatusRequest{}).Notes, "\n")
}

func TestTheOldestUnusedVersionMakesRoom(t *testing.T) {
	db, records := fullSecret()
	moved := storetest.Service("moved", "default") // Only its rollback names the secret.
	moved.Previous = &api.PreviousSpec{Spec: storetest.Service("moved", "default", following(db)).Spec, SecretVersions: []uint64{3}}
	ended := storetest.Task(pinning("gone", db, 4), 1)
	ended.Status.State = api.TaskState_TASK_SHUTDOWN
	w := newWorld(t, append(records, pinning("pins", db, 1), storetest.Task(pinning("stops", db, 2), 1), moved, ended)...)

	ctx := withRequest(t.Context(), "once")
	for _, want := range []uint64{4, 0} { // The repeated call removes nothing.
		reply, err := call(ctx, w.Server, "RotateSecret", &api.RotateSecretRequest{Reference: "db", Data: []byte("x")})
		if r, _ := reply.(*api.RotateSecretReply); err != nil || r.Version != 101 || r.PrunedVersion != want {
			t.Fatalf("RotateSecret = %v, %v, want version 101 in place of %d", reply, err, want)
		}
	}
	generate := &api.RotateSecretRequest{Reference: "db", Generate: &api.SecretRecipe{}}
	if r := do[*api.RotateSecretReply](t, w.Server, "RotateSecret", generate); r.PrunedVersion != 5 {
		t.Errorf("RotateSecret(generate) = %v, want version 5 removed", r)
	}
	for _, dry := range []bool{true, false} {
		r := do[*api.UpdateSecretReply](t, w.Server, "UpdateSecret", &api.UpdateSecretRequest{Reference: "db", Data: []byte("y"), DryRun: dry})
		if kept := w.store.View().SecretVersion(db.Id, 6) != nil; r.Rotation.GetPrunedVersion() != 6 || kept != dry {
			t.Errorf("UpdateSecret(dry run: %t) = %v, and version 6 is kept: %t", dry, r, kept)
		}
	}
	var got []uint64
	for _, v := range w.store.View().SecretVersions(db.Id) {
		got = append(got, v.Version)
	}
	if len(got) != warden.SecretVersionsMax || !slices.Equal(got[:4], []uint64{1, 2, 3, 7}) {
		t.Errorf("the versions are %v, want 1, 2, 3 and 7 to 103", got)
	}
	if notes := w.notes(t); strings.Contains(notes, "secret db") {
		t.Errorf("Status has the notes %q, want none about a secret that makes room by itself", notes)
	}
}

func TestVersionsInUseStayAndStatusWarns(t *testing.T) {
	db, records := fullSecret()
	rotate := &api.RotateSecretRequest{Reference: "db", Data: []byte("x")}
	for n := range db.CurrentVersion - 1 {
		records = append(records, pinning(fmt.Sprint("s", n), db, n+1))
	}
	w := newWorld(t, records...)
	w.refuses(t, "RotateSecret", rotate, "all of them are in use")
	if notes := w.notes(t); !strings.Contains(notes, "secret db has 100 versions that no rotation removes") {
		t.Errorf("Status has the notes %q, want a warning about secret db", notes)
	}
}

// The record that a node had a version remains after that version is pruned.
func TestExposuresOutliveAPrunedVersion(t *testing.T) {
	db, records := fullSecret()
	node := storetest.Node("w1", storetest.Token(api.Role_ROLE_WORKER))
	had := &api.Exposure{Id: store.ExposureID(node.Id, db.Id, 1), NodeId: node.Id, SecretId: db.Id, SecretName: "db", Version: 1}
	w := newWorld(t, append(records, node, had)...)
	do[*api.RotateSecretReply](t, w.Server, "RotateSecret", &api.RotateSecretRequest{Reference: "db", Data: []byte("x")})
	reply := do[*api.RemoveNodeReply](t, w.Server, "RemoveNode", &api.RemoveNodeRequest{Reference: node.Id, Force: true, Compromised: true})
	if len(reply.Exposures) != 1 || reply.Exposures[0].Version != 1 {
		t.Errorf("RemoveNode lists %v, want version 1 of db", reply.Exposures)
	}
}

// When a guarded config has too many versions, a rotation prunes the version that the charter does
// not list, although listed ones are older.
func TestListedVersionsStay(t *testing.T) {
	w, z := newWorld(t), guardtest.New(t, "vault")
	var values [][]byte
	for n := range warden.SecretVersionsMax + 1 {
		if n == warden.SecretVersionsMax {
			z.Sign(func(d *guard.Draft) { d.RemoveValue(z.Charter.Value(true, "site", 3)) })
		}
		values = append(values, z.Value(&api.ValueLine{Name: "site", Config: true}, fmt.Sprint(n)))
		if n == warden.SecretVersionsMax-1 {
			do[*api.CharterProgress](t, w.Server, "PushCharter", pushOf(z))
		}
	}
	rotate := func(i int) *api.RotateSecretReply {
		return do[*api.RotateSecretReply](t, w.Server, "RotateConfig",
			&api.RotateSecretRequest{Reference: "site", Data: values[i], GuardedVersion: uint64(i + 1)})
	}
	do[*api.ChangeReply](t, w.Server, "CreateConfig", &api.CreateSecretRequest{Name: "site", Zones: []string{"vault"}, Data: values[0], GuardedVersion: 1})
	for i := 1; i < warden.SecretVersionsMax; i++ {
		rotate(i)
	}
	do[*api.CharterProgress](t, w.Server, "PushCharter", pushOf(z))
	if r := rotate(warden.SecretVersionsMax); r.PrunedVersion != 3 {
		t.Errorf("RotateConfig = %v, want the unlisted version 3 removed", r)
	}
}

// A service has moved to a zone that the caller cannot see, and its rollback needs the oldest
// version.
func TestAHiddenServiceKeepsItsVersion(t *testing.T) {
	db, records := fullSecret()
	db.Zones = []string{"default"}
	moved := storetest.Service("moved", "pci")
	moved.Previous = &api.PreviousSpec{Spec: storetest.Service("moved", "default", following(db)).Spec, SecretVersions: []uint64{1}}
	dan := &api.Operator{Id: staffID("dan"), Name: "dan", Grants: typedGrants("deployer:default"),
		Keys: []*api.OperatorKey{{Id: "key", Hash: storetest.Hash(), ExpiresNs: 1 << 62}}}
	w := newWorld(t, append(records, moved, dan)...)
	r, err := w.As(staffActor("dan")).RotateSecret(t.Context(), &api.RotateSecretRequest{Reference: "db", Data: []byte("x")})
	if r.GetPrunedVersion() != 2 {
		t.Errorf("RotateSecret = %v, %v, want version 2 removed", r, err)
	}
}
