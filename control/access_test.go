package control_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/audit"
	"warden/control"
	"warden/internal/sensitive"
	"warden/orchestrator"
	"warden/store"
	"warden/store/auditlog"
	"warden/store/storetest"
)

// staffed is a world with operators. Its zones are default, pci and lab.
type staffed struct {
	*world
	t     *testing.T
	tasks map[string]string // IDs by the name of the service
}

func newStaffed(t *testing.T, more ...store.Record) staffed {
	records := append([]store.Record{storetest.Zone("lab")}, more...)
	for name, grants := range map[string]string{
		"dana": "deployer:pci viewer:lab", "dora": "deployer:lab,pci", "mia": "auditor maintainer:pci", "max": "maintainer:default,pci",
		"vic": "viewer:pci", "ada": "admin", "nobody": "",
	} {
		records = append(records, &api.Operator{Id: staffID(name), Meta: &api.Meta{Version: 1}, Name: name, Grants: typedGrants(grants),
			Keys: []*api.OperatorKey{{Id: "key", Hash: storetest.Hash(), ExpiresNs: 1 << 62}}})
	}
	w := staffed{t: t, tasks: map[string]string{}}
	for _, zone := range []string{"pci", "lab", "default"} {
		n := worker(zone + "-1")
		n.Zone = zone
		s := storetest.Service(zone+"-web", zone)
		task := storetest.Placed(storetest.Task(s, 1), n.Id)
		w.tasks[s.Spec.Name] = task.Id
		records = append(records, n, s, task)
	}
	second := storetest.Manager(warden.NewID())
	second.Hostname = "m2"
	w.world = newWorld(t, append(records, second)...)
	w.config.Explain = orchestrator.Explain
	w.config.WithholdVote = func(context.Context, string) error { w.cluster.called("withhold"); return nil }
	w.config.LogIn = func(context.Context, string, sensitive.Login) error { w.cluster.called("log in"); return nil }
	w.config.Resolve = func(_ context.Context, image string, _ sensitive.Login) (string, []string, error) {
		w.cluster.called("resolve")
		return image, nil, nil
	}
	w.config.OpenExec = func(ctx context.Context, nodeID string, start *api.ExecStart) (*api.ExecCall, error) {
		what := fmt.Sprint(start.Word(), " after record ", w.recorded())
		if start.Attach {
			what += fmt.Sprint(" steers ", start.Steers)
		}
		w.cluster.called(what)
		return openScripted(ctx, nodeID, start)
	}
	w.config.Signal = func(_ context.Context, _ string, r *api.SignalRequest) error {
		w.cluster.called(r.Signal + " to " + r.Reference + " with ID " + r.Id)
		return nil
	}
	w.Server = control.New(w.config)
	return w
}

// recorded returns the number of records in the audit log.
func (w *world) recorded() uint64 {
	tree := w.store.View().AuditTree()
	return tree.Size()
}

func staffID(name string) string { return name + strings.Repeat("0", warden.IDLength-len(name)) }

func staffActor(name string) *api.Actor {
	return &api.Actor{Kind: "operator", Name: name, Id: staffID(name), KeyId: "key"}
}

func copyOf(task string) *api.ExecStart {
	return &api.ExecStart{Reference: task, Copy: &api.FileCopy{Direction: api.FileCopy_OUT, Path: "/etc"}}
}

// callAs runs a method as the operator with the name.
func callAs(ctx context.Context, s *control.Server, name, method string, req proto.Message) (any, error) {
	if start, ok := req.(*api.ExecStart); ok {
		input := []*api.ExecInput{{Of: &api.ExecInput_Start{Start: start}}}
		open := map[string]func(api.ControlServer, api.Control_ExecServer) error{"Exec": api.ControlServer.Exec, "Attach": api.ControlServer.Attach,
			"Copy": api.ControlServer.Copy, "Top": api.ControlServer.Top}[method]
		return nil, api.FromError(open(s.As(staffActor(name)), &operator{ctx: ctx, input: input}))
	}
	for _, m := range api.Control_ServiceDesc.Methods {
		if m.MethodName == method {
			reply, err := m.Handler(s.As(staffActor(name)), ctx, func(into any) error { proto.Merge(into.(proto.Message), req); return nil }, nil)
			return reply, api.FromError(err)
		}
	}
	return nil, fmt.Errorf("there is no method %s", method)
}

