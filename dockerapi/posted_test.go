package dockerapi

import (
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"testing"
	"time"

	engine "github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/swarm"

	"warden/api"
	"warden/dockerspec"
	"warden/store"
	"warden/store/storetest"
)

// zonesOf returns the label for zones of a network, secret or config, and its field WardenZones.
func zonesOf(c *client, path string) string {
	c.t.Helper()
	got := ask[struct {
		Labels      map[string]string
		Spec        swarm.Annotations
		WardenZones []string
	}](c, "GET "+path, nil)
	return fmt.Sprintf("%q %v", got.Labels[dockerspec.ZonesLabel]+got.Spec.Labels[dockerspec.ZonesLabel], got.WardenZones)
}

func TestNoLabelForZonesIsAdded(t *testing.T) {
	w := newWorld(t)
	for path, rest := range map[string]string{"/networks": `"Driver":"overlay"`, "/secrets": `"Data":"eA=="`, "/configs": `"Data":"eA=="`} {
		want := func(w *world, name, zones string) {
			t.Helper()
			if got := zonesOf(w.client, path+"/"+name); got != zones {
				t.Errorf("the zones of %s/%s = %s, want %s", path, name, got, zones)
			}
		}
		const label = `"Labels":{"warden.zones":"pci"}`
		ask[any](w.with(zoneHeader, "pci"), "POST "+path+"/create", `{"Name":"bare",`+rest+`}`)
		ask[any](w.client, "POST "+path+"/create", `{"Name":"named",`+label+`,`+rest+`}`)
		want(w, "bare", `"" [pci]`)
		want(w, "named", `"pci" [pci]`)
		if all := ask[[]any](w.client, "GET "+path+withFilters(`{"label":["warden.zones=pci"]}`), nil); len(all) != 2 {
			t.Errorf("GET %s with a filter for the zone = %v, want both objects", path, all)
		}
		if path != "/networks" {
			ask[any](w.client, "POST "+path+"/bare/update?version=1", `{"Labels":{"a":"b"}}`)
			want(w, "bare", `"" [pci]`)
			ask[any](w.client, "POST "+path+"/bare/update?version=2", `{"Labels":{"a":"b","warden.zones":"pci"}}`)
			want(w, "bare", `"pci" [pci]`)
			ask[any](w.client, "POST "+path+"/named/update?version=1", `{}`)
			want(w, "named", `"pci" [pci]`)
		}
	}
}

func TestAServiceLacksTheLabelOnlyForItsOwnZone(t *testing.T) {
	w := newWorld(t, operatorRecord("dora", "deployer:pci"))
	dora := w.operator("dora")
	want := func(after, ofDora string) {
		t.Helper()
		listed := ask[[]swarm.Service](dora, "GET /services"+withFilters(`{"label":["warden.zone=pci"]}`), nil)
		var got []string
		for _, s := range append(listed, dora.service("web"), w.service("web")) {
			got = append(got, s.Spec.Labels[dockerspec.ZoneLabel])
		}
		if want := []string{ofDora, ofDora, "pci"}; !slices.Equal(got, want) {
			t.Errorf("after %s, the label in dora's list, for dora and for an admin = %q, want %q", after, got, want)
		}
	}
	ask[any](dora, "POST /services/create", webSpec("web"))
	want("the creation", "")
	w.changeService("web", func(s *swarm.ServiceSpec) { s.Labels["by"] = "admin" })
	dora.changeService("web", func(s *swarm.ServiceSpec) { s.Labels["by"] = "dora" })
	want("two updates", "")
	dora.changeService("web", func(s *swarm.ServiceSpec) { s.Labels[dockerspec.ZoneLabel] = "pci" })
	want("posting the label", "pci")

	ask[any](dora, "POST /services/create", webSpec("moved"))
	w.changeService("moved", func(s *swarm.ServiceSpec) { s.Labels[dockerspec.ZoneLabel] = "default" })
	if got := w.service("moved").Spec.Labels[dockerspec.ZoneLabel]; got != "default" {
		t.Errorf("after a move, the label = %q, want it as it was posted", got)
	}
}

