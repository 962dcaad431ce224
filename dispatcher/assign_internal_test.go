package dispatcher

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"warden"
	"warden/api"
)

// fakeView is a state that a test draws.
type fakeView struct {
	nodes    map[string]*api.Node
	zones    map[string]bool
	secrets  map[string]*api.Secret
	versions map[version]*api.SecretVersion
	tasks    []*api.Task
}

func (v *fakeView) Node(id string) *api.Node { return v.nodes[id] }
func (v *fakeView) Zone(name string) *api.Zone {
	if !v.zones[name] {
		return nil
	}
	return &api.Zone{Name: name}
}
func (v *fakeView) File(id string) *api.Secret { return v.secrets[id] }
func (v *fakeView) FileVersion(id string, n uint64) *api.SecretVersion {
	return v.versions[version{id, n}]
}

// of all nodes: wanted has to look
func (v *fakeView) TasksByNode(string) []*api.Task { return v.tasks }

func drawView(t *rapid.T) *fakeView {
	v := &fakeView{nodes: map[string]*api.Node{}, zones: map[string]bool{"a": true, "b": rapid.Bool().Draw(t, "zone b")},
		secrets: map[string]*api.Secret{}, versions: map[version]*api.SecretVersion{}}
	zone := rapid.SampledFrom([]string{"a", "b", "c"})
	if rapid.IntRange(0, 9).Draw(t, "node gone") > 0 {
		v.nodes["n"] = &api.Node{Id: "n", Zone: zone.Draw(t, "node's zone")}
	}
	for i := range 4 {
		id := fmt.Sprint("s", i)
		if rapid.IntRange(0, 9).Draw(t, "secret gone") > 0 {
			v.secrets[id] = &api.Secret{Id: id, Zones: rapid.SliceOfN(zone, 0, 2).Draw(t, "secret's zones")}
			for n := range uint64(2) {
				v.versions[version{id, n + 1}] = &api.SecretVersion{SizeBytes: rapid.Uint64Range(0, 400).Draw(t, "size")}
			}
		}
	}
	for i := range rapid.IntRange(0, 8).Draw(t, "tasks") {
		task := &api.Task{Id: fmt.Sprint("t", i), NodeId: rapid.SampledFrom([]string{"n", "n", "n", "m"}).Draw(t, "task's node"),
			DesiredState: rapid.SampledFrom([]api.TaskState{api.TaskState_TASK_RUNNING, api.TaskState_TASK_RUNNING, api.TaskState_TASK_SHUTDOWN}).Draw(t, "desired"),
			Status:       &api.TaskStatus{State: rapid.SampledFrom([]api.TaskState{api.TaskState_TASK_ASSIGNED, api.TaskState_TASK_RUNNING, api.TaskState_TASK_FAILED}).Draw(t, "state")},
			Spec:         &api.TaskSpec{Zone: zone.Draw(t, "task's zone")}}
		for range rapid.IntRange(0, 3).Draw(t, "references") {
			task.Spec.Secrets = append(task.Spec.Secrets, &api.SecretReference{SecretId: fmt.Sprint("s", rapid.IntRange(0, 3).Draw(t, "secret")),
				Version: rapid.Uint64Range(1, 2).Draw(t, "version")})
		}
		v.tasks = append(v.tasks, task)
	}
	return v
}

// held returns what a node holds after it was sent the assignment.
func held(a assignment) holding {
	return diff(newHolding(), a, setBytesMax).apply(newHolding(), a.secrets)
}

func same(a holding, b assignment) bool {
	return maps.EqualFunc(a.tasks, b.tasks, func(x *heldTask, y *api.Task) bool { return x.desired == y.GetDesiredState() }) &&
		slices.Equal(slices.SortedFunc(maps.Keys(a.secrets), version.compare), slices.SortedFunc(maps.Keys(b.secrets), version.compare))
}

// The messages of a diff turn any assignment into any other. No message leaves a wanted task
// without its secrets, only its last item may exceed the size limit, and no item is sent twice.
func TestDiff(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		before, _ := wantedIn(drawView(t), nil)
		have := held(before)
		want, _ := wantedIn(drawView(t), nil)
		// A task's specification changes only in the versions of its secrets, which its record
		// says.
		for id, task := range want.tasks {
			if old := before.tasks[id]; old != nil && old.GetDesiredState() == api.TaskState_TASK_RUNNING && !proto.Equal(old.GetSpec(), task.GetSpec()) {
				task = api.Clone(task)
				task.Refreshes = 1
				want.tasks[id] = task
			}
		}
		bytesMax := rapid.IntRange(1, 2000).Draw(t, "bytes")
		for step := 0; ; step++ {
			c := diff(have, want, bytesMax)
			if c.empty() {
				if c.more || !same(have, want) {
					t.Fatalf("ended at %v, want %v", have, want)
				}
				return
			}
			if step > 40 {
				t.Fatal("no end")
			}
			bytes := 0
			for _, ver := range c.addSecrets {
				if _, ok := have.secrets[ver]; ok {
					t.Fatalf("secret %s sent twice", ver)
				}
				bytes += want.secrets[ver]
			}
			for _, task := range c.addTasks {
				bytes += proto.Size(task)
			}
			if bytes > bytesMax+500 {
				t.Fatalf("%d bytes, want %d", bytes, bytesMax)
			}
			have = c.apply(have, want.secrets)
			for id, task := range have.tasks { // which may not have been started yet
				for _, ref := range task.spec.GetSecrets() {
					_, ok := have.secrets[version{ref.GetSecretId(), ref.GetVersion()}]
					if !ok && task.desired == api.TaskState_TASK_RUNNING && want.tasks[id].GetDesiredState() == api.TaskState_TASK_RUNNING {
						t.Fatalf("task %s is left without secret %s", id, ref.GetSecretId())
					}
				}
			}
			for _, task := range c.addTasks {
				for _, ref := range task.GetSpec().GetSecrets() {
					if _, ok := have.secrets[version{ref.GetSecretId(), ref.GetVersion()}]; !ok && task.GetDesiredState() == api.TaskState_TASK_RUNNING {
						t.Fatalf("task %s sent before secret %s", task.GetId(), ref.GetSecretId())
					}
				}
			}
			if !c.more && !same(have, want) {
				t.Fatalf("said to be the last step, but have %v, want %v", have, want)
			}
		}
	})
}

