package fuzz_test

import (
	"context"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/store"
	"warden/zoneview"
)

// FuzzViewSet: whatever two sets a manager sends, a node's copy holds only records of its zone, and
// the sets that it stores give the next daemon the same view.
func FuzzViewSet(f *testing.F) {
	id := strings.Repeat("a", warden.IDLength)
	spec := &api.TaskSpec{Zone: "own"}
	encode := func(set *api.ViewSet, records ...store.Record) []byte {
		for _, r := range records {
			set.Put = append(set.Put, &api.Line{Object: store.Wrap(r)})
		}
		b, err := proto.Marshal(set)
		if err != nil {
			f.Fatal(err)
		}
		return b
	}
	whole := encode(&api.ViewSet{Zone: "own", Begins: true, Completes: true}, &api.Service{Id: id, Spec: &api.ServiceSpec{Task: spec}},
		&api.Task{Id: id, ServiceId: id, Spec: spec}, &api.Task{Id: "b" + id[1:]}, &api.Node{Id: id, Zone: "own"})
	f.Add(whole, encode(&api.ViewSet{Zone: "own", Remove: []*api.ViewKey{{Kind: api.Kind_KIND_TASK, Id: id}}}))
	f.Add(whole, encode(&api.ViewSet{Zone: "own"}, &api.Network{Id: id, Zones: []string{"other"}}))
	atOnce, cancel := context.WithCancel(context.Background())
	cancel()
	lines := func(c *zoneview.Copy) *api.BrowseReply {
		all := &api.BrowseReply{}
		for kind := range api.Kind(len(api.Kind_name)) {
			for line, err := range c.Browse(atOnce, &api.BrowseRequest{Kind: kind}) {
				if err == nil {
					all.Lines = append(all.Lines, &api.Line{Object: line.Object})
				}
			}
		}
		return all
	}
	f.Fuzz(func(t *testing.T, first, second []byte) {
		var c, next zoneview.Copy
		for _, b := range [][]byte{first, second} {
			if set := new(api.ViewSet); proto.Unmarshal(b, set) == nil {
				_ = c.Apply(set, "own")
			}
		}
		for _, line := range lines(&c).Lines {
			if !zoneview.InZone(line.Object, "own") {
				t.Fatalf("the view has %v", line)
			}
		}
		for _, set := range c.Sets("own") {
			if err := next.Apply(set, "own"); err != nil {
				t.Fatalf("Apply(a stored set) = %v", err)
			}
		}
		if got, want := lines(&next), lines(&c); !proto.Equal(got, want) {
			t.Fatalf("the next daemon has %v, want %v", got, want)
		}
	})
}
