package names

import (
	"warden"
	"warden/api"
	"warden/network"
)

// changes returns the entries that d lists, as far as DNS needs them. The set has no peers, and so
// no keys. The cost depends on the size of d.
func changes(state *network.State, d network.Delta) *api.NetworkSet {
	set := &api.NetworkSet{}
	if d.Settings {
		set.Settings = &api.NetworkSettings{Pools: state.Settings.GetPools()}
	}
	scopes := map[string]*api.NetworkScope{}
	// add adds a network to the set, and reports whether the network exists.
	add := func(id string) bool {
		scope := state.Scopes[id]
		if scopes[id] == nil && warden.ValidID(id) { // only the scopes of networks have a valid ID
			scopes[id] = &api.NetworkScope{Id: id, Dropped: scope == nil}
			if scope != nil {
				scopes[id].Network = &api.Network{Name: scope.Network.GetName(), Internal: scope.Network == nil || scope.Network.GetInternal()}
			}
			set.Scopes = append(set.Scopes, scopes[id])
		}
		return scopes[id] != nil && scope != nil
	}
	for _, id := range d.Networks {
		add(id)
	}
	for _, e := range d.Services {
		if add(e.Scope) {
			note(&scopes[e.Scope].PutServices, &scopes[e.Scope].RemoveServices, state.Scopes[e.Scope].Services, e.ID)
		}
	}
	for _, e := range d.Tasks {
		if add(e.Scope) {
			note(&scopes[e.Scope].PutTasks, &scopes[e.Scope].RemoveTasks, state.Scopes[e.Scope].Tasks, e.ID)
		}
	}
	return set
}

// note appends an entry to put, or its ID to remove if the entry does not exist.
func note[T any](put *[]*T, remove *[]string, entries map[string]*T, id string) {
	if e := entries[id]; e != nil {
		*put = append(*put, e)
	} else {
		*remove = append(*remove, id)
	}
}

// mirror applies a result of the function changes to a copy of the state, which shares the entries
// with the original. Unlike State.Take, it cannot fail.
func mirror(state *network.State, set *api.NetworkSet) {
	if set.Settings != nil {
		state.Settings = set.Settings
	}
	for _, in := range set.Scopes {
		if in.Dropped {
			delete(state.Scopes, in.Id)
			continue
		}
		scope := state.Scopes[in.Id]
		if scope == nil {
			scope = &network.Scope{Services: map[string]*api.ServiceEndpoint{}, Tasks: map[string]*api.TaskEndpoint{}}
			state.Scopes[in.Id] = scope
		}
		scope.Network = in.Network
		merge(scope.Services, in.PutServices, in.RemoveServices, (*api.ServiceEndpoint).GetServiceId)
		merge(scope.Tasks, in.PutTasks, in.RemoveTasks, (*api.TaskEndpoint).GetTaskId)
	}
}

func merge[T any](entries map[string]T, put []T, remove []string, idOf func(T) string) {
	for _, id := range remove {
		delete(entries, id)
	}
	for _, e := range put {
		entries[idOf(e)] = e
	}
}
