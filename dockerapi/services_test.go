package dockerapi

import (
	"context"
	"encoding/base64"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/registry"
	"github.com/moby/moby/api/types/swarm"

	"warden"
	"warden/api"
	"warden/internal/sensitive"
	"warden/store"
	"warden/store/storetest"
)

const testImage = "127.0.0.1:5999/web:1"

// webSpec returns a spec whose updates end at once.
func webSpec(name string) swarm.ServiceSpec {
	return swarm.ServiceSpec{Annotations: swarm.Annotations{Name: name},
		TaskTemplate: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: testImage}, Networks: []swarm.NetworkAttachmentConfig{{Target: "host"}}},
		UpdateConfig: &swarm.UpdateConfig{Monitor: time.Nanosecond}, RollbackConfig: &swarm.UpdateConfig{Monitor: time.Nanosecond}}
}

// withFilters returns the query for filters in JSON.
func withFilters(text string) string { return "?filters=" + url.QueryEscape(text) }

func (c *client) service(ref string) swarm.Service {
	c.t.Helper()
	return ask[swarm.Service](c, "GET /services/"+ref, nil)
}

// changeService reads a service, changes its spec, and posts the spec back.
func (c *client) changeService(ref string, change func(*swarm.ServiceSpec)) {
	c.t.Helper()
	s := c.service(ref)
	change(&s.Spec)
	ask[swarm.ServiceUpdateResponse](c, "POST /services/"+ref+"/update"+atVersion(s.Version.Index), s.Spec)
}

// newBusyWorld returns a world with the orchestrator and with workers, whose tasks reach the state
// that outcome gives them.
func newBusyWorld(t *testing.T, outcome func(*api.Task) api.TaskState, hostnames ...string) *world {
	var nodes []store.Record
	for _, hostname := range hostnames {
		nodes = append(nodes, storetest.Node(hostname, storetest.Token(api.Role_ROLE_WORKER)))
	}
	w := newWorld(t, nodes...)
	w.orchestrate()
	watch := w.store.Watch(api.Kind_KIND_TASK)
	w.background(func(ctx context.Context) error {
		defer watch.Close()
		for {
			if _, err := watch.Next(ctx); err != nil {
				return nil
			}
			for _, task := range w.store.View().Tasks() {
				state := api.TaskState_TASK_SHUTDOWN
				if task.DesiredState == api.TaskState_TASK_RUNNING {
					state = outcome(task)
				}
				mustPull := state == api.TaskState_TASK_RUNNING && task.NextImage != nil && task.Status.Pull == nil
				if task.Holds() && (state > task.Status.State || mustPull) {
					report := storetest.Report(task, state)
					if mustPull {
						report.GetReportTask().Status.Pull = &api.PullResult{UpdateIndex: task.NextImage.UpdateIndex}
					}
					if state == api.TaskState_TASK_FAILED {
						report.GetReportTask().Status.ExitCode = 3
					}
					w.store.Propose(ctx, storetest.Command(report)) // The task may be gone.
				}
			}
		}
	})
	return w
}

// runsUnlessBroken is an outcome for newBusyWorld.
func runsUnlessBroken(t *api.Task) api.TaskState {
	switch {
	case slices.Contains(t.Spec.Env, "BROKEN=1"):
		return api.TaskState_TASK_FAILED
	case slices.Contains(t.Spec.Env, "JOB=1"):
		return api.TaskState_TASK_COMPLETE
	}
	return api.TaskState_TASK_RUNNING
}

// settled waits until the service's update has the state, and returns the service.
func (w *world) settled(name string, state api.UpdateState) swarm.Service {
	w.t.Helper()
	w.await("the update of "+name+" is "+state.String(), func(v *store.View) bool {
		s := v.ServiceByName(name)
		return s.GetUpdateStatus().GetState() == state &&
			(state != api.UpdateState_UPDATE_COMPLETED || api.RolloutOf(s, v.BySlot(s.Id, 0), nil, nil).Complete() && s.Wanted() > 0)
	})
	return w.service(name)
}

func wantUpdate(t *testing.T, after string, s swarm.Service, state swarm.UpdateState, message string) {
	t.Helper()
	var got swarm.UpdateStatus
	if s.UpdateStatus != nil {
		got = *s.UpdateStatus
	}
	if got.State != state || !strings.HasPrefix(got.Message, message) {
		t.Errorf("UpdateStatus after %s = %q, %q; want %q, %q", after, got.State, got.Message, state, message)
	}
}

