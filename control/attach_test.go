package control_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/metadata"

	"warden"
	"warden/api"
	"warden/audit"
	"warden/control"
	"warden/store"
	"warden/store/auditlog"
	"warden/store/storetest"
)

func attachOn(ctx context.Context, s *control.Server, start *api.ExecStart) error {
	return api.FromError(s.As(root).Attach(&operator{ctx: ctx, input: []*api.ExecInput{{Of: &api.ExecInput_Start{Start: start}}}}))
}

func TestAttachAndSignalRefuse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w1, old := worker("w1"), worker("old")
		w1.Description, old.Description = &api.NodeDescription{ApplyVersion: warden.OldestVersion}, &api.NodeDescription{ApplyVersion: warden.OldestVersion - 1}
		web := storetest.Service("web", warden.DefaultZone)
		runs, rejected, onOld, waits := storetest.Placed(storetest.Task(web, 1), w1.Id), storetest.Placed(storetest.Task(web, 2), w1.Id), storetest.Placed(storetest.Task(web, 3), old.Id), storetest.Task(web, 4)
		runs.Status.State, rejected.Status = api.TaskState_TASK_RUNNING, &api.TaskStatus{State: api.TaskState_TASK_REJECTED, Error: "no such image"}
		w := newWorld(t, w1, old, web, runs, rejected, onOld, waits)
		away := warden.Errorf(warden.CodeUnavailable, "", "no manager can reach the node")
		w.config.OpenExec = func(context.Context, string, *api.ExecStart) (*api.ExecCall, error) { return nil, away }
		w.config.Signal = func(context.Context, string, *api.SignalRequest) error { return away }
		s := control.New(w.config)
		for _, c := range []struct {
			task string
			code warden.Code
			text string
		}{
			{"nothing", warden.CodeNotFound, "service ps"},
			{rejected.Id, warden.CodeConflict, "task web.2 on node w1: the task has ended: its state is rejected: no such image"},
			{onOld.Id, warden.CodeUnsupported, "upgrade Warden on that node"},
			{runs.Id, warden.CodeUnavailable, "node ls"},
		} {
			wantError(t, "Attach", attachOn(t.Context(), s, &api.ExecStart{Reference: c.task}), c.code, c.text)
			_, err := call(t.Context(), s, "SignalTask", &api.SignalRequest{Reference: c.task, Signal: "hup"})
			wantError(t, "SignalTask", err, c.code, c.text)
		}
		wantError(t, "Attach with a command", attachOn(t.Context(), s, &api.ExecStart{Reference: runs.Id, Command: []string{"sh"}}), warden.CodeInvalid, "no command")
		_, err := execOn(t, s, &api.ExecStart{Reference: runs.Id, Attach: true})
		wantError(t, "Exec that claims to attach", err, warden.CodeInvalid, "names no program")
		_, err = call(t.Context(), s, "SignalTask", &api.SignalRequest{Reference: waits.Id, Signal: "9"})
		wantError(t, "SignalTask without a node", err, warden.CodeConflict, "has no node")
	})
}

func TestAttachWaitsForTheTask(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w1, web := worker("w1"), storetest.Service("web", warden.DefaultZone)
		placed, removed := storetest.Task(web, 1), storetest.Task(web, 2)
		w := newWorld(t, w1, web, placed, removed)
		back := time.Now().Add(2 * time.Minute)
		w.config.OpenExec = func(ctx context.Context, nodeID string, start *api.ExecStart) (*api.ExecCall, error) {
			if nodeID != w1.Id || time.Now().Before(back) {
				return nil, warden.Errorf(warden.CodeUnavailable, "", "no session")
			}
			return openScripted(ctx, nodeID, start)
		}
		s, results := control.New(w.config), make(chan error)
		for _, task := range []*api.Task{placed, removed} {
			go func() { // ends with the test
				results <- attachOn(t.Context(), s, &api.ExecStart{Reference: task.Id})
			}()
		}
		time.Sleep(time.Minute)
		storetest.Propose(t, w.store, store.Delete(w.store.View().Task(removed.Id)))
		wantError(t, "Attach to a task that is removed", <-results, warden.CodeConflict, "the task was removed")
		stored := w.store.View().Task(placed.Id)
		storetest.Propose(t, w.store, store.Put(storetest.Placed(api.Clone(stored), w1.Id), stored.Meta.Version))
		if err := <-results; err != nil {
			t.Errorf("Attach to a task that is placed after a minute = %v", err)
		}
	})
}

// The caller's rights and the zone decide what reaches the node, and the audit log has it before.
func TestAttachAndSignalAreDecidedAndRecorded(t *testing.T) {
	w := newStaffed(t)
	w.must("ada", "CreateSecret", &api.CreateSecretRequest{Name: "open", Data: []byte("value")})
	before, id := w.recorded(), w.tasks["pci-web"]
	attach := func(stdin bool) error {
		_, err := callAs(t.Context(), w.Server, "dana", "Attach", &api.ExecStart{Reference: id, Stdin: stdin, Steers: true})
		return err
	}
	ctx := metadata.NewIncomingContext(t.Context(), metadata.Pairs(api.RequestIDKey, "same"))
	signal := func() error {
		_, err := callAs(ctx, w.Server, "dana", "SignalTask", &api.SignalRequest{Reference: id[:12], Signal: "hup", Id: "chosen"})
		return err
	}
	step := func(what string, err error, code warden.Code) {
		t.Helper()
		if warden.CodeOf(err) != code {
			t.Errorf("%s = %v, want [%s]", what, err, code)
		}
	}
	step("attaching with input", attach(true), "")
	w.must("ada", "UpdateZone", &api.UpdateZoneRequest{Reference: "pci", ExecForbidden: new(true)})
	step("attaching with input in a zone without exec", attach(true), warden.CodeWrongZone)
	step("attaching there without input", attach(false), "")
	step("a signal there", signal(), "")
	step("the same signal again", signal(), "")

	// With a secret that names no zone, dana may no longer update the service.
	web := api.Clone(w.store.View().ServiceByName("pci-web"))
	web.Spec.Task.Secrets = []*api.SecretReference{{SecretName: "open"}}
	w.must("ada", "UpdateService", &api.UpdateServiceRequest{Reference: web.Id, Version: web.Meta.Version, Spec: web.Spec})
	step("attaching with input to an admin's service", attach(true), warden.CodeDenied)
	step("attaching there without input", attach(false), "")
	step("a signal there", signal(), warden.CodeDenied)

	calls := w.cluster.calls
	if len(calls) != 5 || calls[0] != fmt.Sprint("attach after record ", before+1, " steers true") || !strings.HasSuffix(calls[1], "steers true") || !strings.HasSuffix(calls[4], "steers false") ||
		!strings.HasPrefix(calls[2], "SIGHUP to "+id) || calls[2] != calls[3] || strings.Contains(calls[2], "chosen") {
		t.Errorf("the node got %q, want two attaches that steer, one signal twice, and an attach that does not steer", calls)
	}
	var got []string
	err := w.store.Audit().Scan(t.Context(), auditlog.Range{From: before + 1}, func(_ uint64, line []byte) error {
		r, err := audit.ParseRecord(line)
		if r.GetActorName() == "dana" {
			text := r.Action
			for _, f := range r.Objects[1].Fields[1:] {
				text += fmt.Sprintf(" %s=%s", f.Name, f.Values[0])
			}
			got = append(got, text)
		}
		return err
	})
	hup := "signal task signal=SIGHUP stop=false"
	if want := []string{"attach stdin=true", "attach stdin=false", hup, hup, "attach stdin=false"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("the log has %q, %v, want %q", got, err, want)
	}
}
