package control_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"warden"
	"warden/api"
	"warden/control"
	"warden/store/storetest"
)

func TestAnAdminsPlanIsJudgedAsItsCalls(t *testing.T) {
	t.Parallel()
	const stale = 99
	issuer := &api.OIDCIssuer{Name: "new", Url: "https://new.example.test"}
	steps := []struct {
		step *api.PlanStep
		want warden.Code // for a lasting admin
	}{
		{planStep("UpdateCluster", &api.UpdateClusterRequest{LeafTtlNs: int64(48 * time.Hour)}), ""},
		{planStep("CreateZone", &api.CreateZoneRequest{Name: "new"}), ""},
		{planStep("UpdateZone", &api.UpdateZoneRequest{Reference: "new", Version: 1, Replacement: &api.Zone{WaitForLostVolumes: true}}), ""},
		{planStep("UpdateZone", &api.UpdateZoneRequest{Reference: "new", Version: 1, Replacement: &api.Zone{}}), warden.CodeConflict},
		{planStep("UpdateZone", &api.UpdateZoneRequest{Reference: "new", ReadApi: new(true), Replacement: &api.Zone{}}), warden.CodeInvalid},
		{planStep("AddIssuer", &api.AddIssuerRequest{Issuer: issuer, Version: stale}), warden.CodeConflict},
		{planStep("AddIssuer", &api.AddIssuerRequest{Issuer: issuer}), ""},
		{planStep("CreateOperator", &api.CreateOperatorRequest{Name: "new", OidcBindings: []string{"new:sub=1"},
			WithoutGrants: true}), ""},
		{planStep("UpdateOperator", &api.UpdateOperatorRequest{Reference: "new", Version: 1, Add: typedGrants("deployer:new")}), ""},
		{planStep("RemoveZone", &api.ReferenceRequest{Reference: "new"}), warden.CodeInUse},
		{planStep("UpdateOperator", &api.UpdateOperatorRequest{Reference: "new", Version: stale}), warden.CodeConflict},
		{planStep("UpdateOperator", &api.UpdateOperatorRequest{Reference: "new", Remove: typedGrants("deployer:new")}), ""},
		{planStep("RemoveZone", &api.ReferenceRequest{Reference: "new", Version: stale}), warden.CodeConflict},
		{planStep("RemoveZone", &api.ReferenceRequest{Reference: "new", Version: 2}), ""},
		{planStep("RemoveOperator", &api.ReferenceRequest{Reference: "new", Version: stale}), warden.CodeConflict},
		{planStep("RemoveOperator", &api.ReferenceRequest{Reference: "new", Version: 3}), ""},
		{planStep("RemoveOperator", &api.ReferenceRequest{Reference: "new"}), warden.CodeNotFound},
		{planStep("RemoveIssuer", &api.ReferenceRequest{Reference: "new", Version: stale}), warden.CodeConflict},
		{planStep("RemoveIssuer", &api.ReferenceRequest{Reference: "new"}), ""},
	}
	plan := &api.CheckPlanRequest{}
	for _, s := range steps {
		plan.Steps = append(plan.Steps, s.step)
	}
	for _, who := range []string{"root", "a deployer", "a temporary admin"} {
		amongTenants(t, "deployer:a", func(t *testing.T, w tenancy) {
			caller := w.alice
			switch who {
			case "root":
				caller = root
			case "a temporary admin":
				w.must(t, root, "UpdateOperator", &api.UpdateOperatorRequest{Reference: "alice", Add: typedGrants("admin"), ForNs: int64(time.Hour)})
			}
			index, calls := w.store.View().Index(), len(w.cluster.calls)
			verdicts := w.must(t, caller, "CheckPlan", plan)[0].(*api.CheckPlanReply).Verdicts
			if caller == root && (w.store.View().Index() != index || len(w.cluster.calls) != calls) {
				t.Errorf("CheckPlan has written to the log, or has waited for managers")
			}
			for i, s := range steps {
				method, request := callOf(s.step)
				_, err := w.ask(t.Context(), caller, method, request)
				v := verdicts[i]
				if (err != nil) != (v.Effect == api.StepEffect_STEP_EFFECT_REFUSED) || err != nil && v.Findings[0].Text != err.Error() {
					t.Errorf("%s(%v) by %s = %v, but the verdict is %v", method, request, who, err, v)
				}
				if caller == root && warden.CodeOf(err) != s.want {
					t.Errorf("%s(%v) = %v, want [%s]", method, request, err, s.want)
				}
			}
		})
	}
}

func TestAFollowerTriesAnAdminsPlan(t *testing.T) {
	t.Parallel()
	cluster, guarded := storetest.Cluster(warden.NewID()), storetest.Zone("pci")
	cluster.ApplyVersion, guarded.Guard = warden.ApplyVersion, &api.ZoneGuard{}
	cluster.Meta, guarded.Meta = &api.Meta{Version: 1}, &api.Meta{Version: 1}
	caughtUp := func(context.Context, *api.ForwardRequest) (*api.ForwardReply, error) { return &api.ForwardReply{}, nil }
	s := follower(t, caughtUp, cluster, guarded)
	replace := func(z *api.Zone) *api.PlanStep {
		return planStep("UpdateZone", &api.UpdateZoneRequest{Reference: "pci", Replacement: z})
	}
	issuer := &api.OIDCIssuer{Name: "corp", Url: "https://id.example.test"}
	for step, want := range map[*api.PlanStep]string{
		planStep("AddIssuer", &api.AddIssuerRequest{Issuer: issuer}):             "CHANGES",
		planStep("RemoveZone", &api.ReferenceRequest{Reference: "none"}):         "REFUSED [0]:not-found",
		planStep("UpdateCluster", &api.UpdateClusterRequest{ReleaseBrake: true}): "REFUSED [0]:invalid",
		replace(&api.Zone{WaitForLostVolumes: true}):                             "CHANGES",
		replace(&api.Zone{HostNetworkForbidden: true}):                           "REFUSED [0]:denied",
		replace(&api.Zone{DeployOnManagers: true}):                               "REFUSED [0]:wrong-zone",
	} {
		v := do[*api.CheckPlanReply](t, s, "CheckPlan", &api.CheckPlanRequest{Steps: []*api.PlanStep{step}}).Verdicts[0]
		if verdictText(v) != want {
			t.Errorf("the verdict on {%v} = %v, want %s", step, v, want)
		}
	}
}