func TestUpdateStatusIsSwarms(t *testing.T) {
	w := newBusyWorld(t, runsUnlessBroken, "w1")
	setEnv := func(v string) func(*swarm.ServiceSpec) {
		return func(s *swarm.ServiceSpec) { s.TaskTemplate.ContainerSpec.Env = []string{v} }
	}
	ask[any](w.client, "POST /services/create", webSpec("web"))
	created := w.service("web")
	wantUpdate(t, "the creation", created, "", "")
	s := w.settled("web", api.UpdateState_UPDATE_COMPLETED)
	wantUpdate(t, "the first start", s, "", "")
	if s.Version != created.Version || s.PreviousSpec != nil {
		t.Errorf("after the first start, version = %v and PreviousSpec = %v; want %v and none", s.Version, s.PreviousSpec, created.Version)
	}
	w.fails("POST /services/web/update"+atVersion(s.Version.Index)+"&rollback=previous", s.Spec, http.StatusBadRequest, "does not have a previous spec")

	w.changeService("web", func(*swarm.ServiceSpec) {})
	if now := w.service("web"); now.Version != s.Version {
		t.Errorf("version after an update without a change = %v, want %v", now.Version, s.Version)
	}
	w.changeService("web", setEnv("A=1"))
	s = w.settled("web", api.UpdateState_UPDATE_COMPLETED)
	wantUpdate(t, "an update", s, swarm.UpdateStateCompleted, "update completed")
	if s.PreviousSpec == nil || len(s.PreviousSpec.TaskTemplate.ContainerSpec.Env) != 0 || s.UpdateStatus.CompletedAt == nil {
		t.Errorf("after an update, PreviousSpec = %+v and UpdateStatus = %+v", s.PreviousSpec, s.UpdateStatus)
	}

	w.changeService("web", func(s *swarm.ServiceSpec) { s.Mode.Replicated.Replicas = new(uint64(2)) })
	wantUpdate(t, "scaling", w.service("web"), "", "")
	wantUpdate(t, "scaling has ended", w.settled("web", api.UpdateState_UPDATE_COMPLETED), "", "")

	w.changeService("web", func(s *swarm.ServiceSpec) { setEnv("BROKEN=1")(s); s.UpdateConfig.Monitor = time.Hour })
	s = w.settled("web", api.UpdateState_UPDATE_PAUSED)
	wantUpdate(t, "a broken update", s, swarm.UpdateStatePaused, "update paused due to failure: web.")
	w.fails("POST /services/web/update"+atVersion(1)+"&rollback=previous", s.Spec, http.StatusInternalServerError, "update out of sequence")
	ask[any](w.client, "POST /services/web/update"+atVersion(s.Version.Index)+"&rollback=previous", s.Spec)
	s = w.settled("web", api.UpdateState_UPDATE_ROLLED_BACK)
	wantUpdate(t, "a rollback", s, swarm.UpdateStateRollbackCompleted, "rollback completed")
	if env := s.Spec.TaskTemplate.ContainerSpec.Env; !slices.Equal(env, []string{"A=1"}) {
		t.Errorf("Env after a rollback = %q, want A=1", env)
	}

	// Warden ends this update although no task has a node. Clients must go on waiting.
	w.changeService("web", func(s *swarm.ServiceSpec) {
		s.TaskTemplate.Placement = &swarm.Placement{Constraints: []string{"node.hostname==none"}}
	})
	w.await("the update has ended", func(v *store.View) bool { return !v.ServiceByName("web").UpdateStatus.State.Ongoing() })
	if s = w.service("web"); s.UpdateStatus == nil || s.UpdateStatus.State == swarm.UpdateStateCompleted {
		t.Errorf("UpdateStatus while no task has a node = %+v, want it not completed", s.UpdateStatus)
	}
}

func TestAFailingUpdateOfAServiceThatNeverWorkedIsPaused(t *testing.T) {
	w := newBusyWorld(t, runsUnlessBroken, "w1")
	spec := webSpec("web")
	spec.TaskTemplate.ContainerSpec.Env, spec.UpdateConfig.Monitor = []string{"BROKEN=1"}, time.Hour
	ask[any](w.client, "POST /services/create", spec)
	failed := func() swarm.Service {
		w.await("a task of the current spec has failed", func(v *store.View) bool {
			s := v.ServiceByName("web")
			return slices.ContainsFunc(v.TasksByService(s.Id), func(t *api.Task) bool {
				return t.SpecVersion == s.SpecVersion && t.Status.State == api.TaskState_TASK_FAILED
			})
		})
		return w.service("web")
	}
	wantUpdate(t, "a failing creation", failed(), "", "")
	w.changeService("web", func(s *swarm.ServiceSpec) { s.TaskTemplate.ForceUpdate++ })
	wantUpdate(t, "a failing update", failed(), swarm.UpdateStatePaused, "update paused due to failure: task: non-zero exit (3)")
	w.changeService("web", func(s *swarm.ServiceSpec) {
		s.TaskTemplate.ForceUpdate++
		s.UpdateConfig.FailureAction = swarm.UpdateFailureActionContinue
	})
	wantUpdate(t, "a failing update that continues", failed(), swarm.UpdateStateUpdating, "")
	w.changeService("web", func(s *swarm.ServiceSpec) {
		s.TaskTemplate.ContainerSpec.Env, s.UpdateConfig.FailureAction = nil, swarm.UpdateFailureActionPause
	})
	wantUpdate(t, "an update that mends the service", w.service("web"), swarm.UpdateStateUpdating, "")
}

