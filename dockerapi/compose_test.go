package dockerapi

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	dockercontainer "github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/image"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/api/types/volume"

	"warden"
	"warden/api"
	"warden/internal/imageref"
	"warden/internal/sensitive"
	"warden/store"
	"warden/store/storetest"
)

// These tests cover the calls that Compose makes beside those of `docker run`.

func TestAPullPinsTheTagForItsCaller(t *testing.T) {
	const app = "127.0.0.1:5999/app"
	w := newWorld(t, operatorRecord("vera", "viewer:default"), operatorRecord("dora", "deployer:default"))
	first, second := "sha256:"+strings.Repeat("a", 64), "sha256:"+strings.Repeat("b", 64)
	tags := map[string]string{app + ":1": first}
	w.config.Resolve = func(_ context.Context, image string, _ sensitive.Login) (string, []string, error) {
		if tags[image] == "" {
			return "", nil, warden.Errorf(warden.CodeNotFound, "", "no such image")
		}
		return image + "@" + tags[image], []string{"linux/amd64"}, nil
	}
	w.config.Cluster = imageHolders{cluster: w.cluster, images: map[string][]*api.NodeImage{w.self: {}}}
	w.restart()
	dora := runClient{w.operator("dora")}
	const pull, inspect = "POST /images/create?tag=1&fromImage=" + app, "GET /images/" + app + ":1/json"
	runs := func(c runClient) string {
		id := c.create("", `{"Image":"`+app+`:1"}`)
		return imageref.Digest(w.store.View().Service(id).Spec.Task.Image)
	}

	dora.fails(inspect, nil, http.StatusNotFound, "No such image")
	dora.fails("POST /images/create?tag=2&fromImage="+app, nil, http.StatusInternalServerError, "no such image")
	dora.with(zoneHeader, "pci").fails(pull, nil, http.StatusForbidden)
	w.operator("vera").fails(pull, nil, http.StatusForbidden)
	dora.gets(pull, http.StatusOK)
	dora.gets("DELETE /images/"+first, http.StatusOK)
	dora.fails("DELETE /images/"+app+":1", nil, http.StatusNotFound, "No such image")
	dora.gets(pull, http.StatusOK)
	w.operator("vera").fails(inspect, nil, http.StatusNotFound, "No such image")

	tags[app+":1"] = second
	if own, other := runs(dora), runs(runClient{w.as(LocalCaller("uid:1", w.conn))}); own != first || other != second {
		t.Errorf("after the tag has moved, the caller who pulled runs %s and another runs %s, want %s and %s", own, other, first, second)
	}
	if id := ask[image.InspectResponse](dora.client, inspect, nil).ID; id != first {
		t.Errorf("the ID of the pulled image = %s, want %s", id, first)
	}
	dora.gets("DELETE /images/"+app+":1", http.StatusOK)
	if got, id := runs(dora), ask[image.InspectResponse](dora.client, inspect, nil).ID; got != second || id != second {
		t.Errorf("after the pull is forgotten, the caller runs %s and inspects %s, want %s", got, id, second)
	}
	tags[app+":2"] = second
	dora.gets("POST /images/create?tag=2&fromImage="+app, http.StatusOK)
	dora.fails("DELETE /images/"+app+":1", nil, http.StatusConflict, "container uses it", "wardenctl image prune")
}

func TestPullsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p pulls
		p.set("other", "kept", &api.ResolveImageReply{})
		for i := range pulledMax + 1 {
			p.set("busy", strconv.Itoa(i), &api.ResolveImageReply{})
		}
		if all := p.list("busy"); len(all) != pulledMax || all[pulledMax-1].name != "1" || len(p.list("other")) != 1 {
			t.Errorf("a caller with too many pulls keeps %d, and another keeps %d", len(all), len(p.list("other")))
		}
		time.Sleep(pulledFor + time.Second)
		if p.set("late", "new", &api.ResolveImageReply{}); len(p.list("busy")) > 0 || len(p.byCaller) != 1 {
			t.Errorf("after the pulls have expired, the server holds those of %d callers, want 1", len(p.byCaller))
		}
	})
}