// must runs a method as the operator, and ends the test if the call fails.
func (w staffed) must(name, method string, req proto.Message) any {
	w.t.Helper()
	reply, err := callAs(w.t.Context(), w.Server, name, method, req)
	if err != nil {
		w.t.Fatalf("%s(%v) by %s = %v", method, req, name, err)
	}
	return reply
}

func inZone(zone string) *api.CreateServiceRequest {
	return task(func(t *api.TaskSpec) { t.Zone = zone })
}

// A denied call names what is missing. It commits nothing, and reaches no node, registry or other
// manager.
func TestDeniedCallsHaveNoEffect(t *testing.T) {
	w := newStaffed(t)
	value := []byte("value")
	w.must("ada", "CreateSecret", &api.CreateSecretRequest{Name: "shared", Data: value, Zones: []string{"lab", "pci"}})
	w.must("ada", "CreateConfig", &api.CreateSecretRequest{Name: "lab", Data: value, Zones: []string{"lab"}})
	w.must("ada", "CreateSecret", &api.CreateSecretRequest{Name: "open", Data: value})
	w.must("ada", "CreateService", task(func(t *api.TaskSpec) { t.Zone, t.Secrets = "pci", []*api.SecretReference{{SecretName: "open"}} }))
	w.must("ada", "CreateNetwork", &api.CreateNetworkRequest{Name: "shared", Zones: []string{"lab", "pci"}})
	w.must("ada", "CreateVolume", &api.CreateVolumeRequest{Name: "data", Node: "lab-1"})
	w.must("ada", "LogIn", &api.LogInRequest{Registry: "lab.test", User: "ci", Data: value, Zones: []string{"lab"}})
	if reply := w.must("ada", "LogIn", &api.LogInRequest{Registry: "open.test", User: "ci", Data: value}).(*api.ChangeReply); !strings.Contains(strings.Join(reply.Warnings, ""), "only admins") {
		t.Errorf("a login without zones gives the warnings %q, want one that deployers cannot use it", reply.Warnings)
	}
	token := w.must("ada", "CreateToken", &api.CreateTokenRequest{Role: api.Role_ROLE_WORKER, Zone: "lab"}).(*api.CreateTokenReply)
	w.must("ada", "RevokeToken", &api.ReferenceRequest{Reference: token.Id})

	ref := func(s string) *api.ReferenceRequest { return &api.ReferenceRequest{Reference: s} }
	same := func(name, zone string) *api.UpdateServiceRequest {
		s := api.Clone(w.store.View().ServiceByName(name))
		s.Spec.Task.Zone = zone
		return &api.UpdateServiceRequest{Reference: name, Version: s.Meta.Version, Spec: s.Spec}
	}
	const denied, lab, admin = warden.CodeDenied, "`wardenctl operator update dana --grant-add deployer:lab --for 1h`", "the grant admin is missing"
	w.cluster.calls = nil
	index := w.store.View().Index()
	for _, c := range []struct {
		who, method string
		req         proto.Message
		code        warden.Code
		text        string
	}{
		{"nobody", "List", &api.ListRequest{Kind: api.Kind_KIND_SERVICE}, denied, "viewer:ZONE"},
		{"stranger", "WhoAmI", &api.WhoAmIRequest{}, denied, "was removed"},
		{"ada", "ResetTime", &api.ResetTimeRequest{}, denied, "own socket"},
		{"max", "CreateZone", &api.CreateZoneRequest{Name: "new"}, denied, "max may not create zones: the grant admin is missing"},
		{"max", "CheckAudit", &api.CheckAuditRequest{}, denied, "--grant-add auditor --for 1h`"},
		{"vic", "CreateService", inZone("lab"), denied, "vic may not create services: the grant deployer:lab is missing"},
		{"vic", "RemoveService", ref("pci-web"), denied, "deployer:pci"},
		{"vic", "Exec", &api.ExecStart{Reference: w.tasks["pci-web"], Command: []string{"true"}}, denied, "deployer:pci"},
		{"vic", "Attach", &api.ExecStart{Reference: w.tasks["pci-web"]}, denied, "vic may not attach to tasks"},
		{"vic", "Top", &api.ExecStart{Reference: w.tasks["pci-web"]}, denied, "vic may not list the processes of tasks"},
		{"vic", "Copy", copyOf(w.tasks["pci-web"]), denied, "vic may not copy the files of tasks"},
		{"vic", "SignalTask", &api.SignalRequest{Reference: w.tasks["pci-web"], Stop: true}, denied, "vic may not send signals to tasks"},
		{"vic", "RemoveTask", ref(w.tasks["pci-web"]), denied, "vic may not remove tasks"},

		{"dana", "CreateService", inZone("lab"), denied, lab},
		{"dana", "CreateService", inZone("default"), denied, "deployer:default"},
		{"dana", "CreateService", inZone("mars"), denied, "deployer:mars"},
		{"dana", "CreateService", spec(func(s *api.ServiceSpec) {
			s.Name, s.Ports, s.Task.Network = "edge", []*api.PortConfig{storetest.Port(80, 80, "lab")}, &api.TaskNetwork{Mode: api.NetworkMode_NETWORK_MODE_OWN}
		}), denied, lab},
		{"dora", "CreateService", inZone(""), warden.CodeInvalid, "--zone with one of these: lab, pci"},
		{"dana", "ExplainPlacement", &api.ExplainPlacementRequest{Spec: inZone("lab").Spec}, denied, lab},
		{"dana", "UpdateService", same("lab-web", "lab"), denied, lab},
		{"dana", "UpdateService", same("lab-web", "pci"), denied, lab},
		{"dana", "UpdateService", same("pci-web", "lab"), denied, lab},
		{"dana", "UpdateService", same("new", "pci"), denied, "secret open, which names no zone"},
		{"dana", "ScaleService", &api.ScaleServiceRequest{Reference: "lab-web", Replicas: 1}, denied, lab},
		{"dana", "RollBackService", ref("lab-web"), denied, lab},
		{"dana", "AcceptEmptyVolumes", ref("lab-web"), denied, lab},
		{"dana", "RebalanceService", ref("lab-web"), denied, lab},
		{"dana", "RemoveService", ref("lab-web"), denied, lab},
		{"dana", "RemoveService", ref("default-web"), warden.CodeNotFound, ""},
		{"dana", "RemoveService", ref(w.store.View().ServiceByName("default-web").Id), warden.CodeNotFound, ""},
		{"dana", "Exec", &api.ExecStart{Reference: w.tasks["lab-web"], Command: []string{"true"}}, denied, lab},
		{"dana", "Exec", &api.ExecStart{Reference: w.tasks["default-web"], Command: []string{"true"}}, warden.CodeNotFound, ""},
		{"dana", "Attach", &api.ExecStart{Reference: w.tasks["lab-web"]}, denied, lab},
		{"dana", "Attach", &api.ExecStart{Reference: w.tasks["default-web"]}, warden.CodeNotFound, ""},
		{"dana", "Top", &api.ExecStart{Reference: w.tasks["lab-web"]}, denied, lab},
		{"dana", "Top", &api.ExecStart{Reference: w.tasks["default-web"]}, warden.CodeNotFound, ""},
		{"dana", "Copy", copyOf(w.tasks["lab-web"]), denied, lab},
		{"dana", "Copy", copyOf(w.tasks["default-web"]), warden.CodeNotFound, ""},
		{"dana", "SignalTask", &api.SignalRequest{Reference: w.tasks["lab-web"], Signal: "KILL"}, denied, lab},
		{"dana", "SignalTask", &api.SignalRequest{Reference: w.tasks["default-web"], Signal: "KILL"}, warden.CodeNotFound, ""},
		{"dana", "RemoveTask", ref(w.tasks["lab-web"]), denied, lab},
		{"dana", "RemoveTask", ref(w.tasks["default-web"]), warden.CodeNotFound, ""},
		{"dana", "CreateSecret", &api.CreateSecretRequest{Name: "new", Data: value, Zones: []string{"pci", "lab"}}, denied, lab},
		{"dora", "CreateSecret", &api.CreateSecretRequest{Name: "new", Data: value}, warden.CodeInvalid, "--zone"},
		{"dana", "RotateSecret", &api.RotateSecretRequest{Reference: "shared", Data: value}, denied, lab},
		{"dana", "RotateSecret", &api.RotateSecretRequest{Reference: "open", Data: value}, denied, admin},
		{"dana", "UpdateSecret", &api.UpdateSecretRequest{Reference: "shared", Data: value}, denied, lab},
		{"dana", "UpdateSecret", &api.UpdateSecretRequest{Reference: "open"}, denied, admin},
		{"dana", "UpdateConfig", &api.UpdateSecretRequest{Reference: "lab", Data: value, DryRun: true}, denied, lab},
		{"dana", "RemoveSecret", ref("shared"), denied, lab},
		{"dana", "RemoveConfig", ref("lab@1"), denied, lab},
		{"dana", "CreateNetwork", &api.CreateNetworkRequest{Name: "new", Zones: []string{"pci", "lab"}}, denied, lab},
		{"dana", "RemoveNetwork", ref("shared"), denied, lab},
		{"dana", "CreateVolume", &api.CreateVolumeRequest{Name: "data", Node: "lab-1"}, denied, lab},
		{"dana", "CreateVolume", &api.CreateVolumeRequest{Name: "data"}, warden.CodeInvalid, "--node"},
		{"dana", "RemoveVolume", &api.RemoveVolumeRequest{Reference: "data"}, denied, lab},
		{"dana", "LogIn", &api.LogInRequest{Registry: "new.test", User: "ci", Data: value, Zones: []string{"lab"}}, denied, lab},
		{"dana", "LogIn", &api.LogInRequest{Registry: "lab.test", User: "ci", Data: value, Zones: []string{"lab", "pci"}}, denied, lab},
		{"dana", "LogIn", &api.LogInRequest{Registry: "open.test", User: "ci", Data: value, AllZones: true}, denied, "admin"},
		{"dana", "ResolveImage", &api.ResolveImageRequest{Image: "lab.test/web", Zone: "lab"}, denied, lab},
		{"dana", "ResolveImage", &api.ResolveImageRequest{Image: "open.test/web"}, denied, "registry login --zone pci"},
		{"dana", "Images", &api.NodeImagesRequest{Reference: "pci-1", Prune: true}, denied, "drainer:pci"},

		{"mia", "CreateToken", &api.CreateTokenRequest{Role: api.Role_ROLE_WORKER, Zone: "lab"}, denied, "maintainer:lab"},
		{"max", "CreateToken", &api.CreateTokenRequest{Role: api.Role_ROLE_MANAGER}, denied, admin},
		{"mia", "RevokeToken", ref(token.Id), denied, "maintainer:lab"},
		{"mia", "ApproveNode", ref("lab-1"), denied, "maintainer:lab"},
		{"mia", "UpdateNode", &api.UpdateNodeRequest{Reference: "lab-1"}, denied, "drainer:lab"},
		{"mia", "UpdateNode", &api.UpdateNodeRequest{Reference: "lab-1", LabelsAdd: map[string]string{"a": "b"}}, denied, "maintainer:lab"},
		{"max", "UpdateNode", &api.UpdateNodeRequest{Reference: "pci-1", Zone: "lab"}, denied, "maintainer:lab"},
		{"max", "UpdateNode", &api.UpdateNodeRequest{Reference: "pci-1", Role: api.Role_ROLE_MANAGER}, denied, admin},
		{"max", "UpdateNode", &api.UpdateNodeRequest{Reference: "pci-1", AddressesAdd: []string{"192.0.2.7"}}, denied, admin},
		{"max", "UpdateNode", &api.UpdateNodeRequest{Reference: "pci-1", ConfirmOff: true}, denied, admin},
		{"max", "UpdateNode", &api.UpdateNodeRequest{Reference: "m2", Role: api.Role_ROLE_WORKER}, denied, admin},
		{"max", "UpdateNode", &api.UpdateNodeRequest{Reference: w.self, Role: api.Role_ROLE_WORKER}, denied, admin},
		{"max", "RemoveNode", &api.RemoveNodeRequest{Reference: "m2", Force: true}, denied, admin},
		{"max", "RemoveNode", &api.RemoveNodeRequest{Reference: "lab-1", Force: true}, warden.CodeNotFound, ""},
	} {
		_, err := callAs(t.Context(), w.Server, c.who, c.method, c.req)
		wantError(t, fmt.Sprintf("%s(%v) by %s", c.method, c.req, c.who), err, c.code, c.text)
		if now := w.store.View().Index(); now != index || len(w.cluster.calls) > 0 {
			t.Errorf("%s(%v) by %s committed %d commands and did %q", c.method, c.req, c.who, now-index, w.cluster.calls)
			index, w.cluster.calls = now, nil
		}
	}
}

