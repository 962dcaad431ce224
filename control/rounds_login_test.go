package control_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	"warden/api"
	"warden/control"
	"warden/store"
	"warden/store/storetest"
)

// withLogin returns a world whose job logs in with the secret admin, and has made its first value.
func withLogin(t *testing.T) *renewing {
	w := newRenewing(t)
	w.must("dana", "CreateSecret", &api.CreateSecretRequest{Name: "admin", Data: []byte("first")})
	w.create(makerSpec(func(s *api.ServiceSpec) {
		s.Task.Secrets, s.Task.Constraints = []*api.SecretReference{{SecretName: "admin"}}, []string{"node.hostname==a"}
	}))
	w.succeed("one")
	return w
}

func (w *renewing) changeLogin(value string) {
	w.must("dana", "RotateSecret", &api.RotateSecretRequest{Reference: "admin", Data: []byte(value)})
}

func TestARoundTriesAChangedLogin(t *testing.T) {
	w := withLogin(t)
	if w.changeLogin("second"); w.rounds().Settled() {
		t.Fatal("the job owes no round after its login has changed")
	}
	w.end(w.wantNext("admin@2 pw@1 seed@2"), api.TaskState_TASK_FAILED)
	w.wantStatus("the last round has failed")
}

func TestTheStepsForAStolenLoginLeaveOutWhatIsDone(t *testing.T) {
	w := withLogin(t)
	w.respecify("job", func(s *api.ServiceSpec) { s.Task.Constraints = []string{"node.hostname==b"} })
	w.must("ada", "RemoveNode", &api.RemoveNodeRequest{Reference: w.nodes["a"].Id, Force: true, Compromised: true})
	w.request(&api.RoundOptions{Eviction: true})
	w.wantStatus("`wardenctl service ps job` shows why")
	w.wantEviction()

	// These rounds do not count, because the thief could still log in afterwards.
	const roundsNext = "refuses the stolen value, run `wardenctl secret rotate --job --compromised pw`"
	w.changeLogin("second")
	w.succeed("two")
	w.wantStatus(roundsNext)
	w.request(&api.RoundOptions{Eviction: true})
	w.succeed("three")
	w.wantStatus(roundsNext)
	w.succeed("four")
	w.wantStatus("refuses the stolen value, and then run `wardenctl secret revoked admin`")
}

func TestEarlierRoundsDoNotCountForAStolenLogin(t *testing.T) {
	w := withLogin(t)
	w.respecify("job", func(s *api.ServiceSpec) { s.Task.Constraints = []string{"node.hostname==b"} })
	w.changeLogin("second")
	w.succeed("two")
	w.request(&api.RoundOptions{Eviction: true})
	w.succeed("three")
	w.succeed("four")
	w.must("ada", "RemoveNode", &api.RemoveNodeRequest{Reference: w.nodes["a"].Id, Force: true, Compromised: true})
	w.wantStatus("refuses the stolen value, run `wardenctl secret rotate --job --compromised pw`")
}

func TestAMadeLoginStartsNoRound(t *testing.T) {
	w := withLogin(t)
	w.create(makerSpec(func(s *api.ServiceSpec) { s.Name, s.Task.Makes = "other", &api.Making{Secrets: []string{"admin"}} }))
	w.end(w.placed("other"), api.TaskState_TASK_COMPLETE, "admin=second")
	if v := w.store.View().SecretByName("admin").CurrentVersion; v != 2 || !w.rounds().Settled() {
		t.Errorf("the login has version %d and the rounds are %v, want version 2 and no round", v, w.rounds())
	}
}