func TestVolumesOfDockersClients(t *testing.T) {
	n1, n2, safe := workerIn("default", "n1"), workerIn("default", "n2"), workerIn("pci", "safe")
	w := newWorld(t, n1, n2, safe, operatorRecord("vera", "viewer:default"), operatorRecord("dora", "deployer:default"))
	dora := runClient{w.operator("dora")}
	create := func(c *client, name, project string) (node string) {
		t.Helper()
		labels := map[string]string{projectLabel: project}
		v := ask[volume.Volume](c, "POST /volumes/create", volume.CreateRequest{Name: name, Labels: labels})
		if v.Name != name || !maps.Equal(v.Labels, labels) {
			t.Errorf("the new volume %s = %+v, want it as it was posted", name, v)
		}
		return fmt.Sprint(v.Status["Node"])
	}
	home, other := create(dora.client, "data", "shop"), create(dora.client, "posts", "blog")
	if again, sibling := create(dora.client, "data", "shop"), create(dora.client, "journal", "shop"); home == other || again != home || sibling != home {
		t.Errorf("the volumes of one project are on %s, %s and %s, and that of another is on %s", home, again, sibling, other)
	}
	if node := create(w.with(zoneHeader, "pci"), "data", "shop"); node != "safe" {
		t.Errorf("the volume of zone pci is on %s", node)
	}
	if list := ask[volume.ListResponse](w.client, "GET /volumes"+withFilters(`{"label":["warden.zone=pci"]}`), nil).Volumes; len(list) != 1 {
		t.Errorf("the volumes with the label of zone pci = %v, want one", list)
	}
	if v := ask[volume.Volume](w.client, "GET /volumes/data", nil); v.Status["Zone"] != "default" {
		t.Errorf("the volume of a request without a zone = %+v, want that of the default zone", v)
	}
	dora.fails("POST /volumes/create", `{"Name":"x","Labels":{"warden.zone":"pci"}}`, http.StatusBadRequest, "zone pci has no ready")
	dora.fails("POST /volumes/create", `{"Name":"x","DriverOpts":{"type":"nfs"}}`, http.StatusBadRequest, "with a mount", "volume-opt")
	dora.fails("POST /volumes/create", `{"Name":"x","Driver":"rexray"}`, http.StatusBadRequest, `no volume driver "rexray"`)
	w.operator("vera").fails("POST /volumes/create", `{"Name":"x"}`, http.StatusForbidden)
	w.operator("vera").fails("DELETE /volumes/data", nil, http.StatusForbidden)

	for _, name := range []string{other + "/data", "n1/replica", "n2/replica"} {
		if v := ask[volume.Volume](dora.client, "POST /volumes/create", volume.CreateRequest{Name: name}); v.Name != name {
			t.Errorf("the new volume %s has the name %s", name, v.Name)
		}
	}
	dora.fails("DELETE /volumes/replica", nil, http.StatusConflict, "2 nodes have")
	dora.create("db", runBody("serve", `"Binds":["data:/data"]`))
	dora.fails("DELETE /volumes/data?force=1", nil, http.StatusConflict, "volume is in use - [db]")
	dora.gets("DELETE /containers/db", http.StatusNoContent)
	dora.gets("DELETE /volumes/data", http.StatusNoContent)
	dora.gets("DELETE /volumes/data", http.StatusNotFound)
	dora.gets("DELETE /volumes/data?force=1", http.StatusNoContent)
	w.fails("DELETE /volumes/data?force=1", nil, http.StatusConflict, "safe/data")
	if v := w.store.View(); v.Volume(n1.Id, "data") != nil || v.Volume(n2.Id, "data") != nil || v.Volume(safe.Id, "data") == nil {
		t.Error("the removal must delete the copies of the caller's zone, and no others")
	}
}

func TestContainersAreConnectedAndRenamed(t *testing.T) {
	w := newRunWorld(t)
	c := runClient{w.operator("dora")}
	for _, name := range []string{"front", "back"} {
		ask[any](c.client, "POST /networks/create", `{"Name":"`+name+`","Driver":"bridge"}`)
	}
	if n := ask[network.Inspect](c.client, "GET /networks/back", nil); n.Driver != "bridge" || n.Scope != "swarm" || len(n.Options) > 0 {
		t.Errorf("a network with the default driver = %+v", n)
	}
	id := c.create("web", runBody("serve", `"NetworkMode":"front"`))
	networks := func() string {
		all := ask[dockercontainer.InspectResponse](c.client, "GET /containers/"+id+"/json", nil).NetworkSettings.Networks
		return fmt.Sprint(slices.Sorted(maps.Keys(all)), all["back"].Aliases)
	}
	c.fails("PUT /containers/web/archive?path=/", nil, http.StatusConflict, "has files only while it runs", "wardenctl stack deploy")
	const web = `{"Container":"web"}`
	c.fails("POST /networks/back/connect", `{"Container":"web","EndpointConfig":{"IPAMConfig":{"IPv4Address":"10.0.0.9"}}}`, http.StatusBadRequest, "--ip")
	w.operator("vera").fails("POST /networks/back/connect", web, http.StatusForbidden)
	ask[any](c.client, "POST /networks/back/connect", `{"Container":"web","EndpointConfig":{"Aliases":["www"]}}`)
	c.fails("POST /networks/back/connect", web, http.StatusForbidden, "already exists in network back")
	c.fails("POST /networks/host/connect", web, http.StatusBadRequest, "cannot be combined")
	if got := networks(); got != "[back front] [www]" {
		t.Errorf("the networks and aliases = %s", got)
	}
	c.gets("POST /containers/web/start", http.StatusNoContent)
	c.fails("POST /networks/front/disconnect", web, http.StatusConflict, "docker stop web")

	c.create("taken", runBody("serve", ""))
	c.fails("POST /containers/web/rename?name=taken", nil, http.StatusConflict, "already in use")
	c.fails("POST /containers/web/rename?name=a%20b", nil, http.StatusBadRequest)
	w.operator("vera").fails("POST /containers/web/rename?name=www", nil, http.StatusForbidden)
	running := w.store.View().TasksByService(id)[0]
	c.gets("POST /containers/web/rename?name=/www", http.StatusNoContent)
	c.gets("GET /containers/web/json", http.StatusNotFound)
	if now := w.store.View().TasksByService(id); len(now) != 1 || now[0].Id != running.Id || now[0].ServiceName != "www" {
		t.Errorf("after the rename, the tasks = %v, want the same task with the new name", now)
	}

	c.gets("POST /containers/www/stop", http.StatusNoContent)
	ask[any](c.client, "POST /networks/front/disconnect", `{"Container":"www"}`)
	if got := networks(); got != "[back] [www]" {
		t.Errorf("the networks and aliases of the stopped container = %s", got)
	}
}

