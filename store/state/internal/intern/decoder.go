package intern

import (
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"warden/api"
)

// The numbers of the fields Object.task and Task.spec.
const taskField, specField = 7, 9

// Decoder decodes the objects of one snapshot. It caches task specs by service ID and encoding, so
// that each is decoded once. The rules check only one task for each shared spec, so two services
// must never share a spec.
type Decoder map[string]map[string]*api.TaskSpec

// Object decodes b like proto.Unmarshal, and does not retain b.
func (d Decoder) Object(b []byte) (*api.Object, error) {
	if before, task, after := cut(b, taskField); len(before)+len(after) == 0 {
		if t := d.task(task); t != nil {
			return &api.Object{Of: &api.Object_Task{Task: t}}, nil
		}
	}
	o := &api.Object{}
	return o, proto.Unmarshal(b, o)
}

// task returns nil unless b is a valid task in which the spec occurs exactly once.
func (d Decoder) task(b []byte) *api.Task {
	before, spec, after := cut(b, specField)
	if spec == nil {
		return nil
	}
	t, merge := &api.Task{}, proto.UnmarshalOptions{Merge: true}
	if merge.Unmarshal(before, t) != nil || merge.Unmarshal(after, t) != nil || t.Spec != nil {
		return nil
	}
	if d[t.ServiceId] == nil {
		d[t.ServiceId] = map[string]*api.TaskSpec{}
	}
	if t.Spec = d[t.ServiceId][string(spec)]; t.Spec == nil {
		if t.Spec = new(api.TaskSpec); proto.Unmarshal(spec, t.Spec) != nil {
			return nil
		}
		d[t.ServiceId][string(spec)] = t.Spec
	}
	return t
}

// cut splits an encoded message around the first length-delimited field with this number. It
// returns nothing if there is no such field.
func cut(message []byte, field protowire.Number) (before, value, after []byte) {
	for rest := message; ; {
		number, kind, size := protowire.ConsumeField(rest)
		if size < 0 {
			return nil, nil, nil
		}
		if number == field && kind == protowire.BytesType {
			_, _, tag := protowire.ConsumeTag(rest)
			value, _ = protowire.ConsumeBytes(rest[tag:])
			return message[:len(message)-len(rest)], value, rest[size:]
		}
		rest = rest[size:]
	}
}
