package control_test

import (
	"fmt"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"warden"
	"warden/api"
	"warden/servicespec"
	"warden/test/specgen"
)

// A manager stores a completed spec unchanged, except for the IDs of the objects that the spec
// names. This holds for new services and for updates, in each apply version that accepts changes.
func TestCompletedSpecIsStoredUnchanged(t *testing.T) {
	worlds := map[uint32]*world{}
	for version := uint32(warden.OldestVersion); version <= warden.ApplyVersion; version++ {
		w := newWorldOf(t, version)
		do[*api.ChangeReply](t, w.Server, "CreateSecret", &api.CreateSecretRequest{Name: "db", Data: []byte("value")})
		do[*api.ChangeReply](t, w.Server, "CreateNetwork", &api.CreateNetworkRequest{Name: "back", Zones: []string{warden.DefaultZone, "pci"}})
		do[*api.ChangeReply](t, w.Server, "CreateConfig", &api.CreateSecretRequest{Name: "conf", Data: []byte("value")})
		worlds[version] = w
	}
	services := 0
	rapid.Check(t, func(t *rapid.T) {
		opt := servicespec.Options{ApplyVersion: rapid.Uint32Range(warden.OldestVersion, warden.ApplyVersion).Draw(t, "version")}
		services++
		w, name := worlds[opt.ApplyVersion], fmt.Sprint("s", services)
		for range 2 {
			asked := specgen.Spec(t, opt.ApplyVersion)
			if asked.Name = name; opt.Current != nil {
				asked.Mode = opt.Current.Mode
			}
			spec, _, err := servicespec.Complete(t.Context(), asked, opt)
			if err != nil {
				t.Fatalf("Complete(%v) = %v", asked, err)
			}
			if opt.Current == nil {
				_, err = call(t.Context(), w.Server, "CreateService", &api.CreateServiceRequest{Spec: spec})
			} else {
				_, err = call(t.Context(), w.Server, "UpdateService", &api.UpdateServiceRequest{Reference: name, Version: 1, Spec: spec})
			}
			if err != nil {
				t.Fatalf("storing %v = %v", spec, err)
			}
			opt.Current = w.store.View().ServiceByName(name).GetSpec()
			stored := api.Clone(opt.Current)
			for _, r := range stored.Task.Files() {
				r.SecretId = ""
			}
			for _, n := range stored.Task.Network.GetNetworks() {
				n.NetworkId = ""
			}
			if !proto.Equal(stored, spec) {
				t.Fatalf("the manager stored %v, want %v", stored, spec)
			}
		}
	})
}

// A spec that a client did not complete gets only the manager's defaults. Its image stays strict,
// has no digest and uses the Docker Engine's default bridge.
func TestRawSpecKeepsItsMeaning(t *testing.T) {
	w := newWorld(t)
	db := do[*api.ChangeReply](t, w.Server, "CreateSecret", &api.CreateSecretRequest{Name: "db", Data: []byte("value")})
	raw := &api.ServiceSpec{Name: "web", Mode: api.ServiceMode_SERVICE_MODE_REPLICATED, Update: &api.UpdatePolicy{Parallelism: 1},
		Task: &api.TaskSpec{Image: "nginx", Secrets: []*api.SecretReference{{SecretId: db.Id}}}}
	want := api.Clone(raw)
	want.Task = &api.TaskSpec{Image: "nginx", Zone: warden.DefaultZone, Restart: api.RestartCondition_RESTART_ANY, StopGraceNs: 10e9,
		Secrets: []*api.SecretReference{{SecretId: db.Id, SecretName: "db", Target: "db", Mode: 0o400}}}
	do[*api.ChangeReply](t, w.Server, "CreateService", &api.CreateServiceRequest{Spec: raw})
	stored := w.store.View().ServiceByName("web")
	if !proto.Equal(stored.Spec, want) {
		t.Errorf("CreateService(%v) stored %v, want %v", raw, stored.Spec, want)
	}
	if reply := do[*api.ChangeReply](t, w.Server, "UpdateService", &api.UpdateServiceRequest{Reference: "web", Version: 1, Spec: raw}); reply.Version != 1 {
		t.Errorf("UpdateService() with the same raw spec made version %d, want no new version", reply.Version)
	}
	// A client that completes the stored spec must not change the service either.
	if got, _, err := servicespec.Complete(t.Context(), stored.Spec, servicespec.Options{ApplyVersion: warden.ApplyVersion, Current: stored.Spec}); err != nil || !proto.Equal(got, want) {
		t.Errorf("Complete(%v) as an update = %v, %v, want no change", want, got, err)
	}
}