// These are the steps by which the current Compose replaces a container.
func TestASuccessorTakesTheNameOfAContainer(t *testing.T) {
	c := runClient{newRunWorld(t).client}
	ask[any](c.client, "POST /networks/create", `{"Name":"back"}`)
	body := strings.TrimSuffix(runBody("serve", `"NetworkMode":"back"`), "}") +
		`,"NetworkingConfig":{"EndpointsConfig":{"back":{"Aliases":["db-1"]}}}}`
	c.create("db-1", body)
	c.gets("POST /containers/db-1/start", http.StatusNoContent)
	c.create("next", body)
	c.fails("POST /containers/next/start", nil, http.StatusConflict, "the alias db-1 is the name of another service")
	for _, step := range []string{"POST /containers/db-1/stop", "DELETE /containers/db-1",
		"POST /containers/next/rename?name=db-1", "POST /containers/db-1/start"} {
		c.gets(step, http.StatusNoContent)
	}
}

// The store decides, because a client can also rename with UpdateService.
func TestRenamesThatAreRefused(t *testing.T) {
	container := func(name string, edit func(*api.ServiceSpec)) *api.Service {
		s := storetest.Service(name, "default")
		s.Spec.Replicas, s.Spec.Run = 1, &api.Run{Stopped: true}
		edit(s.Spec)
		return s
	}
	for want, edit := range map[string]func(*api.ServiceSpec){
		"never changes":   func(s *api.ServiceSpec) { s.Run = nil },
		"has an identity": func(s *api.ServiceSpec) { s.Task.Identity = &api.TaskIdentity{} },
	} {
		s := container("old", edit)
		w := newWorld(t, s)
		next := api.Clone(w.store.View().Service(s.Id))
		next.Spec.Name = "new"
		_, err := w.store.Propose(t.Context(), storetest.Command(store.Put(next, next.GetMeta().GetVersion())))
		if warden.CodeOf(err) != warden.CodeInvalid || !strings.Contains(err.Error(), want) {
			t.Errorf("the rename = %v, want a refusal with %q", err, want)
		}
	}

	agent := container("agent", func(*api.ServiceSpec) {})
	agent.Author = api.LocalAuthor
	w := newWorld(t, operatorRecord("dora", "deployer:default"), container("mine", func(*api.ServiceSpec) {}), agent)
	zone := api.Clone(w.store.View().Zone("default"))
	zone.TaskPolicy = &api.TaskPolicy{ProtectedServices: []*api.ProtectedService{{Name: "agent"}, {Name: "vault"}}}
	storetest.Propose(t, w.store, store.Put(zone, zone.GetMeta().GetVersion()))
	w.operator("dora").fails("POST /containers/mine/rename?name=vault", nil, http.StatusForbidden, "protect")
	w.fails("POST /containers/mine/rename?name=vault", nil, http.StatusBadRequest, "protected service")
	w.fails("POST /containers/agent/rename?name=open", nil, http.StatusBadRequest, "protected service")

}

func TestAServiceRunsAProgramOfTheHost(t *testing.T) {
	w := newWorld(t)
	// The docker command warns if this request fails.
	ask[any](w.client, "GET /distribution/host:latest/json", nil)
	ask[swarm.ServiceCreateResponse](w.client, "POST /services/create",
		`{"Name":"sleeper","TaskTemplate":{"ContainerSpec":{"Image":"host:latest","Args":["sleep","9"]}}}`)
	if got := w.store.View().ServiceByName("sleeper").Spec.Task.Image; got != warden.HostImage {
		t.Errorf("the image = %q, want %q", got, warden.HostImage)
	}
}
