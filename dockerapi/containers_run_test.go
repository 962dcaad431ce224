package dockerapi

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	dockercontainer "github.com/moby/moby/api/types/container"
	"google.golang.org/grpc"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

// runWorld is a world with the real orchestrator and one worker, whose part it plays. The first
// word of a task's command says what its program does: "exit" with a code, "missing", "unpulled",
// or "serve" until it is stopped. With "unplug", the node falls silent before it starts the task.
type runWorld struct {
	*world
	signals sync.Map // from a service's name to the last *api.SignalRequest for one of its tasks
}

func newRunWorld(t *testing.T) *runWorld {
	w := &runWorld{world: newWorld(t, operatorRecord("vera", "viewer:default"), operatorRecord("dora", "deployer:default"))}
	w.config.Signal = func(ctx context.Context, _ string, r *api.SignalRequest) error {
		task := w.store.View().Task(r.Reference)
		w.signals.Store(task.ServiceName, r)
		if r.Signal == "SIGHUP" {
			return nil
		}
		return w.report(ctx, task, &api.TaskStatus{State: api.TaskState_TASK_FAILED, ExitCode: map[bool]int32{true: 137, false: 143}[r.Signal == signalKill]})
	}
	w.restart()
	token := storetest.Token(api.Role_ROLE_WORKER)
	node := storetest.Node("w1", token)
	node.Description.ApplyVersion = warden.ApplyVersion
	storetest.Propose(t, w.store, store.Put(token, 0))
	storetest.Propose(t, w.store, storetest.Join(node)...)
	storetest.Propose(t, w.store, storetest.Connect(node, storetest.Hash()))
	w.orchestrate()
	w.background(func(ctx context.Context) error {
		watch := w.store.Watch(api.Kind_KIND_TASK)
		defer watch.Close()
		for ctx.Err() == nil {
			for _, task := range w.store.View().Tasks() {
				if task.Holds() && task.Spec.Command[0] == "unplug" {
					if !w.nodesDown.Swap(true) {
						w.nodesChanged <- struct{}{}
					}
				} else if status := nextStatus(task); status != nil {
					w.report(ctx, task, status)
				}
			}
			watch.Next(ctx)
		}
		return nil
	})
	return w
}

func (w *runWorld) report(ctx context.Context, t *api.Task, status *api.TaskStatus) error {
	op := storetest.Report(t, status.State)
	op.GetReportTask().Status = status
	_, err := w.store.Propose(ctx, storetest.Command(op))
	return err
}

// nextStatus returns what the node reports about a task, or nil.
func nextStatus(t *api.Task) *api.TaskStatus {
	switch command := t.Spec.Command; {
	case !t.Holds():
	case t.DesiredState == api.TaskState_TASK_SHUTDOWN:
		return &api.TaskStatus{State: api.TaskState_TASK_SHUTDOWN, ExitCode: 143}
	case t.Status.State == api.TaskState_TASK_RUNNING:
	case command[0] == "exit":
		code, _ := strconv.Atoi(command[1])
		return &api.TaskStatus{State: map[bool]api.TaskState{true: api.TaskState_TASK_COMPLETE, false: api.TaskState_TASK_FAILED}[code == 0], ExitCode: int32(code)}
	case command[0] == "missing":
		return &api.TaskStatus{State: api.TaskState_TASK_REJECTED, ExitCode: 127, Error: "there is no program missing"}
	case command[0] == "unpulled":
		return &api.TaskStatus{State: api.TaskState_TASK_FAILED, Error: "open image.tar: no such file or directory"}
	case t.Spec.GetContainer().GetReportExposed():
		return &api.TaskStatus{State: api.TaskState_TASK_RUNNING, Exposed: []*api.HostPort{{Protocol: api.Protocol_PROTOCOL_TCP, Port: 80}, {Protocol: api.Protocol_PROTOCOL_UDP, Port: 53}}}
	default:
		return &api.TaskStatus{State: api.TaskState_TASK_RUNNING}
	}
	return nil
}

