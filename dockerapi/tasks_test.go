package dockerapi

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/moby/moby/api/pkg/stdcopy"
	"github.com/moby/moby/api/types/swarm"
	"pgregory.net/rapid"

	"warden"
	"warden/api"
	"warden/dockerspec"
	"warden/store"
	"warden/store/storetest"
)

// taskOn returns a task that has reached a state on a node.
func taskOn(s *api.Service, slot uint64, n *api.Node, state api.TaskState) *api.Task {
	t := storetest.Placed(storetest.Task(s, slot), n.Id)
	t.Status.State = state
	return t
}

// GET /tasks applies Docker's filters, and a task's status says why it failed or waits. A viewer
// sees only the tasks of the granted zone, without their commands.
func TestTasksAreFiltered(t *testing.T) {
	token := storetest.Token(api.Role_ROLE_WORKER)
	w1, w2 := storetest.Node("w1", token), storetest.Node("w2", token)
	web, agent, gone := storetest.Service("web", "default"), storetest.Service("agent", "pci"), storetest.Service("gone", "default")
	web.Spec.Labels, gone.Spec.Task.Labels = map[string]string{dockerspec.StackLabel: "shop"}, map[string]string{dockerspec.StackLabel: "shop"}
	agent.Spec.Mode, agent.UpdateStatus = api.ServiceMode_SERVICE_MODE_GLOBAL, &api.UpdateStatus{State: api.UpdateState_UPDATE_UPDATING}
	const running = api.TaskState_TASK_RUNNING
	tasks := map[string]*api.Task{
		"stays": taskOn(web, 1, w1, running), "moves": taskOn(web, 2, w2, running), "failed": taskOn(web, 1, w2, api.TaskState_TASK_FAILED),
		"waits": storetest.Task(agent, 1), "next": taskOn(agent, 2, w2, running), "stops": taskOn(gone, 1, w1, running), "stopped": taskOn(gone, 2, w1, api.TaskState_TASK_SHUTDOWN),
	}
	web.Spec.Task.Constraints = []string{"node.hostname==w1"}
	tasks["failed"].Spec.Force, tasks["failed"].DesiredState, tasks["failed"].Status.ExitCode = 1, api.TaskState_TASK_SHUTDOWN, 3
	tasks["waits"].OnlyNode, tasks["next"].OnlyNode, tasks["next"].Spec.Force = w1.Id, w2.Id, 1
	tasks["waits"].Status.ReasonClass, tasks["waits"].Status.Message = "memory", "no suitable node (no room\x1b[2J)"
	records, names := []store.Record{w1, w2, web, agent, operatorRecord("vic", "viewer:pci")}, map[string]string{}
	for name, task := range tasks {
		records, names[task.Id] = append(records, task), name
	}
	w := newWorld(t, records...)
	listed := func(c *client, filter string) string {
		var got []string
		for _, task := range ask[[]swarm.Task](c, "GET /tasks"+withFilters(filter), nil) {
			got = append(got, names[task.ID])
		}
		slices.Sort(got)
		return strings.Join(got, " ")
	}
	for filter, want := range map[string]string{
		``:                            "failed moves next stays stops waits",
		`{"service":["web"]}`:         "failed moves stays",
		`{"service":["web","agent"]}`: "failed moves next stays waits",
		`{"node":["w2"],"service":["` + web.Id + `"]}`:                             "failed moves",
		`{"name":["web.1"]}`:                                                       "failed stays",
		`{"name":["agent.` + w2.Id + `"]}`:                                         "next",
		`{"id":["` + tasks["moves"].Id[:8] + `"]}`:                                 "moves",
		`{"desired-state":["Shutdown","remove"]}`:                                  "failed stops",
		`{"label":["` + dockerspec.StackLabel + `=shop"]}`:                         "failed moves stays stops",
		`{"service":["web"],"_up-to-date":["true"]}`:                               "stays",
		`{"service":["agent"],"_up-to-date":["true"]}`:                             "next waits",
		`{"service":["agent"],"_up-to-date":["true"],"desired-state":["running"]}`: "waits",
		`{"runtime":["plugin"]}`:                                                   "",
	} {
		if got := listed(w.client, filter); got != want {
			t.Errorf("GET /tasks with %s = %q, want %q", filter, got, want)
		}
	}
	vic := w.operator("vic")
	if got := listed(vic, ""); got != "next waits" {
		t.Errorf("GET /tasks by a viewer of pci = %q, want only that zone", got)
	}
	if _, body := vic.call("GET /tasks", nil); bytes.Contains(body, []byte("sleep")) {
		t.Errorf("a viewer sees the command: %s", body)
	}
	vic.fails("GET /tasks/"+tasks["stays"].Id, nil, http.StatusNotFound, "not found")
	w.fails("GET /tasks"+withFilters(`{"service":["gone"]}`), nil, http.StatusNotFound, "service gone not found")
	w.fails("GET /tasks"+withFilters(`{"node":["w3"]}`), nil, http.StatusNotFound, "node w3 not found")
	w.fails("GET /tasks"+withFilters(`{"desired-state":["up"]}`), nil, http.StatusBadRequest, "Invalid desired-state filter: 'up'")
	w.fails("GET /tasks/web.2."+tasks["stays"].Id, nil, http.StatusNotFound, "not found")
	if got := ask[swarm.Task](w.client, "GET /tasks/web.1."+tasks["failed"].Id, nil).Status; got.Err != "task: non-zero exit (3)" || got.ContainerStatus.ExitCode != 3 {
		t.Errorf("the status of a failed task = %+v", got)
	}
	if got := ask[swarm.Task](w.client, "GET /tasks/"+tasks["waits"].Id, nil); got.Slot != 0 || got.NodeID != w1.Id || got.Status.Err != `no suitable node (no room\x1b[2J)` {
		t.Errorf("a waiting task of a global service = %+v, want its node, no slot, and the reason", got)
	}
}

