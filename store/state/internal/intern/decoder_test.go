package intern

import (
	"slices"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"warden/api"
)

func encode(m proto.Message) []byte {
	b, _ := proto.Marshal(m)
	return b
}

func TestOnlyTasksOfOneServiceShareASpec(t *testing.T) {
	d := decoder{}
	spec := func(id string) *api.TaskSpec {
		o, err := d.object(encode(&api.Object{Of: &api.Object_Task{Task: &api.Task{ServiceId: id, Spec: &api.TaskSpec{Image: "web"}}}}))
		if err != nil {
			t.Fatal(err)
		}
		return o.GetTask().GetSpec()
	}
	if a, b := spec("a"), spec("a"); a != b || a.GetImage() != "web" {
		t.Errorf("the specs are %p (%v) and %p, want one spec", a, a, b)
	}
	if spec("a") == spec("b") {
		t.Error("two services share a spec")
	}
}

// TestDecoderAgreesWithProtobuf draws objects with repeated, missing and damaged fields.
func TestDecoderAgreesWithProtobuf(t *testing.T) {
	fields := rapid.SampledFrom([][]byte{
		encode(&api.Task{Id: "a"}), encode(&api.Task{Status: &api.TaskStatus{Ready: true}}), encode(&api.Task{SpecVersion: 2}),
		encode(&api.Task{Spec: &api.TaskSpec{}}), encode(&api.Task{Spec: &api.TaskSpec{Image: "web"}}),
		encode(&api.Task{Spec: &api.TaskSpec{Env: []string{"A=1"}}}),
	})
	task := rapid.Map(rapid.SliceOfN(fields, 0, 4), func(all [][]byte) []byte {
		return protowire.AppendBytes(protowire.AppendTag(nil, taskField, protowire.BytesType), slices.Concat(all...))
	})
	rapid.Check(t, func(t *rapid.T) {
		d := decoder{}
		for range 30 {
			b := slices.Concat(rapid.SliceOfN(task, 1, 2).Draw(t, "tasks")...)
			if rapid.Bool().Draw(t, "damaged") {
				b[rapid.IntRange(0, len(b)-1).Draw(t, "at")] = rapid.Byte().Draw(t, "byte")
			}
			want, buffer := &api.Object{}, slices.Clone(b)
			wantErr := proto.Unmarshal(b, want)
			got, err := d.object(buffer)
			clear(buffer)
			if (err == nil) != (wantErr == nil) || err == nil && !proto.Equal(got, want) {
				t.Fatalf("object(%x) = %v, %v, want %v, %v", b, got, err, want, wantErr)
			}
		}
	})
}