func TestNewObjectsGetTheOperatorsZone(t *testing.T) {
	w := newStaffed(t)
	value := []byte("value")
	w.must("dana", "CreateSecret", &api.CreateSecretRequest{Name: "new", Data: value})
	w.must("dana", "CreateConfig", &api.CreateSecretRequest{Name: "new", Data: value})
	w.must("dana", "CreateNetwork", &api.CreateNetworkRequest{Name: "new"})
	w.must("dana", "LogIn", &api.LogInRequest{Registry: "new.test", User: "ci", Data: value})
	w.must("dora", "LogIn", &api.LogInRequest{Registry: "new.test", User: "ci", Data: []byte("next")})
	w.must("dana", "CreateService", secretRefs(&api.SecretReference{SecretName: "new"}))
	token := w.must("mia", "CreateToken", &api.CreateTokenRequest{Role: api.Role_ROLE_WORKER}).(*api.CreateTokenReply)
	v := w.store.View()
	for what, zones := range map[string][]string{
		"secret": v.SecretByName("new").Zones, "config": v.Configs()[0].Zones, "network": v.NetworkByName("new").Zones, "login": v.Login("new.test").Zones,
		"service": {v.ServiceByName("new").Spec.Task.Zone}, "token": {v.Token(token.Id).Zone},
	} {
		if len(zones) != 1 || zones[0] != "pci" {
			t.Errorf("the new %s has the zones %q, want pci", what, zones)
		}
	}
}

