package describe

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"warden"
	"warden/api"
	"warden/internal/state/fieldrule"
	"warden/test/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

// Managers of a release write the same records for good, whatever fields the messages get. The file
// has one line for each message, with the parts in their order and with their first versions.
func TestReleasedPartsNeverChange(t *testing.T) {
	const released = warden.OldestVersion
	var got strings.Builder
	for _, list := range []parts{
		clusterParts(), nodeParts(), serviceParts(), taskParts(), containerParts(), secretParts(), versionParts(), networkParts(), volumeParts(),
	} {
		fmt.Fprint(&got, list[0].field.Parent().Name(), ":")
		for _, p := range list {
			if p.since <= released {
				got.WriteString(" " + strings.TrimSuffix(fmt.Sprint(p.name, "@", p.since), "@0"))
			}
		}
		got.WriteString("\n")
	}
	want, err := os.ReadFile("testdata/released_parts.txt")
	if err != nil || got.String() != string(want) {
		t.Errorf("the parts of apply version %d are\n%s\nwant\n%s(%v)", released, &got, want, err)
	}
}

// TestChangedSpecIsComplete changes each field of a spec, also from absent to empty.
func TestChangedSpecIsComplete(t *testing.T) {
	others := map[string][]string{"ServiceSpec.task": nil, "TaskSpec.container": nil, "TaskSpec.labels": {"container_labels"}}
	old := &api.ServiceSpec{Task: &api.TaskSpec{}}
	for _, within := range []func(*api.ServiceSpec) protoreflect.Message{
		(*api.ServiceSpec).ProtoReflect, func(s *api.ServiceSpec) protoreflect.Message { return s.Task.ProtoReflect() },
	} {
		fields := within(old).Descriptor().Fields()
		for i := range fields.Len() {
			f, next := fields.Get(i), api.Clone(old)
			switch m := within(next); {
			case f.IsMap():
				m.Mutable(f).Map().Set(protoreflect.ValueOfString("a").MapKey(), protoreflect.ValueOfString("b"))
			case f.IsList():
				m.Mutable(f).List().Append(m.NewField(f).List().NewElement())
			case f.Message() != nil:
				m.Mutable(f)
			case f.Kind() == protoreflect.StringKind:
				m.Set(f, protoreflect.ValueOfString("a"))
			default: // a number, an enum or a bool
				raw := protowire.AppendVarint(protowire.AppendTag(nil, f.Number(), protowire.VarintType), 1)
				if err := (proto.UnmarshalOptions{Merge: true}).Unmarshal(raw, m.Interface()); err != nil {
					t.Fatal(err)
				}
			}
			want, other := others[string(f.Parent().Name()+"."+f.Name())]
			if !other && fieldrule.Is(f, fieldrule.Audited) {
				want = []string{strings.TrimSuffix(string(f.Name()), "_ns")}
			}
			if got := ChangedParts(&api.Service{Spec: old}, &api.Service{Spec: next}, warden.ApplyVersion); !slices.Equal(got, want) {
				t.Errorf("ChangedParts with another %s = %q, want %q", f.FullName(), got, want)
			}
		}
	}
}

// Managers of all versions must write the same record, so a record names a new part only from the
// part's apply version on.
func TestNewPartsWaitForTheirVersion(t *testing.T) {
	old := &api.Service{Spec: &api.ServiceSpec{Task: &api.TaskSpec{}}}
	next := &api.Service{Spec: &api.ServiceSpec{Replicas: 1, DockerFields: map[string]string{"a": "b"},
		Task: &api.TaskSpec{Container: &api.Container{NoNewPrivileges: true}}}}
	for version, want := range map[uint32][]string{
		warden.AuditVersion: {"replicas"}, warden.ApplyVersion: {"replicas", "docker_fields", "no_new_privileges"},
	} {
		if got := ChangedParts(old, next, version); !slices.Equal(got, want) {
			t.Errorf("the changed parts in apply version %d = %q, want %q", version, got, want)
		}
	}
}