func TestAContainerLacksTheLabelOnlyForItsOwnZone(t *testing.T) {
	older := storetest.Service("older", "default")
	older.Spec.Replicas, older.Spec.Run = 1, &api.Run{Stopped: true}
	w := newWorld(t, older)
	const filter = `{"label":["warden.zone=default"]}`
	events := watchContainers(w.client, filter)
	runClient{w.client}.create("bare", runBody("serve", ""))
	if got := events("bare create").Actor.Attributes; got[dockerspec.ZoneLabel] != "" {
		t.Errorf("the attributes of the event = %v, want no zone", got)
	}
	want := func(c *client, name, zone string) {
		t.Helper()
		got := []string{ask[engine.InspectResponse](c, "GET /containers/"+name+"/json", nil).Config.Labels[dockerspec.ZoneLabel]}
		for _, listed := range ask[[]engine.Summary](c, "GET /containers/json"+withFilters(filter)+"&all=1", nil) {
			if listed.Names[0] == "/"+name {
				got = append(got, listed.Labels[dockerspec.ZoneLabel])
			}
		}
		if !slices.Equal(got, []string{zone, zone}) {
			t.Errorf("the label of %s in its inspection and in the list = %q, want %q", name, got, zone)
		}
	}
	want(w.client, "bare", "")
	want(w.with(zoneHeader, "pci"), "bare", "default")
	want(w.client, "older", "default")
}

// Shepherd updates each service, and then compares the images of Spec and PreviousSpec.
func TestAnUpdateWithoutAChangeBecomesThePreviousSpec(t *testing.T) {
	w := newBusyWorld(t, runsUnlessBroken, "w1")
	repost := func() {
		t.Helper()
		w.settled("web", api.UpdateState_UPDATE_COMPLETED)
		want := api.Clone(w.store.View().ServiceByName("web"))
		w.changeService("web", func(*swarm.ServiceSpec) {})
		if s := w.service("web"); !reflect.DeepEqual(s.PreviousSpec, &s.Spec) {
			t.Errorf("PreviousSpec = %+v, want %+v", s.PreviousSpec, s.Spec)
		}
		if got := w.reader("task").service("web").PreviousSpec; got != nil {
			t.Errorf("PreviousSpec in the read-only API = %+v, want none", got)
		}
		got := w.store.View().ServiceByName("web")
		if got.Meta.Version != want.Meta.Version || got.SpecVersion != want.SpecVersion || got.Previous.String() != want.Previous.String() {
			t.Errorf("the record = %v, want %v", got, want)
		}
	}
	ask[any](w.client, "POST /services/create", webSpec("web"))
	repost()
	w.changeService("web", func(s *swarm.ServiceSpec) { s.TaskTemplate.ContainerSpec.Image = "127.0.0.1:5999/web:2" })
	if got := w.service("web").PreviousSpec.TaskTemplate.ContainerSpec.Image; got != testImage {
		t.Errorf("after a change, the previous image = %s, want %s", got, testImage)
	}
	repost()
	s := w.service("web")
	ask[any](w.client, "POST /services/web/update"+atVersion(s.Version.Index)+"&rollback=previous", s.Spec)
	if got := w.service("web").Spec.TaskTemplate.ContainerSpec.Image; got != testImage {
		t.Errorf("after a rollback, the image = %s, want %s", got, testImage)
	}
}

