package zoneview

import (
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"warden/api"
	"warden/internal/state/fieldrule"
)

// shown returns a copy of m with only the public fields, except for the field named skip. The copy
// shares lists and maps of plain values with m.
func shown[M proto.Message](m M, skip protoreflect.Name) M {
	return copyShown(m.ProtoReflect(), skip).Interface().(M)
}

func copyShown(m protoreflect.Message, skip protoreflect.Name) protoreflect.Message {
	out := m.New()
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case f.Name() == skip || !fieldrule.Is(f, fieldrule.Public):
		case f.Message() == nil || f.IsMap() && f.MapValue().Message() == nil:
			out.Set(f, v)
		case f.IsList():
			list := out.Mutable(f).List()
			for i := range v.List().Len() {
				list.Append(protoreflect.ValueOfMessage(copyShown(v.List().Get(i).Message(), "")))
			}
		case !f.IsMap():
			out.Set(f, protoreflect.ValueOfMessage(copyShown(v.Message(), "")))
		}
		return true
	})
	return out
}

// Service returns a service as a view shows it.
func Service(s *api.Service) *api.Service { return shown(s, "") }

// TaskSpec returns a task's spec as a view shows it.
func TaskSpec(s *api.TaskSpec) *api.TaskSpec { return shown(s, "") }

// Task returns a task as a view shows it. spec is a result of TaskSpec, which many tasks can share.
//
// Proxies send traffic to every task in the state running. A task that does not accept connections
// or is bypassed is therefore shown as starting.
func Task(t *api.Task, spec *api.TaskSpec) *api.Task {
	out := shown(t, "spec")
	out.Spec = spec
	if status := out.Status; status != nil {
		if status.State == api.TaskState_TASK_RUNNING && t.GetDesiredState() == api.TaskState_TASK_RUNNING && !t.Routed() {
			status.State = api.TaskState_TASK_STARTING
		}
		status.Message = status.State.Word()
		if t.GetStatus().GetError() != "" {
			status.Error = "the read-only API does not show the reason"
		}
	}
	return out
}

// Node returns a node as a view shows it.
func Node(n *api.Node) *api.Node { return shown(n, "") }

// NodeState returns the leader's knowledge of a node as a view shows it.
func NodeState(s *api.NodeState) *api.NodeState { return shown(s, "") }

// Network returns a network as the view of one of its zones shows it.
func Network(n *api.Network, zone string) *api.Network {
	out := shown(n, "")
	out.Zones = []string{zone}
	return out
}
