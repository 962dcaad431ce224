package feed

import (
	"cmp"
	"slices"
	"strings"

	"warden/api"
	"warden/network"
)

// backend is one version of a task with published ports.
type backend struct {
	key      uint32
	outdated bool // the task has a newer version, or has ended
	// With these fields, a pass over all tasks need not read each entry.
	ready     bool
	hasClosed bool // see closed
	hasRun    bool // false for a task that cannot have had a connection yet

	node  string
	entry *api.TaskEndpoint
	// encode sets the fields below.
	field, removal []byte
	sum            network.Sum
}

func (b *backend) encode() *backend {
	if b.field == nil {
		n := name{aTask, b.entry.TaskId}
		b.field, b.removal = entryField(n, b.entry), entryField(n, nil)
		b.sum.Toggle(b.entry)
	}
	return b
}

// variant returns a copy of b with a changed entry.
func (b *backend) variant(change func(*api.TaskEndpoint)) *backend {
	other := &backend{key: b.key, node: b.node, entry: api.Shallow(b.entry)}
	change(other.entry)
	return other.encode()
}

// compare defines the order of all lists of backends.
func (b *backend) compare(o *backend) int {
	if b == o {
		return 0
	}
	if b.key != o.key {
		return cmp.Compare(b.key, o.key)
	}
	return strings.Compare(b.entry.TaskId, o.entry.TaskId)
}

// zip walks two ordered lists. It calls f once for each task, with nil for a list that lacks it.
func zip(a, b []*backend, f func(inA, inB *backend)) {
	for len(a)+len(b) > 0 {
		order := cmp.Compare(len(b), len(a))
		if len(a) > 0 && len(b) > 0 {
			order = a[0].compare(b[0])
		}
		var inA, inB *backend
		if order <= 0 {
			inA, a = a[0], a[1:]
		}
		if order >= 0 {
			inB, b = b[0], b[1:]
		}
		f(inA, inB)
	}
}

// union merges two ordered lists into a new one. For a task in both, it takes the version in a.
func union(a, b []*backend) []*backend {
	all := make([]*backend, 0, len(a)+len(b))
	zip(a, b, func(inA, inB *backend) { all = append(all, cmp.Or(inA, inB)) })
	return all
}

// list is an ordered list of tasks. It is immutable, so that comparing two pointers is enough to
// find that nothing has changed.
type list struct {
	tasks   []*backend
	changes int // how many tasks have changed in this list and in those that it has replaced
}

func (l *list) get() []*backend {
	if l == nil {
		return nil
	}
	return l.tasks
}

// compare calls f for each task that differs between two lists, with nil for a list that lacks it.
func (l *list) compare(next *list, f func(old, next *backend)) {
	if l == next {
		return
	}
	zip(l.get(), next.get(), func(a, b *backend) {
		if a != b && (a == nil || b == nil || a.sum != b.sum) {
			f(a, b)
		}
	})
}

// with returns l if it has exactly these tasks, and otherwise its successor.
func (l *list) with(tasks []*backend) *list {
	changes := 0
	l.compare(&list{tasks: tasks}, func(_, _ *backend) { changes++ })
	if l == nil {
		l = &list{}
	}
	if changes == 0 {
		return l
	}
	return &list{slices.Clone(tasks), l.changes + changes}
}

// updated returns a successor of l with the added tasks, and without outdated ones. It returns l
// if nothing changes.
func (l *list) updated(added []*backend) *list {
	isOutdated := func(b *backend) bool { return b.outdated }
	added = slices.DeleteFunc(added, isOutdated)
	slices.SortFunc(added, (*backend).compare)
	if l != nil && len(added) == 0 && !slices.ContainsFunc(l.tasks, isOutdated) {
		return l
	}
	next := &list{slices.DeleteFunc(union(added, l.get()), isOutdated), len(added)}
	if l != nil {
		next.changes += l.changes
	}
	return next
}
