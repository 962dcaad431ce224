// Package zoneview defines the view of a zone: its services, tasks, nodes and networks, as the
// zone's tasks may read them through the read-only API. It also holds a node's copy of that view.
//
// Package zoneview/feed computes the view on managers, and package readapi serves it to tasks. The
// protocol is defined in api/view.proto.
//
// Invariants:
//   - The view has only the fields that api/*.proto marks as public, and only records of one zone.
//   - A copy never answers from a view that has arrived in part.
//   - The lines of a view are shared and never changed.
package zoneview

import (
	"cmp"
	"strings"

	"warden/api"
)

// Key identifies a record of a view.
type Key struct {
	Kind api.Kind
	ID   string
}

// KeyOf returns the key of a line, or the zero Key if a view cannot have such a line.
func KeyOf(line *api.Line) Key {
	switch o := line.GetObject().GetOf().(type) {
	case *api.Object_Service:
		return Key{api.Kind_KIND_SERVICE, o.Service.GetId()}
	case *api.Object_Task:
		return Key{api.Kind_KIND_TASK, o.Task.GetId()}
	case *api.Object_Node:
		return Key{api.Kind_KIND_NODE, o.Node.GetId()}
	case *api.Object_Network:
		return Key{api.Kind_KIND_NETWORK, o.Network.GetId()}
	}
	return Key{}
}

// nameOf returns the name by which clients refer to a record. A task has none.
func nameOf(line *api.Line) string {
	o := line.GetObject()
	return cmp.Or(o.GetService().GetSpec().GetName(), o.GetNode().GetHostname(), o.GetNetwork().GetName())
}

// Compare orders lines by kind, and then as the managers order their lists.
func Compare(a, b *api.Line) int {
	if s, t := a.GetObject().GetTask(), b.GetObject().GetTask(); s != nil && t != nil {
		return api.CompareTasks(s, t)
	}
	k, l := KeyOf(a), KeyOf(b)
	return cmp.Or(cmp.Compare(k.Kind, l.Kind), strings.Compare(nameOf(a), nameOf(b)), strings.Compare(k.ID, l.ID))
}
