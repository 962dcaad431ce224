package state

import (
	"slices"

	"warden"
	"warden/api"
)

// writerKey identifies the service of a task by its name, so that a service which was removed and
// created again finds the tasks of its namesake.
func writerKey(t *api.Task) string { return t.GetSpec().GetZone() + "/" + t.GetServiceName() }

// Rivals returns the tasks that an exclusive task may have to wait for: the placed tasks of its
// service that have not ended, and the writers of an earlier service with its name.
func (v *View) Rivals(t *api.Task) []*api.Task { return rivals(v.txn(), t) }

func rivals(txn source, t *api.Task) []*api.Task {
	all := list[*api.Task](txn, api.Kind_KIND_TASK, byPresent, t.GetServiceId())
	for other := range each[*api.Task](txn, api.Kind_KIND_TASK, byWriter, writerKey(t)) {
		if other.GetServiceId() != t.GetServiceId() {
			all = append(all, other)
		}
	}
	return slices.DeleteFunc(all, func(other *api.Task) bool { return !other.Holds() })
}

// checkOneWriter refuses to place an exclusive task while a rival may write to one of its folders.
func checkOneWriter(x *tx, t *api.Task) error {
	if x.version() < warden.ExclusiveVersion || !t.GetSpec().GetExclusive() {
		return nil
	}
	// Without a shared folder, only the task's own node matters.
	others := list[*api.Task](x.txn, api.Kind_KIND_TASK, byNode, t.GetNodeId())
	others = slices.DeleteFunc(others, func(o *api.Task) bool { return !o.Holds() || o.GetServiceId() != t.GetServiceId() })
	if t.GetSpec().NeedsFence() {
		others = rivals(x.txn, t)
	}
	for _, other := range others {
		if folder := t.CommonFolder(other); folder != "" {
			return warden.Errorf(warden.CodeNoFit, "", "the service is exclusive, and task %s may write to %s", other.Name(), folder)
		}
	}
	return nil
}

// Fenced reports whether the placed task keeps its state when its node is down or removed, because
// an exclusive service waits for proof of the task's end. s is the task's service, or nil.
func Fenced(s *api.Service, t *api.Task) bool {
	if !t.Holds() {
		return false
	}
	// The task may be from before the update that made its service exclusive.
	isAwaited := s.GetSpec().GetTask().NeedsFence() && t.GetSpec().SharedFolder() != ""
	return t.GetSpec().NeedsFence() || isAwaited
}

// FencedByNode returns the fenced tasks of a node, which may have been removed.
func (v *View) FencedByNode(id string) []*api.Task {
	return slices.DeleteFunc(v.TasksByNode(id), func(t *api.Task) bool { return !Fenced(v.Service(t.GetServiceId()), t) })
}

// clearNode applies the operation. It skips a report about a node that has been removed, so that
// one node cannot fail a command that also carries the reports of other nodes.
func clearNode(x *tx, c *api.ClearNode) error {
	if x.version() < warden.ExclusiveVersion {
		return errUnknownOperation
	}
	node, removed := x.node(c.GetNodeId()), as[*api.Tombstone](x.find(api.Kind_KIND_TOMBSTONE, c.GetNodeId()))
	switch {
	case !c.GetOff() && node.GetStrays() != api.Strays_STRAYS_ON_NODE:
		return nil
	case c.GetFormerHost() && node.GetStrays() != api.Strays_STRAYS_ON_FORMER_HOST:
		return nil
	case node != nil:
		next := api.Shallow(node)
		next.Strays = api.Strays_STRAYS_NONE
		x.amend(api.Kind_KIND_NODE, next)
	case removed != nil:
		next := api.Shallow(removed)
		next.Strays = api.Strays_STRAYS_NONE
		x.amend(api.Kind_KIND_TOMBSTONE, next)
	default:
		return warden.Errorf(warden.CodeNotFound, "confirming that node "+warden.Clip(c.GetNodeId())+" is off", "it does not exist")
	}
	if !c.GetOff() || c.GetFormerHost() {
		return nil
	}
	for _, t := range list[*api.Task](x.txn, api.Kind_KIND_TASK, byNode, c.GetNodeId()) {
		if Fenced(x.service(t.GetServiceId()), t) {
			orphan(x, t, "an admin confirmed that its host is off")
		}
	}
	return nil
}

// clearedTarget is tx.target for a ClearNode.
func clearedTarget(x *tx, c *api.ClearNode) (Key, string) {
	key := Key{api.Kind_KIND_NODE, c.GetNodeId()}
	if !c.GetOff() {
		return key, reports
	}
	if x.before(key) == nil {
		key.Kind = api.Kind_KIND_TOMBSTONE
	}
	return key, "confirm node off"
}