// runBody returns the request for a container. hostConfig holds members of its HostConfig.
func runBody(command, hostConfig string, env ...string) string {
	words, _ := json.Marshal(strings.Fields(command))
	variables, _ := json.Marshal(env)
	return fmt.Sprintf(`{"Image":"127.0.0.1:5999/app@sha256:%064d","Cmd":%s,"Env":%s,"HostConfig":{%s}}`, 0, words, variables, hostConfig)
}

// runClient is a client with the steps of a container's life.
type runClient struct{ *client }

func (c runClient) create(name, body string) string {
	c.t.Helper()
	return ask[dockercontainer.CreateResponse](c.client, "POST /containers/create?name="+name, body).ID
}

func (c runClient) gets(line string, want int) {
	c.t.Helper()
	if status, answer := c.call(line, nil); status != want {
		c.t.Fatalf("%s = %d %s, want %d", line, status, answer, want)
	}
}

// wait begins to wait, and returns the function that checks the exit code.
func (c runClient) wait(name, condition string) func(want int64) {
	c.t.Helper()
	response := c.open("POST /containers/"+name+"/wait?condition="+condition, nil)
	return func(want int64) {
		c.t.Helper()
		var got dockercontainer.WaitResponse
		if err := json.NewDecoder(response.Body).Decode(&got); err != nil || response.StatusCode != http.StatusOK || got.StatusCode != want {
			c.t.Errorf("waiting until %s is %s = %d %+v, %v, want the exit code %d", name, condition, response.StatusCode, got, err, want)
		}
	}
}