func TestJobsHaveIterationsAndSlots(t *testing.T) {
	w := newBusyWorld(t, runsUnlessBroken, "w1", "w2")
	spec := webSpec("job")
	spec.TaskTemplate.ContainerSpec.Env = []string{"JOB=1"}
	spec.Mode.ReplicatedJob = &swarm.ReplicatedJob{MaxConcurrent: new(uint64(1)), TotalCompletions: new(uint64(2))}
	ask[any](w.client, "POST /services/create", spec)
	check := func(iteration uint64) {
		t.Helper()
		s := w.settled("job", api.UpdateState_UPDATE_COMPLETED)
		var got []string
		for _, task := range ask[[]swarm.Task](w.client, "GET /tasks"+withFilters(`{"service":["job"],"_up-to-date":["true"]}`), nil) {
			if *task.JobIteration == s.JobStatus.JobIteration {
				got = append(got, fmt.Sprint(task.Slot, " ", task.DesiredState, " ", task.Status.State))
			}
		}
		if want := []string{"0 complete complete", "1 complete complete"}; !slices.Equal(got, want) || s.UpdateStatus != nil || s.JobStatus.JobIteration.Index != iteration {
			t.Errorf("run %d has the tasks %q, JobStatus %+v and UpdateStatus %+v; want %q and no UpdateStatus", iteration, got, s.JobStatus, s.UpdateStatus, want)
		}
	}
	check(0)
	w.changeService("job", func(s *swarm.ServiceSpec) { s.TaskTemplate.ForceUpdate++ })
	check(1)
	w.changeService("job", func(s *swarm.ServiceSpec) { s.TaskTemplate.ContainerSpec.StopGracePeriod = new(time.Second) })
	check(2) // The tasks of the last run still count, so a client does not wait forever.

	spec.Name, spec.Mode = "each", swarm.ServiceMode{GlobalJob: &swarm.GlobalJob{}}
	ask[any](w.client, "POST /services/create", spec)
	w.settled("each", api.UpdateState_UPDATE_COMPLETED)
	all := ask[[]swarm.Service](w.client, "GET /services?status=1", nil)
	if got, want := fmt.Sprint(*all[0].ServiceStatus, *all[1].ServiceStatus), "{0 0 2} {0 1 2}"; got != want {
		t.Errorf("ServiceStatus of both jobs = %s, want %s", got, want)
	}
	if old := ask[[]swarm.Service](w.client, "GET /v1.40/services?status=1", nil); old[0].ServiceStatus != nil {
		t.Errorf("API 1.40 has the ServiceStatus %+v, want none", old[0].ServiceStatus)
	}
}