// addDatabase creates the stopped service db, which has the secret admin and a volume on node b.
func (w *renewing) addDatabase() {
	w.create(&api.ServiceSpec{Name: "db", Replicas: 1, Task: &api.TaskSpec{Image: "host", Command: []string{"true"}, Zone: "pci",
		Constraints: []string{"node.hostname==b"}, Secrets: []*api.SecretReference{{SecretName: "admin"}},
		Mounts: []*api.Mount{{Type: api.MountType_MOUNT_TYPE_VOLUME, Source: "data", Target: "/data"}}}})
	task := w.placed("db")
	storetest.Propose(w.t, w.store, storetest.Report(task, api.TaskState_TASK_RUNNING))
	w.respecify("db", func(s *api.ServiceSpec) { s.Replicas = 0 })
	w.until("the task is told to stop", func(v *store.View) bool { return v.Task(task.Id).DesiredState > api.TaskState_TASK_RUNNING })
	storetest.Propose(w.t, w.store, storetest.Report(task, api.TaskState_TASK_SHUTDOWN))
	w.cluster.liveness[task.NodeId] = api.Liveness_LIVENESS_READY
}

func (w *renewing) respecify(service string, change func(*api.ServiceSpec)) {
	s := api.Clone(w.store.View().ServiceByName(service))
	change(s.Spec)
	w.must("ada", "UpdateService", &api.UpdateServiceRequest{Reference: service, Version: s.Meta.Version, Spec: s.Spec})
}

// emptyArchive asks for a restore, and ends the archive at once.
type emptyArchive struct{ restoreStream }

func (s emptyArchive) Recv() (*api.RestoreVolumeInput, error) {
	return &api.RestoreVolumeInput{Start: s.start, Input: &api.TransferInput{End: true}}, nil
}

// restoreData lets dana restore the volume, and returns the manager's notes and warnings.
func (w *renewing) restoreData(archivedNs int64) (said string) {
	w.t.Helper()
	config := w.config
	config.OpenTransfer = func(ctx context.Context, start *api.TransferStart) (*api.TransferCall, error) {
		return api.OpenTransfer(ctx, start,
			func(ctx context.Context, _ ...grpc.CallOption) (grpc.BidiStreamingClient[api.TransferInput, api.TransferOutput], error) {
				return &nodeCall{ctx: ctx, out: make(chan *api.TransferOutput, 2)}, nil
			})
	}
	out := &stream[api.TransferOutput]{ctx: w.t.Context(), send: func(o *api.TransferOutput) error {
		said += o.Note + o.Warning + "\n"
		return nil
	}}
	start := &api.VolumeTransferRequest{References: []string{"data"}, ArchivedNs: archivedNs}
	if err := control.New(config).As(staffActor("dana")).RestoreVolume(emptyArchive{restoreStream{out, start}}); err != nil {
		w.t.Fatal(err)
	}
	return said
}

// wantRestoreRounds plays the two rounds that follow a restore.
func (w *renewing) wantRestoreRounds() {
	w.t.Helper()
	for _, value := range []string{"restored", "restored again"} {
		if env := w.placed("job").Spec.Env; !slices.Contains(env, "WARDEN_ROUND=restore") {
			w.t.Fatalf("the task's environment is %q, want the restore as the cause", env)
		}
		w.wantStatus("older passwords may work")
		w.succeed(value)
	}
	if r := w.rounds(); !r.Settled() || r.VolumeRestored {
		w.t.Errorf("the rounds are %v, want nothing left to do", r)
	}
}

func TestARestoredVolumeRunsItsMakers(t *testing.T) {
	w := withLogin(t)
	w.addDatabase()
	before := time.Now().UnixNano()
	w.changeLogin("second")
	w.succeed("two")
	for archived, changed := range map[int64]bool{before: true, 0: true, time.Now().UnixNano(): false} {
		if said := w.restoreData(archived); !strings.Contains(said, "Running job job") || strings.Contains(said, ": admin.") != changed {
			t.Fatalf("restoring an archive of %d says %q, want the job, and admin as changed: %v", archived, said, changed)
		}
		w.wantRestoreRounds()
	}
}

