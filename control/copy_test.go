package control_test

import (
	"context"
	"slices"
	"testing"

	"warden"
	"warden/api"
	"warden/control"
	"warden/store"
	"warden/store/storetest"
)

// Copy is refused wherever Exec is. Top needs only the right to read, and so carries no command.
func TestCopyAndTopAreDecided(t *testing.T) {
	w := newStaffed(t)
	var reached []string
	w.config.OpenExec = func(ctx context.Context, nodeID string, start *api.ExecStart) (*api.ExecCall, error) {
		reached = append(reached, start.Word())
		return openScripted(ctx, nodeID, start)
	}
	s, id := control.New(w.config), w.tasks["pci-web"]
	step := func(what, method string, start *api.ExecStart, want warden.Code) {
		t.Helper()
		if _, err := callAs(t.Context(), s, "dana", method, start); warden.CodeOf(err) != want {
			t.Errorf("%s %s = %v, want [%s]", method, what, err, want)
		}
	}
	both := copyOf(id)
	both.Command = []string{"sh"}
	step("of a file", "Copy", copyOf(id), "")
	step("with a command", "Copy", both, warden.CodeInvalid)
	step("without a path", "Copy", &api.ExecStart{Reference: id}, warden.CodeInvalid)
	step("that claims to be Top", "Exec", &api.ExecStart{Reference: id, Top: true}, warden.CodeInvalid)

	w.must("ada", "UpdateZone", &api.UpdateZoneRequest{Reference: "pci", ExecForbidden: new(true)})
	step("in a zone without exec", "Copy", copyOf(id), warden.CodeWrongZone)
	step("there, with a command and a copy", "Top", both, "")
	w.must("ada", "UpdateZone", &api.UpdateZoneRequest{Reference: "pci", ExecForbidden: new(false)})

	// With a secret that names no zone, dana may no longer update the service.
	w.must("ada", "CreateSecret", &api.CreateSecretRequest{Name: "open", Data: []byte("value")})
	web := api.Clone(w.store.View().ServiceByName("pci-web"))
	web.Spec.Task.Secrets = []*api.SecretReference{{SecretName: "open"}}
	w.must("ada", "UpdateService", &api.UpdateServiceRequest{Reference: web.Id, Version: web.Meta.Version, Spec: web.Spec})
	step("in an admin's service", "Copy", copyOf(id), warden.CodeDenied)
	if want := []string{"copy", "top"}; !slices.Equal(reached, want) {
		t.Errorf("the node got %q, want %q", reached, want)
	}
}

func TestOnlyAdminsCopyAndListInAProtectedService(t *testing.T) {
	w := newStaffed(t)
	w.config.OpenExec = openScripted
	w.must("ada", "UpdateZone", &api.UpdateZoneRequest{Reference: "pci", Protect: &api.ProtectedService{Name: "vault"}})
	spec := api.Clone(w.store.View().ServiceByName("pci-web").Spec)
	spec.Name, spec.Ports, spec.Task = "vault", nil, storetest.Service("vault", "pci").Spec.Task
	w.must("ada", "CreateService", &api.CreateServiceRequest{Spec: spec})
	task := storetest.Placed(storetest.Task(w.store.View().ServiceByName("vault"), 1), w.store.View().Task(w.tasks["pci-web"]).NodeId)
	storetest.Propose(t, w.store, store.Put(task, 0))
	storetest.Propose(t, w.store, storetest.Report(task, api.TaskState_TASK_RUNNING))
	for method, start := range map[string]*api.ExecStart{"Copy": copyOf(task.Id), "Top": {Reference: task.Id}} {
		for who, want := range map[string]warden.Code{"ada": "", "dana": warden.CodeDenied} {
			if _, err := callAs(t.Context(), control.New(w.config), who, method, start); warden.CodeOf(err) != want {
				t.Errorf("%s by %s = %v, want [%s]", method, who, err, want)
			}
		}
	}
}