// A deployer's real change drops a rollback target that lies in another zone. A repost keeps it.
func TestADeployersRepostKeepsTheRollback(t *testing.T) {
	w := newWorld(t, operatorRecord("dora", "deployer:default"), operatorRecord("vic", "viewer:default"))
	spec := webSpec("web")
	spec.Labels, spec.UpdateConfig.FailureAction = map[string]string{dockerspec.ZoneLabel: "pci"}, swarm.UpdateFailureActionRollback
	ask[any](w.client, "POST /services/create", spec)
	w.changeService("web", func(s *swarm.ServiceSpec) { s.Labels[dockerspec.ZoneLabel] = "default" })
	w.operator("vic").fails("POST /services/web/update?version=2", w.service("web").Spec, http.StatusForbidden)
	w.operator("dora").changeService("web", func(*swarm.ServiceSpec) {})
	if s := w.store.View().ServiceByName("web"); s.RepostedVersion != 2 || s.GetPrevious().GetSpec().GetTask().GetZone() != "pci" {
		t.Errorf("the record = %v, want a repost of version 2, and a previous spec in zone pci", s)
	}
}

func TestNewServicesFindTheirPeersAtOnce(t *testing.T) {
	w := newWorld(t)
	ask[any](w.client, "POST /services/create", webSpec("web"))
	if spec := w.store.View().ServiceByName("web").Spec; !spec.EarlyPeers {
		t.Errorf("the spec = %v, want early peers", spec)
	}
}

func TestStrayFieldsAreIgnored(t *testing.T) {
	w := newWorld(t, storetest.Node("w1", storetest.Token(api.Role_ROLE_WORKER)))
	n := ask[swarm.Node](w.client, "GET /nodes/w1", nil)
	const node, task = `"Role":"worker","Availability":"pause"`, `"TaskTemplate":{"ContainerSpec":{"Image":"` + testImage + `"}}`
	w.fails(updateOf(n), `{`+node+`,"registryId":1,"Lables":{"a":"b"}}`, http.StatusBadRequest, "Lables, registryId: ")
	ask[any](w.client, updateOf(n), `{`+node+`,"Id":"`+n.ID+`","Version":7}`)
	w.fails("POST /services/create", `{"TaskTemplate":{"registryId":1}}`, http.StatusBadRequest, "TaskTemplate.registryId: ")
	ask[any](w.client, "POST /services/create", `{"Name":"web","registryId":1,`+task+`,
		"EndpointSpec":{"Ports":[{"TargetPort":80,"$$hashKey":"object:1"}]}}`)
}

func TestForceRotateComesBackAsPosted(t *testing.T) {
	request, _ := dockerspec.ParseInit(&swarm.InitRequest{Spec: swarm.Spec{CAConfig: swarm.CAConfig{ForceRotate: 3}}})
	c := &api.Cluster{ForceRotateBase: request.ForceRotateBase}
	spec := &dockerspec.SwarmSpec{Spec: dockerspec.FormatSwarmSpec(c)}
	if got := spec.CAConfig.ForceRotate; got != 3 {
		t.Errorf("ForceRotate after init = %d, want 3", got)
	}
	spec.CAConfig.ForceRotate = 9
	update, rotate, _ := dockerspec.ParseSwarm(spec, c)
	c.ForceRotateBase, c.OldRootKeys = update.GetForceRotateBase(), make([]byte, 32)
	if got := dockerspec.FormatSwarmSpec(c).CAConfig.ForceRotate; rotate == nil || got != 9 {
		t.Errorf("ForceRotate after one rotation (%v) = %d, want 9", rotate, got)
	}
}

// `docker stack deploy` posts each service again, even one that it does not change.
func TestARepostRetriesFailingTasks(t *testing.T) {
	w := newWorld(t)
	ask[any](w.client, "POST /services/create", webSpec("web"))
	failing := storetest.Task(w.store.View().ServiceByName("web"), 1)
	failing.Restarts, failing.StartAfterNs = 5, time.Now().Add(time.Minute).UnixNano()
	storetest.Propose(t, w.store, store.Put(failing, 0))
	w.changeService("web", func(*swarm.ServiceSpec) {})
	if s := w.store.View().ServiceByName("web"); s.RetriedNs == 0 || s.RepostedVersion != s.Meta.Version {
		t.Errorf("the record = %v, want a retry and a repost", s)
	}
}