// mia is an auditor too, and so sees all tokens.
func TestRotationRevokesOnlyOwnTokens(t *testing.T) {
	w := newStaffed(t)
	for _, zone := range []string{"pci", "lab", ""} {
		w.must("ada", "CreateToken", &api.CreateTokenRequest{Role: api.Role_ROLE_WORKER, Zone: zone})
	}
	w.must("ada", "InviteOperator", &api.InviteOperatorRequest{Name: "mia"})
	reply := w.must("mia", "CreateToken", &api.CreateTokenRequest{Role: api.Role_ROLE_WORKER, Rotate: true}).(*api.CreateTokenReply)
	for _, token := range w.store.View().Tokens() {
		if want := token.Zone == "pci" && token.Id != reply.Id; (token.RevokedNs != 0) != want || reply.Revoked != 1 {
			t.Errorf("after a rotation that revoked %d tokens, there is the token %v", reply.Revoked, token)
		}
	}
}

// Two operators and the local socket can use the same request ID, through any manager.
func TestRequestIDsBelongToTheirOperator(t *testing.T) {
	w := newStaffed(t)
	var records []store.Record
	for _, o := range w.store.View().Operators() {
		records = append(records, o)
	}
	other := follower(t, w.runOn, records...)
	ctx := metadata.NewIncomingContext(t.Context(), metadata.Pairs(api.RequestIDKey, "same"))
	if _, err := call(ctx, w.Server, "CreateNetwork", &api.CreateNetworkRequest{Name: "root"}); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"dana", "dora"} {
		method, req := "CreateNetwork", &api.CreateNetworkRequest{Name: name, Zones: []string{"pci"}}
		first, err := callAs(ctx, w.Server, name, method, req)
		if err != nil {
			t.Fatalf("%s by %s = %v", method, name, err)
		}
		if again, err := callAs(ctx, other, name, method, req); err != nil || !proto.Equal(first.(proto.Message), again.(proto.Message)) {
			t.Errorf("%s by %s = %v, and repeated through another manager = %v, %v", method, name, first, again, err)
		}
	}
	ctx = metadata.NewIncomingContext(t.Context(), metadata.Pairs(api.RequestIDKey, "removal"))
	for _, c := range []struct {
		name string
		code warden.Code
	}{{"dana", ""}, {"dana", ""}, {"dora", warden.CodeNotFound}} {
		if _, err := callAs(ctx, w.Server, c.name, "RemoveNetwork", &api.ReferenceRequest{Reference: "dana"}); warden.CodeOf(err) != c.code {
			t.Errorf("RemoveNetwork by %s = %v, want [%s]", c.name, err, c.code)
		}
	}
	// The leader decides by its own record, whatever the other manager believes.
	w.must("ada", "RemoveOperator", &api.ReferenceRequest{Reference: "dana"})
	_, err := callAs(t.Context(), other, "dana", "CreateNetwork", &api.CreateNetworkRequest{Name: "late"})
	wantError(t, "a forwarded call of a removed operator", err, warden.CodeDenied, "was removed")
}