// TestContainerLife takes containers from their creation to their removal through Docker's API.
func TestContainerLife(t *testing.T) {
	w := newRunWorld(t)
	service := func(name string) *api.Service { return w.store.View().ServiceByName(name) }
	tasks := func(name string) []*api.Task {
		return slices.SortedFunc(slices.Values(w.store.View().TasksByService(service(name).GetId())), api.CompareTasks)
	}
	story := func(name string, tell func(t *testing.T, c runClient)) {
		t.Run(name, func(t *testing.T) {
			c := *w.client
			c.t = t
			tell(t, runClient{&c})
		})
	}

	story("create", func(t *testing.T, c runClient) {
		id := c.create("idle", runBody("serve", ""))
		c.fails("POST /containers/create?name=idle", runBody("serve", ""), http.StatusConflict, `The container name "/idle" is already in use by container "`+id)
		c.fails("POST /containers/create", `{}`, http.StatusBadRequest)
		c.fails("POST /containers/create", runBody("serve", `"NetworkMode":"absent"`), http.StatusBadRequest, "absent")
		w.operator("vera").fails("POST /containers/create", runBody("serve", ""), http.StatusForbidden)
		w.operator("vera").fails("POST /containers/idle/start", nil, http.StatusForbidden)
		id = c.create("", runBody("serve", ""))
		if name := w.store.View().Service(id).Spec.Name; !strings.HasPrefix(name, "app-") {
			t.Errorf("the generated name = %q, want one from the image", name)
		}
		c.wait("idle", "")(0)
		c.gets("POST /containers/idle/stop", http.StatusNotModified)
		c.fails("POST /containers/idle/kill", nil, http.StatusConflict, "is not running")
		c.fails("POST /containers/idle/wait?condition=soon", nil, http.StatusBadRequest, "invalid condition")
		c.fails("POST /containers/idle/stop?t=soon", nil, http.StatusBadRequest, "seconds")
		c.fails("POST /containers/idle/kill?signal=SOON", nil, http.StatusBadRequest, "invalid signal")
		if n := len(tasks("idle")); n != 0 {
			t.Errorf("a container that was never started has %d tasks", n)
		}
	})

	story("exit and start again", func(t *testing.T, c runClient) {
		c.create("job", runBody("exit 3", ""))
		for range 2 {
			exit := c.wait("job", "next-exit")
			c.gets("POST /containers/job/start", http.StatusNoContent)
			exit(3)
		}
		w.await("the leader has stopped the container", func(*store.View) bool { return service("job").Spec.Run.Stopped })
		c.wait("job", "not-running")(3)
		status, err := api.NewControlClient(w.conn).Status(t.Context(), &api.StatusRequest{})
		if n := len(tasks("job")); err != nil || n != 2 || status.TasksWanted != 0 || len(status.Problems) != 0 {
			t.Errorf("after two runs there are %d tasks and the status %v, %v; want 2, and no wanted task or problem", n, status, err)
		}
	})

	story("--rm", func(t *testing.T, c runClient) {
		c.create("brief", runBody("exit 7", `"AutoRemove":true`))
		removed, other := c.wait("brief", "removed"), runClient{w.operator("vera")}.wait("brief", "next-exit")
		c.gets("POST /containers/brief/start", http.StatusNoContent)
		removed(7)
		c.create("brief", runBody("serve", `"AutoRemove":true`))
		other(7)
		removed = c.wait("brief", "removed")
		c.gets("POST /containers/brief/start", http.StatusNoContent)
		c.gets("POST /containers/brief/restart", http.StatusNoContent)
		c.gets("POST /containers/brief/restart?t=1", http.StatusNoContent)
		c.gets("POST /containers/brief/stop", http.StatusNoContent)
		if s := service("brief"); s != nil {
			t.Errorf("after the stop, the container = %v, want none", s)
		}
		removed(143)
	})

	story("stop, kill and remove", func(t *testing.T, c runClient) {
		c.create("web", runBody("serve", `"RestartPolicy":{"Name":"always"},"PortBindings":{"80/tcp":[{"HostPort":"8080"}]}`))
		c.gets("POST /containers/web/start", http.StatusNoContent)
		c.gets("POST /containers/web/start", http.StatusNotModified)
		c.fails("DELETE /containers/web", nil, http.StatusConflict, "container is running")
		c.gets("POST /containers/web/kill?signal=hup", http.StatusNoContent)
		c.gets("POST /containers/web/stop?t=3&signal=2", http.StatusNoContent)
		sent, _ := w.signals.Load("web")
		if r := sent.(*api.SignalRequest); r.Signal != "SIGINT" || !r.Stop || r.GraceNs != 3e9 {
			t.Errorf("the stop sent %v, want SIGINT with 3 seconds", r)
		}
		if s := service("web"); !s.Spec.Run.Stopped || len(s.Ports) != 0 {
			t.Errorf("after the stop, the container = %v, want a stopped one without ports", s)
		}
		c.gets("POST /containers/web/start", http.StatusNoContent)
		c.gets("POST /containers/web/kill", http.StatusNoContent)
		if !service("web").Spec.Run.Stopped {
			t.Error("the restart policy still applies after the kill")
		}
		c.gets("POST /containers/web/restart", http.StatusNoContent)
		exit := c.wait("web", "")
		c.gets("DELETE /containers/web?force=1&v=1", http.StatusNoContent)
		exit(137)
		c.fails("DELETE /containers/web", nil, http.StatusNotFound, "No such container: web")
	})

	story("the client hangs up", func(t *testing.T, c runClient) {
		for _, request := range []string{"POST %s/kill", "POST %s/stop", "DELETE %s?force=1"} {
			id := c.create("", runBody("serve", `"AutoRemove":true`))
			c.gets("POST /containers/"+id+"/start", http.StatusNoContent)
			conn, err := net.Dial("unix", c.socket)
			if err != nil {
				t.Fatal(err)
			}
			fmt.Fprintf(conn, request+" HTTP/1.1\r\nHost: docker\r\n\r\n", "/containers/"+id)
			conn.Close()
			w.await(request+" has removed the container", func(v *store.View) bool { return v.Service(id) == nil })
		}
	})

	story("failed starts", func(t *testing.T, c runClient) {
		c.create("missing", runBody("missing", `"RestartPolicy":{"Name":"always"}`))
		c.fails("POST /containers/missing/start", nil, http.StatusBadRequest, "executable file not found")
		c.create("unpulled", runBody("unpulled", `"AutoRemove":true`))
		removed := c.wait("unpulled", "removed")
		c.fails("POST /containers/unpulled/start", nil, http.StatusInternalServerError, "image.tar: No such file")
		removed(128)
		c.create("picky", runBody("serve", "", "constraint:storage==tape"))
		c.fails("POST /containers/picky/start", nil, http.StatusInternalServerError, "no suitable node", "storage")
		if !service("missing").Spec.Run.Stopped || !service("picky").Spec.Run.Stopped {
			t.Errorf("after their failed starts, the containers are %v and %v, want stopped ones", service("missing"), service("picky"))
		}
	})

	story("-P", func(t *testing.T, c runClient) {
		c.create("all", runBody("serve", `"PublishAllPorts":true,"PortBindings":{"80/tcp":[{"HostPort":"8081"}]}`))
		c.gets("POST /containers/all/start", http.StatusNoContent)
		ports := service("all").Ports
		if len(ports) != 2 || ports[0].Published != 8081 || ports[1].Target != 53 || ports[1].Published < warden.ChosenPortMin || ports[1].Mode != api.PublishMode_PUBLISH_HOST {
			t.Errorf("the ports = %v, want 8081:80 and a chosen port of the host for 53", ports)
		}
		c.gets("POST /containers/all/stop", http.StatusNoContent)
		if n := len(tasks("all")); n != 1 {
			t.Errorf("the container has had %d tasks, want 1", n)
		}
	})

	story("as a service", func(t *testing.T, c runClient) {
		id := c.create("kept", runBody("serve", ""))
		c.gets("POST /containers/kept/start", http.StatusNoContent)
		control := api.NewControlClient(w.conn)
		_, err := control.ScaleService(t.Context(), &api.ScaleServiceRequest{Reference: id, Replicas: 2})
		if hint := warden.HintOf(api.FromError(err)); !strings.Contains(hint, "docker stop kept") {
			t.Errorf("scaling a container = %v with the hint %q, want a refusal that names `docker stop`", err, hint)
		}
		spec := api.Clone(service("kept").Spec)
		spec.Run, spec.Task.Force, spec.Task.Env = nil, 0, []string{"A=b"}
		reply, err := control.UpdateService(t.Context(), &api.UpdateServiceRequest{Reference: id, Version: service("kept").Meta.Version, Spec: spec})
		if s := service("kept"); err != nil || len(reply.Warnings) != 1 || s.Spec.Run == nil || !s.Started(tasks("kept")[0]) {
			t.Errorf("an update without Run = %v, %v and gives %v; want a warning and the same start", reply, err, s)
		}
		c.gets("POST /containers/kept/stop", http.StatusNoContent)
		c.fails("POST /services/kept/update"+atVersion(service("kept").Meta.Version), `{}`, http.StatusConflict, "docker start kept")
		if _, err = control.ScaleService(t.Context(), &api.ScaleServiceRequest{Reference: id, Replicas: 1}); !strings.Contains(warden.HintOf(api.FromError(err)), "docker start kept") {
			t.Errorf("scaling a stopped container to 1 = %v, want a refusal that names `docker start`", err)
		}
		if _, err = control.RollBackService(t.Context(), &api.ReferenceRequest{Reference: id}); !strings.Contains(fmt.Sprint(err), "it is a container") {
			t.Errorf("rolling back a container = %v, want a refusal that names the reason", err)
		}
		_, err = control.RemoveTask(t.Context(), &api.ReferenceRequest{Reference: tasks("kept")[0].Id})
		if warden.CodeOf(api.FromError(err)) != warden.CodeInUse {
			t.Errorf("removing the task of a container = %v, want in-use", err)
		}
	})

	story("tasks of services", func(t *testing.T, c runClient) {
		running := func(name string, restart api.RestartCondition) string {
			s := storetest.Service(name, warden.DefaultZone)
			s.Spec.Replicas, s.Spec.Task.Command, s.Spec.Task.Restart = 1, []string{"serve"}, restart
			storetest.Propose(t, w.store, store.Put(s, 0))
			w.await(name+" runs", func(*store.View) bool { return cmp.Or(tasks(name)...).GetRunningNs() != 0 })
			return tasks(name)[0].Id
		}
		id := running("api", api.RestartCondition_RESTART_ANY)
		c.gets("POST /containers/"+id+"/start", http.StatusNotModified)
		c.fails("POST /containers/"+id+"/restart", nil, http.StatusConflict, "docker service update --force api")
		c.fails("DELETE /containers/"+id, nil, http.StatusConflict, "is running")
		c.gets("POST /containers/"+id+"/stop", http.StatusNoContent)
		c.wait(id, "")(143)
		c.fails("POST /containers/"+id+"/start", nil, http.StatusConflict, "never runs again")
		w.await("the task is replaced", func(v *store.View) bool { return v.Task(id).Past() })
		w.operator("vera").fails("DELETE /containers/"+id, nil, http.StatusForbidden)
		runClient{w.operator("dora")}.gets("DELETE /containers/"+id, http.StatusNoContent)
		if w.store.View().Task(id) != nil {
			t.Error("the removed task is still there")
		}

		id = running("once", api.RestartCondition_RESTART_NONE)
		c.gets("POST /containers/"+id+"/kill", http.StatusNoContent)
		c.fails("DELETE /containers/"+id, nil, http.StatusConflict, "would start the slot's work again", "wardenctl service rm once")
	})

	story("prune", func(t *testing.T, c runClient) {
		c.create("busy", runBody("serve", ""))
		c.gets("POST /containers/busy/start", http.StatusNoContent)
		id := c.create("old", strings.Replace(runBody("serve", ""), "{", `{"Labels":{"age":"old"},`, 1))
		if got := ask[dockercontainer.PruneReport](c.client, `POST /containers/prune?filters={"label":["age=old"]}`, nil).ContainersDeleted; !slices.Equal(got, []string{id}) {
			t.Errorf("pruning by label removed %v, want %s", got, id)
		}
		c.create("old", runBody("serve", ""))
		w.operator("vera").fails("POST /containers/prune", nil, http.StatusForbidden)
		c.gets("POST /containers/prune", http.StatusOK)
		if service("old") != nil || service("busy") == nil {
			t.Errorf("after pruning, the stopped and the running container are %v and %v, want only the second", service("old"), service("busy"))
		}
	})
}