func TestARestoreNamesTheMakerThatTheCallerMayNotRun(t *testing.T) {
	w := withLogin(t)
	w.addDatabase()
	// Only an admin may use a secret that names no zone.
	w.must("ada", "CreateSecret", &api.CreateSecretRequest{Name: "everywhere", Data: []byte("x")})
	w.respecify("job", func(s *api.ServiceSpec) {
		s.Task.Secrets = append(s.Task.Secrets, &api.SecretReference{SecretName: "everywhere"})
	})
	const step = "`wardenctl secret rotate --job pw`"
	if said := w.restoreData(0); !strings.Contains(said, step) || !w.rounds().Settled() {
		t.Fatalf("the restore says %q and leaves the rounds %v, want %s and no round", said, w.rounds(), step)
	}
	w.wantStatus(step)
	w.must("ada", "RotateSecret", &api.RotateSecretRequest{Reference: "pw", Job: &api.RoundOptions{}})
	w.wantRestoreRounds()
}

func TestARestoreReopensATheft(t *testing.T) {
	w := withLogin(t)
	w.addDatabase()
	w.must("dana", "RemoveService", &api.ReferenceRequest{Reference: "job"})
	w.must("ada", "RemoveNode", &api.RemoveNodeRequest{Reference: w.nodes["a"].Id, Force: true, Compromised: true})
	w.changeLogin("second")
	beforeRevocation := time.Now().UnixNano()
	revoke := &api.RotateSecretRequest{Reference: "admin", Revoked: api.Kind_KIND_SECRET}
	w.must("dana", "RotateSecret", revoke)
	admin := w.store.View().SecretByName("admin")
	storetest.Propose(t, w.store, store.Delete(w.store.View().SecretVersion(admin.Id, 1)))
	ofAdmin := func(e *api.Exposure) bool { return e.SecretId == admin.Id && e.NodeId == w.nodes["a"].Id }
	if w.restoreData(time.Now().UnixNano()); slices.ContainsFunc(w.store.View().Stolen(), ofAdmin) {
		t.Error("an archive from after the revocation has reopened the theft")
	}
	w.restoreData(beforeRevocation)
	w.wantStatus("an old value of secret admin")

	w.must("dana", "RotateSecret", revoke)
	w.must("dana", "RemoveService", &api.ReferenceRequest{Reference: "db"})
	storetest.Propose(t, w.store, store.Delete(admin))
	if left := slices.DeleteFunc(w.store.View().Exposures(), func(e *api.Exposure) bool { return !ofAdmin(e) }); len(left) != 1 ||
		left[0].Theft != nil || left[0].Fingerprint == nil {
		t.Errorf("after the removal of the secret, its exposures are %v, want only a fingerprint", left)
	}
}

// Only the client has the secret, but the database keeps the password in its volume.
func TestARestoreReopensTheTheftOfAClientsPassword(t *testing.T) {
	w := withLogin(t)
	w.addDatabase()
	w.must("dana", "CreateNetwork", &api.CreateNetworkRequest{Name: "back"})
	w.must("dana", "CreateSecret", &api.CreateSecretRequest{Name: "client", Data: []byte("old")})
	w.create(&api.ServiceSpec{Name: "app", Replicas: 1, Task: &api.TaskSpec{Image: "host", Command: []string{"true"}, Zone: "pci",
		Constraints: []string{"node.hostname==a"}, Secrets: []*api.SecretReference{{SecretName: "client"}}}})
	w.must("ada", "RemoveNode", &api.RemoveNodeRequest{Reference: w.placed("app").NodeId, Compromised: true})
	for _, service := range []string{"db", "app"} {
		w.respecify(service, func(s *api.ServiceSpec) {
			s.Task.Network = &api.TaskNetwork{Mode: api.NetworkMode_NETWORK_MODE_OWN, Networks: []*api.NetworkAttachment{{NetworkName: "back"}}}
		})
	}
	w.must("dana", "RotateSecret", &api.RotateSecretRequest{Reference: "client", Data: []byte("new")})
	w.must("dana", "RotateSecret", revokedSecret("client"))
	wantText(t, "the restore", w.restoreData(1), "stolen passwords may work again")
	w.wantStatus("an old value of secret client")
}

func TestASuspendedMakerTriesNoLogin(t *testing.T) {
	w := withLogin(t)
	w.must("dana", "ScaleService", &api.ScaleServiceRequest{Reference: "job"})
	if w.changeLogin("second"); !w.rounds().Settled() {
		t.Error("a job that is scaled to 0 owes a round, which makes the status unwell")
	}
}
