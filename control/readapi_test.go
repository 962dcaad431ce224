package control_test

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/store/storetest"
)

const engineSocket = "/var/run/docker.sock"

func mountingSocket(source string, constraints ...string) *api.CreateServiceRequest {
	return &api.CreateServiceRequest{Spec: &api.ServiceSpec{Name: "proxy", Replicas: 1, Task: &api.TaskSpec{Image: "traefik", Zone: "default", Constraints: constraints,
		Mounts: []*api.Mount{{Type: api.MountType_MOUNT_TYPE_BIND, Source: source, Target: "/tmp/docker.sock"}}}}}
}

// warns makes a call, and checks that it has one warning for each text.
func (w *world) warns(t *testing.T, method string, r proto.Message, texts ...string) *api.ChangeReply {
	t.Helper()
	reply := do[*api.ChangeReply](t, w.Server, method, r)
	ok := len(reply.Warnings) == len(texts)
	for i := range texts {
		ok = ok && strings.Contains(reply.Warnings[i], texts[i])
	}
	if !ok {
		t.Errorf("%s(%v) warns %q, want %q", method, r, reply.Warnings, texts)
	}
	return reply
}

// No change of a zone gives a service another kind of socket without saying so.
func TestMeaningOfTheSocket(t *testing.T) {
	w := newWorld(t)
	_, err := call(t.Context(), w.Server, "CreateService", mountingSocket(engineSocket))
	wantError(t, "mounting the socket", err, warden.CodeWrongZone, engineSocket)
	if hint := warden.HintOf(err); !strings.Contains(hint, "`wardenctl zone update --docker-api read-only default`") || !strings.Contains(hint, "root on the node") {
		t.Errorf("the hint is %q", hint)
	}
	turn := func(on bool) *api.UpdateZoneRequest {
		return &api.UpdateZoneRequest{Reference: "default", ReadApi: &on}
	}
	w.warns(t, "UpdateZone", turn(true))
	_, err = call(t.Context(), w.Server, "CreateService", mountingSocket("/var/run"))
	wantError(t, "mounting the socket's folder", err, warden.CodeWrongZone, engineSocket)

	ask := mountingSocket(engineSocket, "node.role == Manager")
	made := w.warns(t, "CreateService", ask, "get 403", "node.role==manager keeps its tasks waiting. The constraint is not needed")
	stored := do[*api.ListReply](t, w.Server, "List", &api.ListRequest{Kind: api.Kind_KIND_SERVICE, References: []string{"proxy"}}).Objects[0].GetService().Spec
	if len(stored.Task.Constraints) != 1 {
		t.Errorf("the service has the constraints %q", stored.Task.Constraints)
	}
	stored.Task.Constraints = nil
	w.warns(t, "UpdateService", &api.UpdateServiceRequest{Reference: "proxy", Version: made.Version, Spec: stored}, "operator's certificate")

	allow := &api.UpdateZoneRequest{Reference: "default", BindMountsAdd: []string{engineSocket}}
	_, err = call(t.Context(), w.Server, "UpdateZone", allow)
	wantError(t, "allowing the engine's socket", err, warden.CodeInUse, "gives root on the node: proxy")
	w.warns(t, "UpdateZone", turn(false), "cannot start new ones: proxy", "stops answering the running tasks of these services: proxy")
	w.warns(t, "UpdateZone", allow, "gives root on the node: proxy")
	w.warns(t, "UpdateZone", turn(true), "keep the Docker Engine's own socket")
	ask.Spec.Name = "root"
	w.warns(t, "CreateService", ask, "and not the read-only API")
	w.warns(t, "UpdateZone", &api.UpdateZoneRequest{Reference: "default", BindMountsRemove: []string{engineSocket}}, "Running tasks keep the socket that they were started with")
}

func TestMovingAServiceToTheEngineSocket(t *testing.T) {
	w := newWorld(t)
	w.warns(t, "UpdateZone", &api.UpdateZoneRequest{Reference: "default", ReadApi: new(true)})
	w.warns(t, "UpdateZone", &api.UpdateZoneRequest{Reference: "pci", BindMountsAdd: []string{engineSocket}})
	ask := mountingSocket(engineSocket)
	made := w.warns(t, "CreateService", ask, "read-only")
	ask.Spec.Task.Zone = "pci"
	w.warns(t, "UpdateService", &api.UpdateServiceRequest{Reference: "proxy", Version: made.Version, Spec: ask.Spec}, "gives root on the node")
}

// A paused update starts tasks with the previous spec.
func TestPreviousSpecCannotGetTheEngineSocket(t *testing.T) {
	s := storetest.Service("proxy", "default")
	s.Previous, s.UpdateStatus = &api.PreviousSpec{Spec: mountingSocket(engineSocket).Spec}, &api.UpdateStatus{State: api.UpdateState_UPDATE_PAUSED}
	w := newWorld(t, s)
	w.warns(t, "UpdateZone", &api.UpdateZoneRequest{Reference: "default", ReadApi: new(true)}, "get the read-only API")
	_, err := call(t.Context(), w.Server, "UpdateZone", &api.UpdateZoneRequest{Reference: "default", BindMountsAdd: []string{engineSocket}})
	wantError(t, "allowing the engine's socket", err, warden.CodeInUse, "proxy")
}

// A task can outlast two updates of its service. It may not have started yet, and if it has, the
// managers would stop pushing the view that it reads.
func TestOlderTaskCannotGetTheEngineSocket(t *testing.T) {
	s := storetest.Service("proxy", "default")
	task := storetest.Task(s, 1)
	task.Spec = mountingSocket(engineSocket).Spec.Task
	w := newWorld(t, s, task)
	do[*api.ChangeReply](t, w.Server, "UpdateZone", &api.UpdateZoneRequest{Reference: "default", ReadApi: new(true)})
	_, err := call(t.Context(), w.Server, "UpdateZone", &api.UpdateZoneRequest{Reference: "default", BindMountsAdd: []string{engineSocket}})
	wantError(t, "allowing the engine's socket", err, warden.CodeInUse, "proxy")
}
