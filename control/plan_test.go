package control_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"warden"
	"warden/api"
	"warden/store/storetest"
)

// planCalls are the calls that a plan can have, in the order of the fields of a step.
var planCalls = []string{"CreateNetwork", "CreateSecret", "CreateConfig", "RotateSecret", "RotateConfig",
	"CreateService", "UpdateService", "RemoveService",
	"UpdateCluster", "CreateZone", "UpdateZone", "RemoveZone", "AddIssuer", "RemoveIssuer",
	"CreateOperator", "UpdateOperator", "RemoveOperator"}

// stackCalls are those that a deployer may make.
var stackCalls = planCalls[:slices.Index(planCalls, "UpdateCluster")]

func planStep(method string, request proto.Message) *api.PlanStep {
	step := &api.PlanStep{}
	m := step.ProtoReflect()
	proto.Merge(m.Mutable(m.Descriptor().Fields().Get(slices.Index(planCalls, method))).Message().Interface(), request)
	return step
}

// callOf is the inverse of planStep.
func callOf(step *api.PlanStep) (method string, request proto.Message) {
	m := step.ProtoReflect()
	field := m.WhichOneof(m.Descriptor().Oneofs().Get(0))
	return planCalls[field.Index()], m.Get(field).Message().Interface()
}

func drawPlan(t *rapid.T) *api.CheckPlanRequest {
	r := &api.CheckPlanRequest{}
	for range 6 {
		method := oneOf(t, stackCalls...)
		r.Steps = append(r.Steps, planStep(method, drawRequest(t, method)))
	}
	return r
}

// Checking a plan changes no service, and predicts which of the real calls are refused, and with
// which error.
func TestAPlanIsJudgedAsItsCalls(t *testing.T) {
	t.Parallel()
	plans, accepted, refused := rapid.Custom(drawPlan), 0, 0
	for seed := range 40 {
		plan := plans.Example(seed)
		amongTenants(t, "deployer:a viewer:b", func(t *testing.T, w tenancy) {
			before := masked(w.must(t, root, "List", &api.ListRequest{Kind: api.Kind_KIND_SERVICE}))
			verdicts := w.must(t, w.alice, "CheckPlan", plan)[0].(*api.CheckPlanReply).Verdicts
			if after := masked(w.must(t, root, "List", &api.ListRequest{Kind: api.Kind_KIND_SERVICE})); !slices.Equal(before, after) {
				t.Fatalf("CheckPlan(%v) has changed the services", plan)
			}
			for i, step := range plan.Steps {
				method, request := callOf(step)
				_, err := w.ask(t.Context(), w.alice, method, request)
				v := verdicts[i]
				if (err != nil) != (v.Effect == api.StepEffect_STEP_EFFECT_REFUSED) || err != nil && (v.Findings[0].Text != err.Error() || v.Findings[0].Code != string(warden.CodeOf(err))) {
					t.Fatalf("%s(%v) = %v, but the verdict is %v", method, request, err, v)
				}
				if err == nil {
					accepted++
				} else if refused++; v.Findings[0].Field != "" {
					return
				}
			}
		})
	}
	if accepted < 20 || refused < 20 {
		t.Errorf("the plans had %d accepted and %d refused steps, want more of both", accepted, refused)
	}
}

func verdictText(v *api.StepVerdict) string {
	words := []string{strings.TrimPrefix(v.Effect.String(), "STEP_EFFECT_")}
	for _, f := range v.Findings {
		words = append(words, fmt.Sprintf("%s[%d]:%s", f.Field, f.Index, f.Code))
	}
	return strings.Join(words, " ")
}