func TestTheEncoderWritesWhatEncodingJSONWrites(t *testing.T) {
	networks := []*api.Network{storetest.Network("a", "default"), storetest.Network("b", "default")}
	rapid.Check(t, func(t *rapid.T) {
		var encoder taskEncoder
		s := storetest.Service("web", "default")
		s.Spec.Mode, s.SpecVersion = api.ServiceMode(rapid.IntRange(0, 4).Draw(t, "mode")), rapid.Uint64Range(1, 3).Draw(t, "version")
		s.Ports = []*api.PortConfig{{Protocol: api.Protocol_PROTOCOL_TCP, Target: 80, Published: 81, Mode: api.PublishMode(rapid.IntRange(1, 2).Draw(t, "port"))}}
		for range 10 {
			task := storetest.Task(storetest.Attach(s, networks[:rapid.IntRange(0, 2).Draw(t, "networks")]...), rapid.Uint64Range(1, 2).Draw(t, "slot"))
			task.Spec.Force, task.Meta = rapid.Uint64Range(0, 3).Draw(t, "force"), &api.Meta{Version: 1, CreatedNs: rapid.Int64().Draw(t, "time")}
			task.NodeId, task.Address = rapid.SampledFrom([]string{"", "n"}).Draw(t, "node"), rapid.SampledFrom([]string{"", "10.0.0.1"}).Draw(t, "address")
			task.Status = &api.TaskStatus{State: api.TaskState(10 * rapid.IntRange(1, 12).Draw(t, "state")), Message: rapid.String().Draw(t, "message"),
				Error: rapid.String().Draw(t, "error"), ExitCode: rapid.Int32().Draw(t, "code")}
			line := &api.Line{Object: store.Wrap(task), Current: new(true)}
			want, _ := json.Marshal(dockerspec.FormatTask(line, s))
			if got, err := encoder.append(nil, task, new(dockerspec.FormatTaskState(line, s))); err != nil || !bytes.Equal(got, want) {
				t.Fatalf("append = %s, %v\nwant %s", got, err, want)
			}
		}
	})
}