func TestExecIsRecordedBeforeItRuns(t *testing.T) {
	w := newStaffed(t)
	size := w.recorded()
	w.must("dana", "Exec", &api.ExecStart{Reference: w.tasks["pci-web"], Command: []string{"true"}})
	if want := fmt.Sprint("exec after record ", size+1); len(w.cluster.calls) != 1 || w.cluster.calls[0] != want {
		t.Errorf("the node got %q, want %q: one more record before the command", w.cluster.calls, want)
	}
}

// A refusal has one record, whether the table of calls, a plan or the apply makes it, and whichever
// manager the operator asks. The record of a command names no argument.
func TestEachRefusalHasOneRecord(t *testing.T) {
	w := newStaffed(t)
	other := follower(t, w.runOn, w.store.View().Operator(staffID("dana")))
	before := w.recorded()
	refuse := func(s *control.Server, name, method string, req proto.Message) {
		t.Helper()
		_, err := callAs(t.Context(), s, name, method, req)
		wantError(t, method+" by "+name, err, warden.CodeDenied)
	}
	for range 3 {
		refuse(w.Server, "vic", "RemoveService", &api.ReferenceRequest{Reference: "pci-web"})
	}
	refuse(w.Server, "dana", "CreateService", inZone("lab"))
	refuse(other, "dana", "ScaleService", &api.ScaleServiceRequest{Reference: "lab-web"})
	refuse(w.Server, "dana", "Exec", &api.ExecStart{Reference: w.tasks["lab-web"], Command: []string{"echo", "sesame"}})
	w.must("dana", "Exec", &api.ExecStart{Reference: w.tasks["pci-web"], Command: []string{"echo", "sesame"}})
	// ada is removed between the plan and the apply.
	w.cluster.liveness[w.store.View().Task(w.tasks["lab-web"]).NodeId] = api.Liveness_LIVENESS_READY
	w.cluster.address = func() error {
		_, err := call(t.Context(), w.Server, "RemoveOperator", &api.ReferenceRequest{Reference: "ada"})
		return err
	}
	refuse(w.Server, "ada", "UpdateNode", &api.UpdateNodeRequest{Reference: "lab-1", Role: api.Role_ROLE_MANAGER})

	stopped, stop := context.WithCancel(t.Context())
	stop()
	w.SendNotes(stopped)
	var got []string
	err := w.store.Audit().Scan(t.Context(), auditlog.Range{From: before + 1}, func(_ uint64, line []byte) error {
		r, err := audit.ParseRecord(line)
		if strings.Contains(string(line), "sesame") {
			t.Errorf("a record has the arguments of a command: %s", line)
		}
		if r.GetActorKind() == "operator" {
			got = append(got, fmt.Sprintf("%s %s %s %v [%s] %d", r.ActorName, r.Action, r.Objects[0].Name, r.Objects[0].Zones, r.Code, max(1, r.Count)))
		}
		return err
	})
	slices.Sort(got)
	want := []string{
		"ada update node lab-1 [lab] [denied] 1",
		"dana create service new [lab] [denied] 1",
		"dana exec lab-web [lab] [denied] 1",
		"dana exec pci-web [pci] [] 1",
		"dana scale service lab-web [lab] [denied] 1",
		"vic remove service pci-web [pci] [denied] 3",
	}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("the log has %q, %v, want %q", got, err, want)
	}
}