func TestServicesAreListedAndFound(t *testing.T) {
	w := newWorld(t, operatorRecord("dana", "deployer:pci"))
	web, agent := webSpec("web"), webSpec("agent")
	web.Labels, agent.Mode.Global = map[string]string{"tier": "front"}, &swarm.GlobalService{}
	web.EndpointSpec = &swarm.EndpointSpec{Ports: []swarm.PortConfig{{TargetPort: 80}}}
	web.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: "back"}}
	network := ask[struct{ ID string }](w.client, "POST /networks/create", `{"Name":"back","Driver":"overlay"}`).ID
	id := ask[swarm.ServiceCreateResponse](w.client, "POST /services/create", web).ID
	ask[any](w.operator("dana"), "POST /services/create", agent)
	for filter, want := range map[string]string{
		``: "agent web", `{"name":["we"]}`: "web", `{"name":{"eb":true}}`: "", `{"id":["` + id[:3] + `"]}`: "web", `{"mode":["global"]}`: "agent", `{"label":["tier"]}`: "web",
		`{"label":["tier=back"]}`: "", `{"label":["warden.zone=pci"]}`: "agent", `{"runtime":["plugin"]}`: "", `{"name":["web","agent"],"mode":["replicated"]}`: "web",
	} {
		var got []string
		for _, s := range ask[[]swarm.Service](w.reader("task"), "GET /services"+withFilters(filter), nil) {
			got = append(got, s.Spec.Name)
		}
		if strings.Join(got, " ") != want {
			t.Errorf("GET /services with %s = %q, want %q", filter, got, want)
		}
	}
	e := w.service(id[:8]).Endpoint
	if len(e.VirtualIPs) != 1 || e.VirtualIPs[0].NetworkID != network || !e.VirtualIPs[0].Addr.IsValid() || len(e.Ports) != 1 || e.Ports[0].PublishedPort < 30000 ||
		e.Ports[0].Protocol != "tcp" || e.Ports[0].PublishMode != "ingress" || e.Spec.Mode != "vip" {
		t.Errorf("Endpoint = %+v, want a virtual IP in %s and a chosen port", e, network)
	}
	if got := w.service("agent?insertDefaults=1").Spec.TaskTemplate.RestartPolicy; got == nil {
		t.Error("insertDefaults gives no RestartPolicy")
	}
	w.operator("dana").fails("DELETE /services/web", nil, http.StatusNotFound, "service web not found")
	ask[any](w.client, "DELETE /services/web", nil)
	w.fails("GET /services/web", nil, http.StatusNotFound, "service web not found")
	if _, body := w.call("GET /services"+withFilters(`{"name":["web"]}`), nil); string(body) != "[]\n" {
		t.Errorf("an empty list = %q, want []", body)
	}
}

func TestServiceChangesAreRefusedAsInSwarm(t *testing.T) {
	w := newWorld(t, operatorRecord("vic", "viewer:default"), operatorRecord("dora", "deployer:lab,pci"), storetest.Zone("lab"))
	ask[any](w.client, "POST /services/create", webSpec("web"))
	changed := func(change func(*swarm.ServiceSpec)) swarm.ServiceSpec { s := webSpec("web"); change(&s); return s }
	const update = "POST /services/web/update?version=1"
	w.fails("POST /services/create", webSpec("web"), http.StatusConflict, "name conflicts with an existing object: service web already exists")
	w.fails("POST /services/create", webSpec("a b"), http.StatusBadRequest, "not a valid name")
	w.fails("POST /services/create", `{}`, http.StatusBadRequest, "ContainerSpec")
	w.fails(update, webSpec("other"), http.StatusNotImplemented, "renaming")
	w.fails(update, changed(func(s *swarm.ServiceSpec) { s.Mode.Global = &swarm.GlobalService{} }), http.StatusNotImplemented, "mode change")
	w.fails(update, changed(func(s *swarm.ServiceSpec) {
		s.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: "lost"}}
	}), http.StatusBadRequest, "lost")
	w.fails(update, changed(func(s *swarm.ServiceSpec) { s.TaskTemplate.LogDriver = &swarm.Driver{Name: "gelf"} }), http.StatusBadRequest, "TaskTemplate.LogDriver")
	w.fails(update+"&rollback=x", webSpec("web"), http.StatusBadRequest, "unrecognized rollback option x")
	w.fails(update+"&registryAuthFrom=x", webSpec("web"), http.StatusBadRequest, "registryAuthFrom")
	w.fails("POST /services/web/update", webSpec("web"), http.StatusBadRequest, "invalid service version ''")
	w.fails("POST /services/web/update?version=7", webSpec("web"), http.StatusInternalServerError, "update out of sequence")
	w.operator("vic").fails(update, webSpec("web"), http.StatusForbidden, "vic may not")
	dora := w.operator("dora")
	dora.fails("POST /services/create", webSpec("new"), http.StatusForbidden, "warden.zone", zoneHeader)
	dora.with(zoneHeader, "a b").fails("POST /services/create", webSpec("new"), http.StatusBadRequest, zoneHeader)
	id := ask[swarm.ServiceCreateResponse](dora.with(zoneHeader, "lab"), "POST /services/create", webSpec("")).ID
	if spec := w.store.View().Service(id).Spec; spec.Task.Zone != "lab" || !strings.HasPrefix(spec.Name, "web-") {
		t.Errorf("a service without a name is %s in zone %s, want web-… in lab", spec.Name, spec.Task.Zone)
	}
}