// A manager stops checking a plan after 30 seconds. Checking this plan can take longer under the
// race detector on a busy machine. The test therefore uses synctest's clock, which stands still
// while the test computes.
func TestAPlanMeetsTheLimitOfOperators(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, plan := newWorld(t), &api.CheckPlanRequest{}
		do[*api.ChangeReply](t, w.Server, "CreateOperator", &api.CreateOperatorRequest{Name: "first", WithoutGrants: true})
		for i := range warden.OperatorsMax {
			// The warnings about two open zones must leave room for the refusal.
			create := &api.CreateOperatorRequest{Name: fmt.Sprint("o", i), Grants: typedGrants("deployer:default,pci")}
			plan.Steps = append(plan.Steps, planStep("CreateOperator", create))
		}
		last := do[*api.CheckPlanReply](t, w.Server, "CheckPlan", plan).Verdicts[warden.OperatorsMax-2:]
		if got, want := verdictText(last[0])+", "+verdictText(last[1]), "CHANGES, REFUSED [0]:too-large"; got != want {
			t.Errorf("the last verdicts = %s, want %s", got, want)
		}
	})
}

// slowStates takes 20 seconds to tell the states of nodes.
type slowStates struct{ control.Cluster }

func (s slowStates) NodeStates(ids []string) []*api.NodeState {
	time.Sleep(20 * time.Second)
	return s.Cluster.NodeStates(ids)
}

func TestASlowPlanNamesItsLimit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.config.Cluster = slowStates{w.cluster}
		// Each step asks for the state of the zone's only node.
		step := planStep("UpdateZone", &api.UpdateZoneRequest{Reference: "default", EgressListed: new(true)})
		_, err := call(t.Context(), control.New(w.config), "CheckPlan", &api.CheckPlanRequest{Steps: []*api.PlanStep{step, step, step}})
		wantError(t, "CheckPlan(3 steps of 20 s)", err, warden.CodeTimeout, "2 of 3 steps", "30s at most")
	})
}

func TestAReplacementWarnsAsFlagsDo(t *testing.T) {
	t.Parallel()
	open := func() *world {
		node, agent := linked("own", 1), storetest.Service("agent", "default")
		agent.Author = "uid:0"
		return newWorld(t, append(serving(agent, api.NetworkMode_NETWORK_MODE_OWN, nil, node), node, storetest.Service("pay", "pci"))...)
	}
	byFlags, byRecord := open(), open()
	for _, c := range []struct {
		r    *api.UpdateZoneRequest
		want string
	}{
		{&api.UpdateZoneRequest{ImagesAdd: []string{"example.test/other"}}, "cannot start new ones: agent"},
		{&api.UpdateZoneRequest{Protect: &api.ProtectedService{Name: "agent"}}, "--force agent"},
		{&api.UpdateZoneRequest{OwnedAdd: &api.Owned{NamePrefixes: []string{"pay"}}}, "service pay"},
		{&api.UpdateZoneRequest{EgressAdd: []string{"10.1.0.0/16:443", "10.1.0.1:443"}}, "has no effect"},
		{&api.UpdateZoneRequest{EgressRemove: []string{"10.1.0.1:443"}, EgressListed: new(true)}, "still allow"},
		{&api.UpdateZoneRequest{IdentityDnsAdd: []string{"*.example.test", "a.example.test"}}, ""},
		{&api.UpdateZoneRequest{IdentityDnsRemove: []string{"a.example.test"}}, "still allows"},
		{&api.UpdateZoneRequest{Quotas: quotaOf("services", 0)}, "below the use"},
		{&api.UpdateZoneRequest{DeployOnManagers: new(true)}, "every key"},
	} {
		c.r.Reference = "default"
		want := do[*api.ChangeReply](t, byFlags.Server, "UpdateZone", c.r).Warnings
		replace := &api.UpdateZoneRequest{Reference: "default", Replacement: byFlags.store.View().Zone("default")}
		got := do[*api.ChangeReply](t, byRecord.Server, "UpdateZone", replace).Warnings
		if !slices.Equal(got, want) || !strings.Contains(fmt.Sprint(got), c.want) {
			t.Errorf("the replacement for {%v} warns %q, want %q with %q", c.r, got, want, c.want)
		}
	}
	_, err := call(t.Context(), byRecord.Server, "UpdateZone", &api.UpdateZoneRequest{Reference: "default", Replacement: &api.Zone{}})
	wantError(t, "ending the protection of a running service", err, warden.CodeInUse, "agent has tasks")
	_, err = call(t.Context(), byRecord.Server, "CreateZone",
		&api.CreateZoneRequest{Name: "new", TaskPolicy: &api.TaskPolicy{ProtectedServices: []*api.ProtectedService{{Name: "pay"}}}})
	wantError(t, "protecting a deployer's service in a new zone", err, warden.CodeInUse, "a deployer may have written")
}
