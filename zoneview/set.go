package zoneview

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
)

// SetBytes is the size at which a set is full. Its last line may exceed that size, and the set
// still stays below warden.MessageMax.
const SetBytes = 256 << 10

// Pack puts lines into the set until the set is full, and returns the other lines. Consecutive
// tasks that share a spec send it once, so lines should be in the order of Compare.
func Pack(set *api.ViewSet, lines []*api.Line) (rest []*api.Line) {
	var spec *api.TaskSpec
	for size := proto.Size(set); len(lines) > 0 && size < SetBytes; lines = lines[1:] {
		line := lines[0]
		if t := line.GetObject().GetTask(); t != nil && t.Spec == spec {
			line = withSpec(line, nil)
		} else if t != nil {
			spec = t.Spec
		}
		set.Put, size = append(set.Put, line), size+proto.Size(line)
	}
	return lines
}

// withSpec returns a copy of a task's line with another spec.
func withSpec(line *api.Line, spec *api.TaskSpec) *api.Line {
	t := api.Shallow(line.Object.GetTask())
	t.Spec = spec
	return &api.Line{Object: &api.Object{Of: &api.Object_Task{Task: t}}, Hostname: line.Hostname, Current: line.Current}
}

// unpack is the inverse of Pack. It refuses a set with anything that does not belong in the view
// of the zone. Errors: CodeWrongZone, CodeInvalid.
func unpack(set *api.ViewSet, zone string) ([]*api.Line, error) {
	if set.GetZone() != zone {
		return nil, warden.Errorf(warden.CodeWrongZone, "", "the view is of zone %q, and this node is in zone %q", warden.Clip(set.GetZone()), zone)
	}
	lines := slices.Clone(set.GetPut())
	var spec *api.TaskSpec
	for i, line := range lines {
		key, o := KeyOf(line), line.GetObject()
		if !warden.ValidID(key.ID) {
			return nil, warden.Errorf(warden.CodeInvalid, "", "a record is no service, task, node or network with a valid ID")
		}
		if t := o.GetTask(); t != nil && t.Spec == nil {
			lines[i] = withSpec(line, spec)
		} else if t != nil {
			spec = t.Spec
		}
		if !InZone(lines[i].Object, zone) {
			return nil, warden.Errorf(warden.CodeWrongZone, "", "record %s is not in zone %q", key.ID, zone)
		}
	}
	return lines, nil
}

// InZone reports whether the view of the zone has the record.
func InZone(o *api.Object, zone string) bool {
	switch o := o.GetOf().(type) {
	case *api.Object_Service:
		return o.Service.GetSpec().GetTask().GetZone() == zone
	case *api.Object_Task:
		return o.Task.GetSpec().GetZone() == zone
	case *api.Object_Node:
		return o.Node.GetZone() == zone
	case *api.Object_Network:
		return slices.Contains(o.Network.GetZones(), zone)
	}
	return false
}
