package zoneview

import (
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"warden/api"
)

// table holds the lines of a view. It is not safe for concurrent use.
type table struct {
	lines map[api.Kind]map[string]*api.Line // by kind and ID
	tasks map[string]map[string]*api.Line   // by the IDs of service and task
}

func newTable() *table {
	return &table{lines: map[api.Kind]map[string]*api.Line{}, tasks: map[string]map[string]*api.Line{}}
}

func (t *table) get(key Key) *api.Line { return t.lines[key.Kind][key.ID] }

// put adds or replaces a line, and returns the line that it replaced, or nil.
func (t *table) put(line *api.Line) (old *api.Line) {
	key := KeyOf(line)
	old = t.remove(key)
	if task := line.Object.GetTask(); task != nil {
		// Most tasks have the spec of their service, which then needs memory only once.
		spec := t.get(Key{api.Kind_KIND_SERVICE, task.ServiceId}).GetObject().GetService().GetSpec().GetTask()
		if spec != task.Spec && proto.Equal(spec, task.Spec) {
			line = withSpec(line, spec)
		}
		putIn(t.tasks, task.ServiceId, key.ID, line)
	}
	putIn(t.lines, key.Kind, key.ID, line)
	return old
}

func putIn[K comparable](m map[K]map[string]*api.Line, group K, id string, line *api.Line) {
	if m[group] == nil {
		m[group] = map[string]*api.Line{}
	}
	m[group][id] = line
}

// remove deletes a line and returns it, or nil.
func (t *table) remove(key Key) *api.Line {
	old := t.get(key)
	delete(t.lines[key.Kind], key.ID)
	if task := old.GetObject().GetTask(); task != nil {
		if delete(t.tasks[task.ServiceId], key.ID); len(t.tasks[task.ServiceId]) == 0 {
			delete(t.tasks, task.ServiceId)
		}
	}
	return old
}

// find returns the lines that a request asks for, unordered.
func (t *table) find(r *api.BrowseRequest) (found []*api.Line) {
	all := t.lines[r.GetKind()]
	switch {
	case r.GetReference() != "":
		return referenced(all, r.GetKind(), r.GetReference())
	case len(r.GetServices()) == 0:
		found = slices.AppendSeq(make([]*api.Line, 0, len(all)), maps.Values(all))
	default:
		for id := range setOf(r.GetServices()) {
			if r.GetKind() == api.Kind_KIND_TASK {
				found = slices.AppendSeq(found, maps.Values(t.tasks[id]))
			} else if line := all[id]; line != nil {
				found = append(found, line)
			}
		}
	}
	if nodes := setOf(r.GetNodes()); len(nodes) > 0 {
		found = slices.DeleteFunc(found, func(line *api.Line) bool { return !nodes[line.Object.GetTask().GetNodeId()] })
	}
	return found
}

func setOf(ids []string) map[string]bool {
	set := make(map[string]bool, len(ids))
	for _, id := range ids {
		set[id] = true
	}
	return set
}

// referenced returns the lines that ref names; see api.BrowseRequest.Reference.
func referenced(all map[string]*api.Line, kind api.Kind, ref string) []*api.Line {
	if line := all[ref]; line != nil {
		return []*api.Line{line}
	}
	var named, prefixed []*api.Line
	for id, line := range all {
		if name := nameOf(line); name == ref || kind == api.Kind_KIND_NODE && strings.EqualFold(name, ref) {
			named = append(named, line)
		} else if strings.HasPrefix(id, ref) {
			prefixed = append(prefixed, line)
		}
	}
	if len(named) > 0 {
		return named
	}
	return prefixed
}
