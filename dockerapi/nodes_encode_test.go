package dockerapi

import (
	"bytes"
	"encoding/json"
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"

	"warden"
	"warden/api"
	"warden/dockerspec"
	"warden/store"
	"warden/store/storetest"
)

func TestNodesAreEncodedAgainOnlyAfterAChange(t *testing.T) {
	var encoder nodeEncoder
	n, state, cluster := storetest.Manager(warden.NewID()), &api.NodeState{Raft: "voter"}, &api.Cluster{}
	n.NextZone = "pci"
	encode := func(after string) *encodedNode {
		t.Helper()
		got, err := encoder.encode([]*api.Line{{Object: store.Wrap(n), Node: state}}, api.Clone(cluster))
		if want, _ := json.Marshal(dockerspec.FormatNode(n, state, nil)); err != nil || !bytes.Equal(got[0].json, want) {
			t.Fatalf("encode after %s = %s, %v; want %s", after, got[0].json, err, want)
		}
		return got[0]
	}
	first := encode("the start")
	if encode("no change") != first {
		t.Error("a node without a change was encoded again")
	}
	if cluster.IssuingGeneration++; encode("a new CA") == first {
		t.Error("a node was not encoded again for a new CA")
	}
	n = api.Shallow(n)
	n.Hostname = "renamed"
	encode("a new record")
	m := state.ProtoReflect()
	values := map[protoreflect.Kind]any{protoreflect.StringKind: "x", protoreflect.BoolKind: true, protoreflect.EnumKind: protoreflect.EnumNumber(2), protoreflect.Uint32Kind: uint32(2)}
	for i, fields := 0, m.Descriptor().Fields(); i < fields.Len(); i++ {
		if f := fields.Get(i); !f.IsList() && values[f.Kind()] != nil {
			m.Set(f, protoreflect.ValueOf(values[f.Kind()]))
			encode("setting " + string(f.Name()))
			m.Clear(f)
			encode("clearing " + string(f.Name()))
		}
	}
}
