package control_test

import (
	"fmt"
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

// The tests in this file are about what one caller stores and another caller meets later.

// respec changes the service as root does.
func (w tenancy) respec(t *testing.T, name string, change func(*api.ServiceSpec)) *api.Service {
	t.Helper()
	s := api.Clone(w.store.View().ServiceByName(name))
	change(s.Spec)
	w.must(t, root, "UpdateService", &api.UpdateServiceRequest{Reference: s.Id, Version: s.Meta.Version, Spec: s.Spec})
	return w.store.View().Service(s.Id)
}

// settled creates a service whose first update has completed.
func (w tenancy) settled(t *testing.T, spec *api.ServiceSpec) {
	t.Helper()
	w.must(t, root, "CreateService", &api.CreateServiceRequest{Spec: spec})
	storetest.Propose(t, w.store, storetest.Advance(w.store.View().ServiceByName(spec.Name), api.UpdateState_UPDATE_COMPLETED))
}

func automaticRollBack(s *api.Service, message string) *api.Operation {
	return &api.Operation{Of: &api.Operation_RollBack{RollBack: &api.RollBack{ServiceId: s.Id, Expect: s.Meta.Version, Message: message}}}
}

// The previous spec shows that the message of an update may be about another zone. A rollback and a
// limited operator's change both drop that spec.
func TestUpdateMessageStaysInItsZone(t *testing.T) {
	t.Parallel()
	amongTenants(t, "deployer:a", func(t *testing.T, w tenancy) {
		shows := func(name string) bool {
			return strings.Contains(fmt.Sprint(w.listed(t, api.Kind_KIND_SERVICE, name)), "because")
		}
		for zone, want := range map[string]bool{"a": true, "x": false} {
			name := "back-from-" + zone
			w.settled(t, tenant{}.spec(name, "a"))
			s := w.respec(t, name, func(s *api.ServiceSpec) { s.Task.Zone, s.Task.Force = zone, 1 })
			storetest.Propose(t, w.store, automaticRollBack(s, "because"))
			if got := shows(name); got != want {
				t.Errorf("after a rollback from zone %s, the message is shown: %t, want %t", zone, got, want)
			}
		}
		w.settled(t, tenant{}.spec("moved", "x"))
		s := w.respec(t, "moved", func(s *api.ServiceSpec) { s.Task.Zone = "a" })
		storetest.Propose(t, w.store, storetest.Advance(s, api.UpdateState_UPDATE_PAUSED))
		w.must(t, w.alice, "ScaleService", &api.ScaleServiceRequest{Reference: "moved", Replicas: 7})
		if shows("moved") {
			t.Error("scaling a service that came from zone x shows the message of its paused update")
		}
	})
}

// The orchestrator copies the refusal of an automatic rollback into the message of the update.
func TestRefusedRollBackNamesOnlyItsZone(t *testing.T) {
	t.Parallel()
	for zone, want := range map[string]string{"a": "service taker", "x": "a service of another zone"} {
		amongTenants(t, "deployer:a", func(t *testing.T, w tenancy) {
			published := func(name, zone string) *api.ServiceSpec {
				spec := inNetwork(tenant{}.spec(name, zone), "shared")
				spec.Ports[0].Published, spec.Ports[0].Zones = 8080, []string{"a"}
				return spec
			}
			w.settled(t, published("shop", "a"))
			s := w.respec(t, "shop", func(s *api.ServiceSpec) { s.Ports[0].Published, s.Task.Force = 8081, 1 })
			w.settled(t, published("taker", zone))
			if _, err := w.store.Propose(t.Context(), storetest.Command(automaticRollBack(s, "because"))); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("the rollback is refused with %v, want %q in it", err, want)
			}
		})
	}
}

// A client may have read the service as a viewer, or before its operator became a deployer.
func TestHiddenValuesAreNotStoredBack(t *testing.T) {
	t.Parallel()
	amongTenants(t, "deployer:a", func(t *testing.T, w tenancy) {
		v := w.store.View()
		s := v.ServiceByName("a-web")
		shown := v.Narrow(&api.Operator{Grants: typedGrants("viewer:a")}).Shown(store.Wrap(s)).GetService().Spec.Task
		for part, change := range map[string]func(*api.TaskSpec){
			"variables":    func(t *api.TaskSpec) { t.Env = shown.Env },
			"command":      func(t *api.TaskSpec) { t.Command = shown.Command },
			"entrypoint":   func(t *api.TaskSpec) { t.Container = shown.Container },
			"health check": func(t *api.TaskSpec) { t.Health = shown.Health },
		} {
			spec := api.Clone(s.Spec)
			change(spec.Task)
			_, err := w.ask(t.Context(), w.alice, "UpdateService", &api.UpdateServiceRequest{Reference: s.Id, Version: s.Meta.Version, Spec: spec})
			wantError(t, "an update with the hidden "+part, err, warden.CodeInvalid, "(hidden)")
		}
	})
}

// A volume belongs to a service by name, and a deployer of any zone can take a free name.
func TestNamesakeIsNoUserOfAVolume(t *testing.T) {
	t.Parallel()
	n := worker("w1")
	volume := &api.Volume{Id: store.VolumeID(n.Id, "data"), Meta: firstVersion(), Name: "data", NodeId: n.Id, Zone: n.Zone, ServiceName: "db", Slot: 1}
	w := newWorld(t, n, volume)
	w.cluster.liveness[n.Id] = api.Liveness_LIVENESS_READY
	s := storetest.Mount(storetest.Service("db", "pci"), "data")
	storetest.Propose(t, w.store, store.Put(s, 0))
	storetest.Propose(t, w.store, store.Put(storetest.Task(w.store.View().Service(s.Id), 1), 0))
	if _, err := w.As(root).RemoveVolume(t.Context(), &api.RemoveVolumeRequest{Reference: "data"}); err != nil {
		t.Errorf("RemoveVolume = %v, want nil", err)
	}
}