func TestAPlanGetsAllItsRefusals(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	port := func(n uint32) *api.PortConfig {
		return &api.PortConfig{Protocol: api.Protocol_PROTOCOL_TCP, Target: n, Published: n, Mode: api.PublishMode_PUBLISH_INGRESS}
	}
	service := func(name string, change func(*api.ServiceSpec)) *api.ServiceSpec {
		spec := connected([]string{"net"}).Spec
		spec.Name, spec.Task.Image, spec.Task.Container = name, "example.test/app:1", &api.Container{Confinement: api.Confinement_CONFINEMENT_ORDINARY}
		change(spec)
		return spec
	}
	create := func(name string, change func(*api.ServiceSpec)) *api.PlanStep {
		return planStep("CreateService", &api.CreateServiceRequest{Spec: service(name, change)})
	}
	update := func(version uint64, change func(*api.ServiceSpec)) *api.PlanStep {
		return planStep("UpdateService", &api.UpdateServiceRequest{Reference: "plain", Version: version, Spec: service("plain", change)})
	}
	do[*api.ChangeReply](t, w.Server, "UpdateZone", &api.UpdateZoneRequest{Reference: "default", ImagesAdd: []string{"example.test/app"}})
	secret := planStep("CreateSecret", &api.CreateSecretRequest{Name: "key"})
	secret.SizeBytes = 10
	steps := []struct {
		step *api.PlanStep
		want string
	}{
		{planStep("CreateNetwork", &api.CreateNetworkRequest{Name: "net"}), "CHANGES"},
		{secret, "CHANGES"},
		{create("plain", func(s *api.ServiceSpec) { s.Ports = []*api.PortConfig{port(80)} }), "CHANGES"},
		{create("greedy", func(s *api.ServiceSpec) {
			s.Ports = []*api.PortConfig{port(81), port(80)}
			s.Task.Secrets = []*api.SecretReference{{SecretName: "key"}, {SecretName: "missing"}}
			s.Task.Container.CapabilityAdd = []string{"NET_ADMIN", "SYS_TIME"}
			s.Task.Mounts = []*api.Mount{{Type: api.MountType_MOUNT_TYPE_BIND, Source: "/a", Target: "/a"}, {Type: api.MountType_MOUNT_TYPE_TMPFS, Target: "/b"},
				{Type: api.MountType_MOUNT_TYPE_BIND, Source: "/c", Target: "/c"}}
		}), "REFUSED task.secrets[1]:not-found ports[1]:in-use task.container.capability_add[0]:wrong-zone task.mounts[0]:wrong-zone task.mounts[2]:wrong-zone"},
		{create("late", func(s *api.ServiceSpec) { s.Ports, s.Task.Image = []*api.PortConfig{port(81)}, "example.test/other:1" }), "REFUSED ports[0]:in-use task.image[0]:wrong-zone"},
		{update(1, func(s *api.ServiceSpec) { s.Ports = []*api.PortConfig{port(80)} }), "NONE"},
		{update(1, func(s *api.ServiceSpec) { s.Replicas = 2 }), "CHANGES"},
		{update(2, func(s *api.ServiceSpec) { s.Task.Env = []string{"A=1"} }), "REPLACES_TASKS"},
		{create("heir", func(s *api.ServiceSpec) { s.Ports = []*api.PortConfig{port(80)} }), "CHANGES"},
		{planStep("RemoveService", &api.ReferenceRequest{Reference: "plain"}), "CHANGES"},
		{planStep("RemoveService", &api.ReferenceRequest{Reference: "plain"}), "REFUSED [0]:not-found"},
		{&api.PlanStep{}, "REFUSED [0]:unsupported"},
	}
	r := &api.CheckPlanRequest{}
	for _, s := range steps {
		r.Steps = append(r.Steps, s.step)
	}
	index := w.store.View().Index()
	for i, v := range do[*api.CheckPlanReply](t, w.Server, "CheckPlan", r).Verdicts {
		if got := verdictText(v); got != steps[i].want {
			t.Errorf("step %d = %s, want %s\n%v", i, got, steps[i].want, v)
		}
	}
	if v := w.store.View(); v.Index() != index || len(v.Services()) > 0 {
		t.Errorf("CheckPlan has moved the state from index %d to %d", index, v.Index())
	}
}

// The amount that is missing changes with each port that the search leaves out.
func TestAPlanReportsAQuotaOnce(t *testing.T) {
	w := newWorld(t)
	w.setQuota(t, "default", quotaOf("ports", 0))
	spec := connected(nil).Spec
	spec.Ports = []*api.PortConfig{storetest.Port(80, 80), storetest.Port(81, 81), storetest.Port(82, 82)}
	r := &api.CheckPlanRequest{Steps: []*api.PlanStep{planStep("CreateService", &api.CreateServiceRequest{Spec: spec})}}
	if got := verdictText(do[*api.CheckPlanReply](t, w.Server, "CheckPlan", r).Verdicts[0]); strings.Count(got, "too-large") != 1 {
		t.Errorf("the verdict = %s, want one refusal", got)
	}
}

func TestADeployersPlanHasFewerSteps(t *testing.T) {
	amongTenants(t, "deployer:a", func(t *testing.T, w tenancy) {
		_, err := w.ask(t.Context(), w.alice, "CheckPlan", &api.CheckPlanRequest{Steps: slices.Repeat([]*api.PlanStep{{}}, 4097)})
		wantError(t, "CheckPlan(4097 steps)", err, warden.CodeTooLarge, "the limit is 4096")
	})
}