func TestTasksHaveWhatProxiesRead(t *testing.T) {
	n, back := storetest.Node("w1", storetest.Token(api.Role_ROLE_WORKER)), storetest.Network("back", "default")
	s := storetest.Attach(storetest.Service("web", "default"), back)
	s.Ports = []*api.PortConfig{storetest.Port(80, 80), {Protocol: api.Protocol_PROTOCOL_TCP, Target: 90, Published: 91, Mode: api.PublishMode_PUBLISH_HOST}}
	task := taskOn(s, 1, n, api.TaskState_TASK_RUNNING)
	task.Address, task.Status.Message = "10.0.1.7", "running"
	got := ask[[]swarm.Task](newWorld(t, n, back, s, task).reader("proxy"), "GET /v1.24/tasks", nil)[0]
	if a := got.NetworksAttachments; len(a) != 1 || a[0].Network.ID != back.Id || a[0].Network.Spec.Name != "back" || fmt.Sprint(a[0].Addresses) != "[10.0.1.7/32]" {
		t.Errorf("NetworksAttachments = %+v", a)
	}
	if st := got.Status; st.State != "running" || st.Message != "started" || st.ContainerStatus.ContainerID != task.Id || fmt.Sprint(st.PortStatus.Ports) != "[{ tcp 90 91 host}]" {
		t.Errorf("Status = %+v", st)
	}
}

// Logs honour Docker's options and come in Docker's frames, except for a task with a terminal.
// Viewers and the read-only API are refused.
func TestLogs(t *testing.T) {
	n := storetest.Node("w1", storetest.Token(api.Role_ROLE_WORKER))
	web, tty, waiting := storetest.Service("web", "default"), storetest.Service("tty", "default"), storetest.Service("waiting", "default")
	tty.Spec.Task.Container = &api.Container{Tty: true}
	task := taskOn(web, 1, n, api.TaskState_TASK_RUNNING)
	w := newWorld(t, n, web, tty, waiting, task, taskOn(tty, 1, n, api.TaskState_TASK_RUNNING), storetest.Task(waiting, 1), operatorRecord("vic", "viewer:default"))
	speak := make(chan struct{})
	w.cluster.logs = func(ctx context.Context, r *api.LogsRequest, send func(*api.LogChunk) error) error {
		if r.Follow {
			select {
			case <-speak:
			case <-ctx.Done():
			}
		}
		send(&api.LogChunk{TaskId: r.TaskId, NodeId: n.Id, TimeNs: 2e9, Data: fmt.Append(nil, r.Tail, " ", r.SinceNs)})
		send(&api.LogChunk{TaskId: r.TaskId, NodeId: n.Id, TimeNs: 3e9, Stderr: true, Data: []byte("no end"), End: api.LineEnd_LINE_END_NONE})
		if r.Follow {
			<-ctx.Done()
		}
		return ctx.Err()
	}
	details := "com.docker.swarm.node.id=" + n.Id + ",com.docker.swarm.service.id=" + web.Id + ",com.docker.swarm.task.id=" + task.Id
	for path, want := range map[string]string{
		"/services/web/logs?stdout=1&stderr=1&tail=all":               "-1 0\n|no end",
		"/services/web/logs?stdout=1&tail=5&since=1.5":                "5 1500000000\n|",
		"/tasks/" + task.Id + "/logs?stderr=1&timestamps=1&details=1": "|1970-01-01T00:00:03.000000000Z " + details + " no end",
		"/services/waiting/logs?stdout=1":                             "|",
	} {
		var stdout, stderr strings.Builder
		response := w.open("GET "+path, nil)
		_, err := stdcopy.StdCopy(&stdout, &stderr, response.Body)
		if got := stdout.String() + "|" + stderr.String(); got != want || err != nil || response.Header.Get("Content-Type") != "application/vnd.docker.multiplexed-stream" {
			t.Errorf("GET %s = %q, %v, %v; want %q", path, got, err, response.Header, want)
		}
	}
	if _, got := w.call("GET /services/tty/logs?stdout=1", nil); string(got) != "-1 0\n" {
		t.Errorf("the log of a terminal = %q, want no frames", got)
	}
	w.fails("GET /services/web/logs", nil, http.StatusBadRequest, "at least one stream")
	w.fails("GET /services/web/logs?stdout=1&tail=x", nil, http.StatusBadRequest, "tail")
	w.fails("GET /services/web/logs?stdout=1&since=1h2", nil, http.StatusBadRequest, "since")
	w.operator("vic").fails("GET /services/web/logs?stdout=1", nil, http.StatusForbidden, "vic may not")
	w.reader("task").fails("GET /services/web/logs?stdout=1", nil, http.StatusForbidden, "read-only")

	// The headers come before any line.
	silent := w.open("GET /services/web/logs?stdout=1&follow=1", nil)
	close(speak)
	frame := make([]byte, 13)
	if _, err := io.ReadFull(silent.Body, frame); err != nil || string(frame) != "\x01\x00\x00\x00\x00\x00\x00\x05-1 0\n" {
		t.Errorf("the first frame of a followed log = %q, %v", frame, err)
	}
}