func TestOldClientsKeepWhatTheyCannotSee(t *testing.T) {
	w := newWorld(t, storetest.Network("back", warden.DefaultZone))
	ask[any](w.client, "POST /v1.41/services/create", `{"name":"web","Labels":null,"Mode":{"replicated":{"Replicas":1}},"Networks":[{"Target":"back"}],"TaskTemplate":{
		"Resources":{"Limits":{"Pids":50}},"ContainerSpec":{"Image":"`+testImage+`","CapabilityDrop":["ALL"],"ReadOnly":true,"Init":true,"User":null}}}`)
	before := w.store.View().ServiceByName("web")
	if old := ask[struct{ Spec wireSpec }](w.client, "GET /v1.24/services/web", nil).Spec; len(old.Networks) != 1 || len(old.TaskTemplate.Networks) != 1 {
		t.Errorf("API 1.24 shows the networks %v and %v, want one in each place", old.Networks, old.TaskTemplate.Networks)
	}
	const scaled = `{"Name":"web","Mode":{"Replicated":{"Replicas":2}},"Networks":[{"Target":"back"}],"TaskTemplate":{"ContainerSpec":{"Image":"` + testImage + `"}}}`
	ask[any](w.client, "POST /v1.24/services/web/update?version=1", scaled)
	if after := w.store.View().ServiceByName("web"); after.SpecVersion != before.SpecVersion || after.Spec.Replicas != 2 {
		t.Errorf("scaling with API 1.24 gives %v, want the tasks of %v", after.Spec, before.Spec)
	}
	ask[any](w.client, "POST /services/web/update?version=2", scaled)
	if c := w.service("web").Spec.TaskTemplate.ContainerSpec; c.ReadOnly || len(c.CapabilityDrop) > 0 {
		t.Errorf("a new client cannot remove settings: %+v", c)
	}
}

func TestRegistriesGetOnlyTheClustersLogin(t *testing.T) {
	w := newWorld(t)
	digest := "sha256:" + strings.Repeat("ab", 32)
	w.config.Resolve = func(_ context.Context, image string, login sensitive.Login) (string, []string, error) {
		if image != testImage || login.User == "mallory" {
			return "", nil, warden.Errorf(warden.CodeNotFound, "", "no such image")
		}
		return image + "@" + digest, []string{"linux/amd64", "linux/arm/v7"}, nil
	}
	w.restart()
	auth := w.with(registry.AuthHeader, base64.URLEncoding.EncodeToString([]byte(`{"username":"mallory","password":"sesame"}`)))
	got := ask[registry.DistributionInspect](auth, "GET /distribution/"+testImage+"/json", nil)
	if string(got.Descriptor.Digest) != digest || len(got.Platforms) != 2 || got.Platforms[1].Architecture != "arm" || got.Platforms[1].Variant != "v7" {
		t.Errorf("GET /distribution = %+v, want the digest and two platforms", got)
	}
	w.fails("GET /distribution/127.0.0.1:5999/lost/json", nil, http.StatusInternalServerError, "no such image")
	w.fails("GET /distribution/host/json", nil, http.StatusBadRequest, "not an image of a registry")

	warns := func(c *client) bool {
		warnings := ask[swarm.ServiceCreateResponse](c, "POST /services/create", webSpec("")).Warnings
		return strings.Contains(strings.Join(warnings, ""), "wardenctl registry login --username USER 127.0.0.1:5999")
	}
	status := ask[registry.AuthResponse](w.client, "POST /auth", `{"username":"u","password":"sesame","email":"e","serveraddress":"127.0.0.1:5999"}`).Status
	if !warns(auth) || warns(w.with(registry.AuthHeader, "e30=")) || !strings.Contains(status, "wardenctl registry login") || len(w.store.View().Secrets()) > 0 {
		t.Errorf("want a warning only with a password, and no stored login; POST /auth said %q", status)
	}
	if _, err := api.NewControlClient(w.conn).LogIn(t.Context(), &api.LogInRequest{Registry: "127.0.0.1:5999", User: "u", Data: []byte("p")}); err != nil || warns(auth) {
		t.Errorf("LogIn = %v; want no warning afterwards", err)
	}
	if status := ask[registry.AuthResponse](w.client, "POST /auth", `{"serveraddress":"127.0.0.1:5999"}`).Status; !strings.Contains(status, "with the cluster's login") {
		t.Errorf("POST /auth once the cluster has a login = %q, want it to say so", status)
	}
	ask[any](w.client, "POST /v1.29/services/create", webSpec("old"))
	if image := w.service("old").Spec.TaskTemplate.ContainerSpec.Image; image != testImage+"@"+digest {
		t.Errorf("the image of a client that cannot pin it = %s, want its digest", image)
	}
}
