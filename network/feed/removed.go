package feed

import "warden/api"

// A network can be removed while its last tasks stop. Its scope then stays until these tasks have
// ended, together with the network's record, so that the tasks can still reach what they could
// reach before.

// standIn gives each removed network of the task a record, unless the scope still has one. A scope
// lacks the record if this manager started after the removal. The network may have been internal,
// and a node would open the way out for a network without a record, so the stand-in is internal.
func (w *world) standIn(v view, t *api.Task) {
	for _, a := range t.GetSpec().GetNetwork().GetNetworks() {
		id, record := a.GetNetworkId(), name{aNetwork, ""}
		if w.scope(id).entries[record] == nil && v.Network(id) == nil {
			w.put(id, record, &api.Network{Id: id, Name: a.GetNetworkName(), Internal: true})
		}
	}
}

// hasTasks reports whether the scope lists a task.
func (s *scope) hasTasks() bool {
	for n := range s.entries {
		if n.kind == aTask {
			return true
		}
	}
	return false
}