// afterRemoval is a client of Control that calls a function after each removal of a service.
type afterRemoval struct {
	api.ControlClient
	do func()
}

func (c afterRemoval) RemoveService(ctx context.Context, r *api.ReferenceRequest, _ ...grpc.CallOption) (*api.ChangeReply, error) {
	defer c.do()
	return c.ControlClient.RemoveService(ctx, r)
}

func TestStartFailsIfItsNodeGoesDown(t *testing.T) {
	w := newRunWorld(t)
	runClient{w.client}.create("job", runBody("unplug", ""))
	w.fails("POST /containers/job/start", nil, 500, "its node is down")
	w.await("the task is given up", func(v *store.View) bool { return !slices.ContainsFunc(v.Tasks(), (*api.Task).Holds) })
}

func TestPruneSparesWhatStartsMeanwhile(t *testing.T) {
	w := newWorld(t)
	runClient{w.client}.create("a", runBody("serve", ""))
	runClient{w.client}.create("b", runBody("serve", ""))
	caller := OperatorCaller("pruner", w.conn)
	caller.Control = afterRemoval{caller.Control, func() {
		for _, s := range w.store.View().Services() {
			s = api.Clone(s)
			s.Spec.Run.Stopped, s.Spec.Task.Force = false, 1
			if _, err := w.store.Propose(t.Context(), storetest.Command(store.Put(s, s.Meta.Version))); err != nil {
				t.Error(err)
			}
		}
	}}
	if got := ask[dockercontainer.PruneReport](w.as(caller), "POST /containers/prune", nil).ContainersDeleted; len(got) != 1 {
		t.Errorf("pruning removed %v, want only the container that was not started", got)
	}
}

// A refusal asks for a grant in a zone that the viewer has, and not in the default zone.
func TestViewerIsToldOfTheOwnZone(t *testing.T) {
	c := newWorld(t, operatorRecord("vic", "viewer:pci")).operator("vic")
	for call, body := range map[string]string{
		"POST /containers/create": runBody("serve", ""),
		"POST /services/create":   `{"Name":"a","TaskTemplate":{"ContainerSpec":{"Image":"127.0.0.1:5999/app"}}}`,
		"POST /secrets/create":    `{"Name":"a","Data":"eA=="}`,
		"POST /networks/create":   `{"Name":"a","Driver":"overlay"}`,
	} {
		c.fails(call, body, http.StatusForbidden, "deployer:pci")
	}
}