// wantedIn is wanted for a node "n" whose leaf names the zone of its record.
func wantedIn(v *fakeView, broken map[version]string) (assignment, []refusal) {
	return wanted(v, "n", v.nodes["n"].GetZone(), broken)
}

// In any state, a node gets only its own tasks, and only if they are for its declared zone. Ended
// tasks come as tasks to stop. It gets only the secrets that its wanted tasks use and that may
// enter the zone.
func TestI6Wanted(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		v := drawView(t)
		broken := map[version]string{{"s0", 1}: "corrupt"}
		want, refused := wantedIn(v, broken)
		node := v.nodes["n"]
		needed := map[version]bool{}
		for _, task := range want.tasks {
			if node == nil || task.GetNodeId() != "n" || task.GetStatus().GetState() == api.TaskState_TASK_ORPHANED || task.GetSpec().GetZone() != node.GetZone() || !v.zones[node.GetZone()] {
				t.Fatalf("sends task %v to node %v", task, node)
			}
			if task.GetDesiredState() == api.TaskState_TASK_RUNNING {
				if task.GetStatus().GetState().Ended() {
					t.Fatalf("orders the ended task %v to run", task)
				}
				for _, ref := range task.GetSpec().GetSecrets() {
					needed[version{ref.GetSecretId(), ref.GetVersion()}] = true
				}
			}
		}
		for ver := range want.secrets {
			zones := v.secrets[ver.secretID].GetZones()
			if !needed[ver] || v.versions[ver] == nil || len(zones) > 0 && !slices.Contains(zones, node.GetZone()) || broken[ver] != "" {
				t.Fatalf("sends secret %s of zones %v", ver, zones)
			}
		}
		if len(needed) != len(want.secrets) {
			t.Fatalf("tasks need %v, sent are %v", needed, want.secrets)
		}
		live := 0
		for _, task := range v.tasks {
			if node != nil && task.GetNodeId() == "n" && !task.GetStatus().GetState().Ended() {
				live++
			}
		}
		sent := 0
		for _, task := range want.tasks {
			if !task.GetStatus().GetState().Ended() {
				sent++
			}
		}
		if live != sent+len(refused) {
			t.Fatalf("%d tasks are neither sent nor refused with a reason", live-sent-len(refused))
		}
		for _, r := range refused {
			if r.reason == "" {
				t.Fatalf("task %s is refused without a reason", r.taskID)
			}
		}
	})
}

// Ended tasks never make an assignment larger than a node accepts. The oldest are left out first.
func TestEndedTasksAsRoomAllows(t *testing.T) {
	v := &fakeView{nodes: map[string]*api.Node{"n": {Id: "n", Zone: "a"}}, zones: map[string]bool{"a": true}}
	for i := range warden.AssignTasksMax + 10 {
		task := &api.Task{Id: fmt.Sprint("t", i), Meta: &api.Meta{Index: uint64(i + 1)}, NodeId: "n", DesiredState: api.TaskState_TASK_RUNNING,
			Status: &api.TaskStatus{State: api.TaskState_TASK_FAILED}, Spec: &api.TaskSpec{Zone: "a"}}
		if i == 0 {
			task.Status.State = api.TaskState_TASK_RUNNING
		}
		v.tasks = append(v.tasks, task)
	}
	want, _ := wantedIn(v, nil)
	if len(want.tasks) != warden.AssignTasksMax || want.tasks["t0"] == nil || want.tasks["t1"] != nil || want.tasks[fmt.Sprint("t", warden.AssignTasksMax+9)] == nil {
		t.Errorf("%d tasks, want %d: the running one and the newest", len(want.tasks), warden.AssignTasksMax)
	}
}

// A node that is moving to another zone keeps its assignment until its last task has ended, and
// then gets an empty one.
func TestLeavingNodeKeepsNothing(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		v := drawView(t)
		v.tasks = slices.DeleteFunc(v.tasks, func(t *api.Task) bool { return t.NodeId != "n" })
		stays, _ := wantedIn(v, nil)
		if v.nodes["n"] == nil {
			return
		}
		v.nodes["n"].NextZone = "next"
		leaves, _ := wantedIn(v, nil)
		if slices.ContainsFunc(v.tasks, (*api.Task).Holds) {
			if !same(held(stays), leaves) {
				t.Fatalf("with tasks that have not ended it has %v, want %v", leaves, stays)
			}
		} else if len(leaves.tasks)+len(leaves.secrets) > 0 {
			t.Fatalf("after the end of its tasks it has %v", leaves)
		}
	})
}

// TestI6NothingBeforeTheLeafIsOfTheZone: a node that was moved is sent nothing while its leaf names
// the old zone.
func TestI6NothingBeforeTheLeafIsOfTheZone(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		v := drawView(t)
		want, refused := wanted(v, "n", "elsewhere", nil)
		if len(want.tasks)+len(want.secrets)+len(refused) != 0 {
			t.Fatalf("sends %v, refuses %v", want, refused)
		}
	})
}