// newCrowdedWorld returns a world whose services, s0 and so on, run their tasks on 10 nodes.
func newCrowdedWorld(tb testing.TB, services, replicas int) *world {
	back := storetest.Network("back", warden.DefaultZone)
	records := []store.Record{back, operatorRecord("vic", "viewer:default")}
	var nodes []*api.Node
	for i := range 10 {
		nodes = append(nodes, storetest.Node(fmt.Sprint("w", i), storetest.Token(api.Role_ROLE_WORKER)))
		records = append(records, nodes[i])
	}
	now := time.Now().UnixNano()
	for i := range services {
		s := storetest.Attach(storetest.Service(fmt.Sprint("s", i), warden.DefaultZone), back)
		s.Spec.Replicas, s.Spec.Task.Image, s.Spec.Task.Env = uint64(replicas), testImage+"@sha256:"+strings.Repeat("ab", 32), []string{"MODE=production", "PORT=8080"}
		s.Spec.Task.Labels = map[string]string{dockerspec.StackLabel: "shop"}
		records = append(records, s)
		for slot := range replicas {
			task := taskOn(s, uint64(slot+1), nodes[slot%10], api.TaskState_TASK_RUNNING)
			task.Meta, task.Status.TimeNs, task.Status.Message = &api.Meta{Version: 5, CreatedNs: now, UpdatedNs: now}, now, "running"
			task.Address = fmt.Sprintf("10.%d.%d.%d", i%256, slot/250, slot%250+1)
			records = append(records, task)
		}
	}
	return newWorld(tb, records...)
}

// drain reads the answer to a request that must succeed, and returns its size.
func (c *client) drain(line string) int64 {
	response := c.open(line, nil)
	n, err := io.Copy(io.Discard, response.Body)
	if err != nil || response.StatusCode != http.StatusOK {
		c.t.Fatalf("%s = %d, %v", line, response.StatusCode, err)
	}
	return n
}

// cpuTime returns the time that this process, with the client in it, has computed.
func cpuTime() time.Duration {
	var usage syscall.Rusage
	syscall.Getrusage(syscall.RUSAGE_SELF, &usage)
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

func BenchmarkListOf10000Tasks(b *testing.B) {
	for _, who := range []string{"local", "viewer"} {
		b.Run(who, func(b *testing.B) {
			w := newCrowdedWorld(b, 100, 100)
			c := map[string]*client{"local": w.client, "viewer": w.operator("vic")}[who]
			start := cpuTime()
			for b.Loop() {
				b.SetBytes(c.drain("GET /tasks"))
			}
			b.ReportMetric((cpuTime()-start).Seconds()*1000/float64(b.N), "cpu-ms/op")
		})
	}
}
