package vetted

import (
	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/network"
)

// View is the part of a network state that agrees with a charter. The zero value is empty. Not safe
// for concurrent use.
type View struct {
	// State has a scope for each listed network, also if managers sent none. Callers only read it.
	State network.State

	charter *Charter
	sources map[string]string // by the ID of a scope in State: the ID of the sent scope, or ""
	targets map[string]string // the inverse of sources
}

// Update brings the view up to date, and returns what changed in the view. d lists the changes of
// sent since the last call. The cost depends on the size of d, unless the charter has changed.
func (v *View) Update(c *Charter, sent *network.State, d network.Delta) (out network.Delta) {
	isNew := c != v.charter
	v.charter, v.State.Index = c, sent.Index
	if isNew || d.Settings {
		v.State.Settings, out.Settings = c.settings(sent.Settings), true
	}
	if isNew || len(d.Networks) > 0 {
		v.updateScopes(sent, isNew, &out)
	}
	each := func(entries []network.Entry, update func(network.Entry, *network.Scope, *network.Delta)) {
		for _, e := range entries {
			if id, ok := v.targets[e.Scope]; ok {
				update(network.Entry{Scope: id, ID: e.ID}, scopeOf(sent, e.Scope), &out)
			}
		}
	}
	each(d.Peers, v.updatePeer)
	each(d.Services, v.updateService)
	each(d.Tasks, v.updateTask)
	return out
}

func scopeOf(s *network.State, id string) *network.Scope {
	if scope := s.Scopes[id]; scope != nil {
		return scope
	}
	return &network.Scope{}
}

// sourcesIn chooses the sent scope for each scope of a view. Of several networks with the same
// name, the one with the highest ID counts.
func (c *Charter) sourcesIn(sent *network.State) map[string]string {
	peers, ports := network.PeersScope(c.zone), network.PortsScope(c.zone)
	sources := map[string]string{peers: peers, ports: ports}
	for id := range c.networks {
		sources[id] = ""
	}
	for source, scope := range sent.Scopes {
		if id := networkID(scope.Network.GetName()); c.networks[id] != nil && warden.ValidID(source) {
			sources[id] = max(sources[id], source)
		}
	}
	return sources
}

// updateScopes adds and removes scopes. It fills a scope again if the scope has another source, or
// if all is true.
func (v *View) updateScopes(sent *network.State, all bool, out *network.Delta) {
	before := v.sources
	v.sources, v.targets = v.charter.sourcesIn(sent), map[string]string{}
	if v.State.Scopes == nil {
		v.State.Scopes = map[string]*network.Scope{}
	}
	for id := range before {
		if _, stays := v.sources[id]; !stays {
			v.fill(id, &network.Scope{}, out)
			delete(v.State.Scopes, id)
			out.Networks = append(out.Networks, id)
		}
	}
	for id, source := range v.sources {
		v.targets[source] = id
		if !all && before[id] == source {
			continue
		}
		if v.State.Scopes[id] == nil {
			v.State.Scopes[id] = &network.Scope{Peers: map[string]*api.NetworkPeer{}, Services: map[string]*api.ServiceEndpoint{}, Tasks: map[string]*api.TaskEndpoint{}}
		}
		if n := v.charter.networks[id]; n != nil {
			v.State.Scopes[id].Network = n.record
		}
		out.Networks = append(out.Networks, id)
		v.fill(id, scopeOf(sent, source), out)
	}
}

// fill updates every entry that a scope of the view has, and every entry of the scope's source.
func (v *View) fill(id string, source *network.Scope, out *network.Delta) {
	for _, scope := range []*network.Scope{v.State.Scopes[id], source} {
		for k := range scope.Peers {
			v.updatePeer(network.Entry{Scope: id, ID: k}, source, out)
		}
		for k := range scope.Services {
			v.updateService(network.Entry{Scope: id, ID: k}, source, out)
		}
		for k := range scope.Tasks {
			v.updateTask(network.Entry{Scope: id, ID: k}, source, out)
		}
	}
}

func (v *View) updatePeer(e network.Entry, source *network.Scope, out *network.Delta) {
	put(v.State.Scopes[e.Scope].Peers, e, v.charter.peer(e.Scope, source.Peers[e.ID]), &out.Peers)
}

func (v *View) updateService(e network.Entry, source *network.Scope, out *network.Delta) {
	put(v.State.Scopes[e.Scope].Services, e, v.charter.service(e.Scope, source.Services[e.ID]), &out.Services)
}

func (v *View) updateTask(e network.Entry, source *network.Scope, out *network.Delta) {
	put(v.State.Scopes[e.Scope].Tasks, e, v.charter.task(e.Scope, source.Tasks[e.ID]), &out.Tasks)
}

// put stores an entry, or deletes the entry if next is nil. It notes a difference in changed.
func put[T proto.Message](into map[string]T, e network.Entry, next T, changed *[]network.Entry) {
	switch {
	case proto.Equal(into[e.ID], next):
		return
	case next.ProtoReflect().IsValid():
		into[e.ID] = next
	default:
		delete(into, e.ID)
	}
	*changed = append(*changed, e)
}
