package intern

import (
	"bufio"
	"encoding/binary"
	"io"
	"slices"

	"google.golang.org/protobuf/encoding/protodelim"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"warden/api"
)

// Objects returns a function that reads the next length-delimited object of a snapshot.
func Objects(r *bufio.Reader, sizeMax uint64) func() (*api.Object, error) {
	d, body := decoder{}, []byte(nil)
	return func() (*api.Object, error) {
		size, err := binary.ReadUvarint(r)
		if err != nil {
			return nil, err
		}
		if size > sizeMax {
			return nil, &protodelim.SizeTooLargeError{Size: size, MaxSize: sizeMax}
		}
		body = slices.Grow(body[:0], int(size))[:size]
		if _, err := io.ReadFull(r, body); err != nil {
			return nil, err
		}
		return d.object(body)
	}
}

// The numbers of the fields Object.task and Task.spec.
const taskField, specField = 7, 9

// decoder decodes the objects of one snapshot. It caches task specs by service ID and encoding, so
// that each is decoded once. As in Specs, only tasks of one service share a spec.
type decoder map[string]map[string]*api.TaskSpec

// object decodes b like proto.Unmarshal, and does not retain b.
func (d decoder) object(b []byte) (*api.Object, error) {
	if before, task, after := cut(b, taskField); len(before)+len(after) == 0 {
		if t := d.task(task); t != nil {
			return &api.Object{Of: &api.Object_Task{Task: t}}, nil
		}
	}
	o := &api.Object{}
	return o, proto.Unmarshal(b, o)
}

// task returns nil unless b is a valid task in which the spec occurs exactly once.
func (d decoder) task(b []byte) *api.Task {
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
	t.Spec = d[t.ServiceId][string(spec)]
	if t.Spec == nil {
		t.Spec = new(api.TaskSpec)
		if proto.Unmarshal(spec, t.Spec) != nil {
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
