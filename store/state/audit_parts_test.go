package state

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"warden/api"
)

// TestPartsAreComplete fails for a new field until someone has decided whether an audit record
// names its change. A record may do so only from the field's apply version on.
func TestPartsAreComplete(t *testing.T) {
	for _, c := range []struct {
		listed parts
		others string // fields that never change, follow a listed field, or are described elsewhere
	}{
		{clusterParts, "id meta backup_recipients restore leaf_ttl_changed_ns unlock_key_id unlock_shares keyset_generation dek_changed_ns"},
		{nodeParts, "id meta restored had_identity token_id join_key_hash leaf_not_before_ns leaf_not_after_ns leaf_role leaf_zone leaf_generation leaf_dek_generation"},
		{containerParts, ""},
		{secretParts, "id meta name config author"},
		{versionParts, "id meta secret_id version size_bytes config data"},
		{networkParts, "id meta name internal subnet deployer_subnet attachable options"},
		{volumeParts, "id meta name node_id fresh confirmed"},
	} {
		fields := c.listed[0].ContainingMessage().Fields()
		for i := range fields.Len() {
			if f := fields.Get(i); slices.Contains(c.listed, f) == slices.Contains(strings.Fields(c.others), string(f.Name())) {
				t.Errorf("the field %s must be in exactly one of the two lists", f.FullName())
			}
		}
	}
}

// TestChangedSpecIsComplete is like TestPartsAreComplete, for the spec of a service.
func TestChangedSpecIsComplete(t *testing.T) {
	others := map[string][]string{"ServiceSpec.task": nil, "TaskSpec.container": nil, "TaskSpec.service_labels": nil, "TaskSpec.labels": {"container_labels"}}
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
			if !other {
				want = []string{strings.TrimSuffix(string(f.Name()), "_ns")}
			}
			if got := changedSpec(old, next); !slices.Equal(got, want) {
				t.Errorf("changedSpec with another %s = %q, want %q", f.FullName(), got, want)
			}
		}
	}
}

// TestAuditWords holds the words that audit records share with the output of wardenctl. If that
// output needs other words, the records must keep these.
func TestAuditWords(t *testing.T) {
	var got strings.Builder
	for n := range int32(8) {
		fmt.Fprintln(&got, strings.Join([]string{api.Role(n).Word(), api.Availability(n).Word(), api.UpdateState(n).Word(),
			api.PlacementStrategy(n).Word(), api.Confinement(n).Word(), api.Protocol(n).Word()}, ","))
	}
	for _, kind := range kinds {
		fmt.Fprint(&got, Noun(kind), ",")
	}
	const want = `unspecified,unspecified,unspecified,,strict,
worker,active,updating,spread,strict,tcp
manager,pause,paused,binpack,ordinary,udp
unspecified,drain,completed,random,3,
unspecified,unspecified,rollback_started,,4,
unspecified,unspecified,rollback_paused,,5,
unspecified,unspecified,rollback_completed,,6,
unspecified,unspecified,unspecified,,7,
cluster,node,tombstone,zone,token,service,task,secret,secret version,exposure,network,address block,config,config version,volume,operator,charter item,`
	if got.String() != want {
		t.Errorf("the words are\n%s\nwant\n%s", &got, want)
	}
}
