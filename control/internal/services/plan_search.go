package services

import (
	"context"
	"slices"
	"sort"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"warden"
	"warden/api"
	"warden/internal/state/fieldrule"
)

// A call stops at its first refusal, and names no field. The search finds the field by leaving out
// parts of the spec until the refusal goes away. It then continues without that field to find the
// next refusal. The search therefore needs to know none of the rules.
//
// Leaving out a part must not cause a false refusal. A template may need the missing secret or
// config, and a port may need the missing network.

// Bounds of the search. Beyond them, a service gets only its first refusal, without a field.
const (
	refusalsMax   = 32       // for one service
	searchWorkMax = 32 << 20 // bytes of all specs that the searches of one call try
	tryWork       = 4 << 10  // what each try counts in addition to its spec
)

// part is a field of a service's spec, or one entry of a list.
type part struct {
	field string
	index int
}

// listParts are the lists whose entries can be left out one by one.
var listParts = []string{"ports", "task.mounts", "task.secrets", "task.configs", "task.constraints", "task.network.networks"}

// imagePart cannot be left out. Another image shows whether the image is at fault, and the search
// ends there.
var imagePart = part{field: "task.image"}

// search reports the refusals of a step, beginning with the one in o. It returns the outcome of the
// step without the refused parts, so that later steps meet the service's other ports and names.
func (p *rehearsal) search(ctx context.Context, step *api.PlanStep, o outcome, report func(error, part)) outcome {
	spec := specOf(step)
	if spec.GetTask() == nil {
		report(o.err, part{})
		return o
	}
	parts, cost := partsOf(spec), proto.Size(spec)+tryWork
	var refused []part
	try := func(also []part) outcome {
		p.work -= cost
		less := proto.CloneOf(step)
		leaveOut(specOf(less), slices.Concat(refused, also))
		return p.try(ctx, less, spec.Task)
	}
	reported := map[string]bool{}
	for o.err != nil && len(refused) < refusalsMax {
		text, at := o.err.Error(), part{}
		if p.work > 0 && ctx.Err() == nil && warden.CodeOf(o.err) != warden.CodeDenied {
			i := sort.Search(len(parts), func(i int) bool {
				err := try(parts[:i+1]).err
				return err == nil || err.Error() != text
			})
			if i < len(parts) {
				at = parts[i]
				parts = slices.Delete(parts, i, i+1)
			}
		}
		// The amount in the refusal of a quota changes with each part that is left out.
		if hint := warden.HintOf(o.err); warden.CodeOf(o.err) == warden.CodeTooLarge && hint != "" {
			text = hint
		}
		// A refused network may be the only one that is not internal.
		mayBeFalse := at.field == "ports" && warden.CodeOf(o.err) == warden.CodeInvalid &&
			slices.ContainsFunc(refused, func(p part) bool { return p.field == "task.network.networks" })
		if !reported[text] && !mayBeFalse {
			reported[text] = true
			report(o.err, at)
		}
		if at.field == "" || at == imagePart {
			break
		}
		refused = append(refused, at)
		o = try(nil)
	}
	return o
}

func specOf(step *api.PlanStep) *api.ServiceSpec {
	if r := step.GetUpdateService(); r != nil {
		return r.Spec
	}
	return step.GetCreateService().GetSpec()
}

// partsOf returns the parts of the spec.
func partsOf(spec *api.ServiceSpec) (parts []part) {
	// Where two parts contradict each other, the search names the earlier one. An order of updates
	// that does not suit the volumes is a fault of the order.
	parts = []part{{field: "update"}, {field: "rollback"}}
	for _, path := range listParts {
		m, f := fieldAt(spec, path)
		for i := range m.Get(f).List().Len() {
			parts = append(parts, part{path, i})
		}
	}
	for path := range fieldrule.DockerFields(spec) {
		if m, f := fieldAt(spec, path); m.Has(f) {
			parts = append(parts, part{field: path})
		}
	}
	if spec.Task.Identity != nil {
		parts = append(parts, part{field: "task.identity"})
	}
	if len(spec.Task.ReloadCommand) > 0 {
		parts = append(parts, part{field: "task.reload_command"})
	}
	if spec.Task.TimeoutNs != 0 {
		parts = append(parts, part{field: "task.timeout_ns"})
	}
	if spec.Schedule != nil {
		parts = append(parts, part{field: "schedule"})
	}
	if spec.Task.Makes != nil {
		parts = append(parts, part{field: "task.makes"})
	}
	if spec.Task.GetNetwork().GetMode() == api.NetworkMode_NETWORK_MODE_HOST {
		parts = append(parts, part{field: "task.network"})
	}
	return append(parts, imagePart)
}

// leaveOut removes parts from the spec.
func leaveOut(spec *api.ServiceSpec, parts []part) {
	lists := map[string]map[int]bool{}
	for _, p := range parts {
		switch {
		case p == imagePart:
			spec.Task.Image = "another"
		case p.field == "task.network":
			spec.Task.Network.Mode = api.NetworkMode_NETWORK_MODE_OWN
		case slices.Contains(listParts, p.field):
			if lists[p.field] == nil {
				lists[p.field] = map[int]bool{}
			}
			lists[p.field][p.index] = true
		default:
			m, f := fieldAt(spec, p.field)
			m.Clear(f)
		}
	}
	for path, gone := range lists {
		m, f := fieldAt(spec, path)
		list, kept := m.Mutable(f).List(), 0
		for i := range list.Len() {
			if !gone[i] {
				list.Set(kept, list.Get(i))
				kept++
			}
		}
		list.Truncate(kept)
	}
}

// fieldAt returns the field that a path names, and the message that holds it. The message is empty
// and read-only if the spec lacks it.
func fieldAt(spec *api.ServiceSpec, path string) (m protoreflect.Message, f protoreflect.FieldDescriptor) {
	m = spec.ProtoReflect()
	for name := range strings.SplitSeq(path, ".") {
		if f != nil {
			m = m.Get(f).Message()
		}
		f = m.Descriptor().Fields().ByName(protoreflect.Name(name))
	}
	return m, f
}
