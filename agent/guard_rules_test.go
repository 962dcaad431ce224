package agent_test

import (
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"warden/agent"
	"warden/api"
	"warden/internal/state/fieldrule"
)

// closedCalls lists the calls that a guarded node refuses. agent.GuardedCalls lists the others.
const closedCalls = "Exec Signal DeleteVolume Collect Push"

// TestEveryMessageHasARule walks each call that a node serves, the grant of a join, and a spec.
func TestEveryMessageHasARule(t *testing.T) {
	seen := map[protoreflect.Name]bool{}
	var walk func(protoreflect.MessageDescriptor)
	walk = func(m protoreflect.MessageDescriptor) {
		if m == nil || m.IsMapEntry() || seen[m.Name()] {
			return
		}
		seen[m.Name()] = true
		for i := range m.Fields().Len() {
			if f := m.Fields().Get(i); !fieldrule.Is(f, fieldrule.Signed|fieldrule.Checked|fieldrule.Obeyed|fieldrule.Ignored) {
				t.Errorf("the field %s has no rule for guarded nodes", f.FullName())
			} else if !fieldrule.Is(f, fieldrule.Ignored) {
				walk(f.Message())
			}
		}
	}
	for _, service := range []protoreflect.ServiceDescriptor{api.File_node_proto.Services().ByName("Session"), api.File_view_proto.Services().ByName("ZoneView")} {
		for i := range service.Methods().Len() {
			m := service.Methods().Get(i)
			open := slices.Contains(agent.GuardedCalls, "/"+string(service.FullName())+"/"+string(m.Name()))
			if open == slices.Contains(strings.Fields(closedCalls), string(m.Name())) {
				t.Errorf("the call %s must be either open or closed on guarded nodes", m.FullName())
			} else if open {
				walk(m.Input())
			}
		}
	}
	walk((&api.JoinGrant{}).ProtoReflect().Descriptor())
	walk((&api.ServiceSpec{}).ProtoReflect().Descriptor())
}

// TestOnlyTheListedFieldsOfATaskCount changes each field of an honest task in turn. If the field is
// signed or ignored, the node refuses the task or builds the same record as before.
func TestOnlyTheListedFieldsOfATaskCount(t *testing.T) {
	g := newGuarded(t)
	spec, _ := g.withSecret("web", "true")
	g.sendCharter()
	honest := taskOf(spec)
	want, err := g.Vet(honest)
	g.must(err)
	var walk func(path []protoreflect.FieldDescriptor, m protoreflect.MessageDescriptor)
	walk = func(path []protoreflect.FieldDescriptor, m protoreflect.MessageDescriptor) {
		for i := range m.Fields().Len() {
			f := m.Fields().Get(i)
			if fieldrule.Is(f, fieldrule.Obeyed|fieldrule.Checked) {
				continue
			}
			here, claimed := append(slices.Clip(path), f), api.Clone(honest)
			if f.Message() != nil && !f.IsMap() {
				walk(here, f.Message())
				continue
			}
			alter(claimed.ProtoReflect(), here)
			if got, err := g.Vet(claimed); proto.Equal(claimed, honest) || err == nil && !proto.Equal(got, want) {
				t.Errorf("with another %s, the node's record is %v, want %v", f.FullName(), got, want)
			}
		}
	}
	walk(nil, honest.ProtoReflect().Descriptor())
}

// alter gives the field at the end of the path another value.
func alter(m protoreflect.Message, path []protoreflect.FieldDescriptor) {
	other := func(old protoreflect.Value) protoreflect.Value {
		switch v := old.Interface().(type) {
		case bool:
			return protoreflect.ValueOf(!v)
		case string:
			return protoreflect.ValueOf(v + "x")
		case int64:
			return protoreflect.ValueOf(v + 1)
		case uint32:
			return protoreflect.ValueOf(v + 1)
		case uint64:
			return protoreflect.ValueOf(v + 1)
		}
		return protoreflect.ValueOf(old.Enum() + 1)
	}
	switch f := path[0]; {
	case f.IsMap():
		all := m.Mutable(f).Map()
		all.Set(protoreflect.ValueOf("key").MapKey(), other(all.NewValue()))
	case f.IsList() && f.Message() == nil:
		all := m.Mutable(f).List()
		all.Append(other(all.NewElement()))
	case f.IsList():
		all := m.Mutable(f).List()
		if all.Len() == 0 {
			all.AppendMutable()
		}
		alter(all.Get(0).Message(), path[1:])
	case f.Message() != nil:
		alter(m.Mutable(f).Message(), path[1:])
	default:
		m.Set(f, other(m.Get(f)))
	}
}
