package state_test

import (
	"testing"
	"time"

	"pgregory.net/rapid"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

func (w *world) deployOnManagers(zone string, allow bool) *api.Operation {
	return put(w.s.View().Zone(zone), func(z *api.Zone) { z.DeployOnManagers = allow })
}

func (w *world) managerBecomes(a api.Availability) *api.Operation {
	return put(w.s.View().Node(w.manager), func(n *api.Node) { n.Availability = a })
}

func TestAZoneCanAllowDeployersOnManagers(t *testing.T) {
	w := newWorld(t)
	w.ok(w.managerBecomes(api.Availability_AVAILABILITY_ACTIVE))
	w.ok(w.deployOnManagers("default", true))
	alice := estate{world: w}.login("alice", grantOf("maintainer", "default", "pci"))
	manager := w.s.View().Node(w.manager)
	for name, change := range map[string]ops{
		"a drain":     {w.managerBecomes(api.Availability_AVAILABILITY_DRAIN)},
		"a label":     {put(manager, func(n *api.Node) { n.Labels = map[string]string{"a": "b"} })},
		"a removal":   evictionOf(manager),
		"a token":     {store.Put(storetest.Token(api.Role_ROLE_MANAGER), 0)},
		"the setting": {w.deployOnManagers("pci", true)},
	} {
		wantOutcome(t, name+" by a maintainer", alice.commit(change...), warden.CodeDenied, "admin")
	}
	move := put(manager, func(n *api.Node) { n.NextZone = "pci" })
	wantOutcome(t, "a move to a zone without the setting", w.apply(move), warden.CodeInUse, "--deploy-on-managers allow pci")
	wantOutcome(t, "forbidding it", w.apply(w.deployOnManagers("default", false)), warden.CodeInUse, "deployers (alice)")
	w.ok(store.Put(storetest.Placed(w.webTask, w.manager), 1))
	w.ok(w.managerBecomes(api.Availability_AVAILABILITY_DRAIN))
	wantOutcome(t, "forbidding it while a task is left", w.apply(w.deployOnManagers("default", false)), warden.CodeInUse, "")
	w.ok(storetest.Report(w.s.View().Task(w.webTask.Id), api.TaskState_TASK_FAILED))
	w.ok(w.deployOnManagers("default", false))
}

func TestOnlyALastingAdminBringsDeployersToManagers(t *testing.T) {
	w := newWorld(t)
	alice := estate{world: w}.login("alice", ending(grantOf("admin"), w.now+int64(time.Hour)))
	w.ok(put(w.s.View().Zone("pci"), func(z *api.Zone) { z.DeployOnManagers, z.HostNetworkForbidden = true, true }))
	allow := func(p *api.TaskPolicy) *api.Operation {
		return put(w.s.View().Zone("pci"), func(z *api.Zone) { z.TaskPolicy = p })
	}
	for name, op := range map[string]*api.Operation{
		"the setting":      w.deployOnManagers("default", true),
		"a new zone":       store.Put(&api.Zone{Id: warden.NewID(), Name: "new", DeployOnManagers: true}, 0),
		"a manager's move": put(w.s.View().Node(w.manager), func(n *api.Node) { n.NextZone = "pci" }),
		"a bind mount":     allow(&api.TaskPolicy{BindMounts: []string{warden.DefaultSocket}}),
		"a port of the host": put(w.s.View().Zone("pci"), func(z *api.Zone) {
			z.HostPorts = []*api.HostPort{{Port: 2375, Protocol: api.Protocol_PROTOCOL_TCP}}
		}),
		"a capability":       allow(&api.TaskPolicy{CapabilityAdd: []string{"SYS_ADMIN"}}),
		"set-uid programs":   allow(&api.TaskPolicy{SetuidAllowed: true}),
		"the host's /sys":    allow(&api.TaskPolicy{HostSysAllowed: true}),
		"propagation":        allow(&api.TaskPolicy{PropagationAllowed: true}),
		"the host's network": put(w.s.View().Zone("pci"), func(z *api.Zone) { z.HostNetworkForbidden = false }),
	} {
		wantOutcome(t, name, alice.commit(op), warden.CodeDenied, "would outlast the grant")
	}
	wantOutcome(t, "another rule", alice.commit(allow(&api.TaskPolicy{ExecForbidden: true})), "", "")

	// Ordinary confinement makes a task root in a bind mount, even without capabilities.
	const strict = api.Confinement_CONFINEMENT_STRICT
	wantOutcome(t, "stricter rules", alice.commit(allow(&api.TaskPolicy{Confinement: strict, Images: []string{"r.example/*"}})), "", "")
	for name, p := range map[string]*api.TaskPolicy{
		"ordinary confinement": {CapabilityDrop: []string{"ALL"}, Images: []string{"r.example/*"}},
		"the image host":       {Confinement: strict, Images: []string{warden.HostImage}},
		"any image":            {Confinement: strict},
	} {
		wantOutcome(t, name, alice.commit(allow(p)), warden.CodeDenied, "would outlast the grant")
	}
	wantOutcome(t, "another registry", alice.commit(allow(&api.TaskPolicy{Confinement: strict, Images: []string{"s.example/*"}})), "", "")
	wantOutcome(t, "forbidding it", alice.commit(w.deployOnManagers("pci", false)), "", "")

	w.ok(w.deployOnManagers("default", true))
	newInvitee(w, "ci", grantOf("deployer", "default"))
	for _, a := range []api.Availability{api.Availability_AVAILABILITY_DRAIN, api.Availability_AVAILABILITY_ACTIVE} {
		wantOutcome(t, a.String(), alice.commit(w.managerBecomes(a)), "", "")
	}
}

func TestOlderRulesKeepDeployersFromManagers(t *testing.T) {
	w := newWorldOf(t, warden.DeployOnManagersVersion-1)
	wantOutcome(t, "the setting", w.apply(w.deployOnManagers("default", true)), warden.CodeInvalid, "")
}

// In any order of changes, the store refuses exactly those that would leave a deployer beside an
// active manager in a zone without the setting.
func TestDeployersMeetManagersOnlyWhereAllowed(t *testing.T) {
	base := newEstate(t)
	rapid.Check(t, func(t *rapid.T) {
		e := base.fork(t)
		now := struct{ allowed, active, deploys bool }{deploys: true}
		for range 12 {
			next, on := now, rapid.Bool().Draw(t, "on")
			role, availability := "viewer", api.Availability_AVAILABILITY_DRAIN
			if on {
				role, availability = drawn(t, []string{"deployer", "maintainer"}), api.Availability_AVAILABILITY_ACTIVE
			}
			var op *api.Operation
			switch drawn(t, []string{"zone", "node", "operator"}) {
			case "zone":
				next.allowed, op = on, e.deployOnManagers("default", on)
			case "node":
				next.active, op = on, e.managerBecomes(availability)
			case "operator":
				next.deploys, op = on, e.alice.give(grantOf(role, "default"))
			}
			want := next.allowed || !next.active || !next.deploys
			if r := e.apply(op); (r.Code == "") != want {
				t.Fatalf("apply(from %+v to %+v) = %v, want success: %v", now, next, r, want)
			}
			if want {
				now = next
			}
		}
	})
}
