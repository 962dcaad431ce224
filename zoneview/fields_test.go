package zoneview

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"warden/api"
)

// canaries fills each text and each byte string below m with its own name, as in <Task.id>, and
// gives m an unknown field.
func canaries[M proto.Message](m M) M {
	var fill func(protoreflect.Message)
	fill = func(m protoreflect.Message) {
		m.SetUnknown([]byte("\xfa\x7f\x0d<Any.unknown>"))
		for i := range m.Descriptor().Fields().Len() {
			f := m.Descriptor().Fields().Get(i)
			name := "<" + string(m.Descriptor().Name()) + "." + string(f.Name()) + ">"
			var v protoreflect.Value
			switch {
			case f.IsMap():
				m.Mutable(f).Map().Set(protoreflect.ValueOf(name).MapKey(), m.Mutable(f).Map().NewValue())
			case f.Message() != nil && f.IsList():
				fill(m.Mutable(f).List().AppendMutable().Message())
			case f.Message() != nil:
				fill(m.Mutable(f).Message())
			case f.Kind() == protoreflect.StringKind:
				v = protoreflect.ValueOf(name)
			case f.Kind() == protoreflect.BytesKind:
				v = protoreflect.ValueOf([]byte(name))
			}
			if v.IsValid() && f.IsList() {
				m.Mutable(f).List().Append(v)
			} else if v.IsValid() {
				m.Set(f, v)
			}
		}
	}
	fill(m.ProtoReflect())
	return m
}

// TestOnlyTheseTextsAreShown lists every text that a task can read.
func TestOnlyTheseTextsAreShown(t *testing.T) {
	task := canaries(&api.Task{})
	before := proto.CloneOf(task)
	var got []string
	for _, m := range []proto.Message{Service(canaries(&api.Service{})), Task(task, TaskSpec(task.Spec)), Node(canaries(&api.Node{})),
		NodeState(canaries(&api.NodeState{})), Network(canaries(&api.Network{}), "own")} {
		b, err := proto.Marshal(m)
		if err != nil {
			t.Fatal(err)
		}
		got = append(got, regexp.MustCompile(`<\w+\.\w+>`).FindAllString(string(b), -1)...)
	}
	want := strings.Fields(`<Container.hostname> <ImagePlatforms.image> <ImagePlatforms.names>
		<Network.id> <Network.labels> <Network.name> <Network.subnet> <NetworkAttachment.aliases> <NetworkAttachment.network_id> <NetworkAttachment.network_name>
		<Node.address> <Node.hostname> <Node.id> <Node.ip> <Node.labels> <Node.zone>
		<NodeDescription.arch> <NodeDescription.arch_variant> <NodeDescription.engine_labels> <NodeDescription.generic_resources>
		<NodeDescription.hostname> <NodeDescription.os> <NodeDescription.version> <NodeState.node_id> <NodeState.raft>
		<Placement.spreads> <Resources.generic> <Schedule.cron> <Schedule.time_zone> <Service.id> <ServiceSpec.labels> <ServiceSpec.name>
		<Task.address> <Task.id> <Task.node_id> <Task.only_node> <Task.service_id> <Task.service_name>
		<TaskSpec.constraints> <TaskSpec.image> <TaskSpec.labels> <TaskSpec.zone> <VirtualIP.address> <VirtualIP.network_id>`)
	slices.Sort(got)
	if slices.Sort(want); !slices.Equal(slices.Compact(got), want) {
		t.Errorf("a view shows %q, want %q", slices.Compact(got), want)
	}
	if !proto.Equal(task, before) {
		t.Errorf("Task() changed the record to %s", prototext.Format(task))
	}
}

func TestOnlyReadyTasksRun(t *testing.T) {
	const running, starting = api.TaskState_TASK_RUNNING, api.TaskState_TASK_STARTING
	own := &api.TaskSpec{Network: &api.TaskNetwork{Mode: api.NetworkMode_NETWORK_MODE_OWN}}
	for _, c := range []struct {
		task *api.Task
		want api.TaskState
	}{
		{&api.Task{DesiredState: running, Spec: own, Status: &api.TaskStatus{State: running, Ready: true}}, running},
		{&api.Task{DesiredState: running, Spec: own, Status: &api.TaskStatus{State: running}}, starting},
		{&api.Task{DesiredState: running, Spec: own, Status: &api.TaskStatus{State: running, Ready: true, Health: api.Health_HEALTH_UNHEALTHY}}, starting},
		{&api.Task{DesiredState: running, Spec: &api.TaskSpec{Image: "host"}, Status: &api.TaskStatus{State: running}}, running},
		// Proxies skip this task because of its desired state.
		{&api.Task{DesiredState: api.TaskState_TASK_SHUTDOWN, Spec: own, Status: &api.TaskStatus{State: running}}, running},
	} {
		if got := Task(c.task, TaskSpec(c.task.Spec)); got.Status.State != c.want || got.DesiredState != c.task.DesiredState {
			t.Errorf("Task(%v) = %v, want the state %s", c.task, got, c.want)
		}
	}
}
