// Package network holds what a node knows about the network: State, which is built from the sets that managers send. The package does no I/O.
//
// On managers, network/feed makes these sets from the replicated state. On nodes, the network process (network/plane) makes the host's network
// match State. It uses network/rules for addresses, routes and the packet filter, network/tunnel for encryption between nodes, network/names for DNS, and
// network/ready to find out when a task is ready.
//
// What must always hold: tasks reach each other only as the newest State allows. Without managers, the last State stays in force.
package network

import (
	"strings"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
)

// Scopes beside networks, whose scope is their ID.
const (
	peersScope = "peers/"
	portsScope = "ports/"
)

// PeersScope returns the scope with the nodes that nodes of the zone may exchange packets with.
func PeersScope(zone string) string { return peersScope + zone }

// PortsScope returns the scope with the published ports for the nodes of the zone: the ports that these nodes answer, and the ports of services whose
// tasks they may run.
func PortsScope(zone string) string { return portsScope + zone }

// Scope is a node's copy of one scope. Its messages must not be changed.
type Scope struct {
	Index    uint64                          // it has all changes up to this raft index; 0: it has not come whole yet
	Network  *api.Network                    // of a network, else nil
	Peers    map[string]*api.NetworkPeer     // by node ID
	Services map[string]*api.ServiceEndpoint // by ID
	Tasks    map[string]*api.TaskEndpoint    // by ID

	size int // bytes of the messages as encoded
}

// State is what a node knows about the network. The zero value is empty. Not safe for concurrent use.
type State struct {
	Index    uint64 // all up to this raft index is in it
	Settings *api.NetworkSettings
	Scopes   map[string]*Scope

	size int // of all scopes
}

// Entry names an entry of a scope that was added, changed or removed.
type Entry struct{ Scope, ID string }

// Delta names what a set changed. It may name entries that are the same as before.
type Delta struct {
	Settings bool
	Networks []string // scopes that came or went, or whose network record changed
	Peers    []Entry
	Services []Entry
	Tasks    []Entry
}

// Bounds of a copy, whatever a manager sends.
const (
	scopesMax = warden.NetworksMax + 4 // all networks, peers and ports of the node's zone, and of the one that it was in before
	sizeMax   = 64 << 20               // bytes of all messages as encoded: some 800,000 tasks
)

// Take merges a set into s. On an error nothing is changed. Errors: CodeInvalid, CodeTooLarge.
func (s *State) Take(set *api.NetworkSet) (Delta, error) {
	var d Delta
	if err := s.check(set); err != nil {
		return d, warden.Wrap("taking a network set", err)
	}
	if s.Scopes == nil {
		s.Scopes = map[string]*Scope{}
	}
	if set.GetSettings() != nil {
		s.Settings, d.Settings = set.GetSettings(), true
	}
	for _, in := range set.GetScopes() {
		s.take(in, &d)
	}
	if set.GetIndex() != 0 { // the last of what the node lacked. Another manager may have less than the one before
		s.Index = set.GetIndex()
		for _, scope := range s.Scopes {
			if scope.Index != 0 {
				scope.Index = s.Index
			}
		}
	}
	return d, nil
}

// Knows reports whether the state is at least as new as the record of the task.
func (s *State) Knows(task *api.Task) bool {
	for _, n := range task.GetSpec().GetNetwork().GetNetworks() {
		if scope := s.Scopes[n.GetNetworkId()]; scope == nil || scope.Index == 0 {
			return false
		}
	}
	return s.Index >= task.GetMeta().GetIndex()
}

func (s *State) take(in *api.NetworkScope, d *Delta) {
	id := in.GetId()
	old := s.Scopes[id]
	if old != nil {
		s.size -= old.size
	}
	defer func() {
		if scope := s.Scopes[id]; scope != nil {
			s.size += scope.size
		}
	}()
	if in.GetDropped() || in.GetWhole() || old == nil {
		if old != nil {
			for k := range old.Peers {
				d.Peers = append(d.Peers, Entry{id, k})
			}
			for k := range old.Services {
				d.Services = append(d.Services, Entry{id, k})
			}
			for k := range old.Tasks {
				d.Tasks = append(d.Tasks, Entry{id, k})
			}
		}
		if old != nil || !in.GetDropped() {
			d.Networks = append(d.Networks, id)
		}
		if in.GetDropped() {
			delete(s.Scopes, id)
			return
		}
		next := &Scope{Peers: map[string]*api.NetworkPeer{}, Services: map[string]*api.ServiceEndpoint{}, Tasks: map[string]*api.TaskEndpoint{}}
		if old != nil {
			next.Network, next.size = old.Network, proto.Size(old.Network)
		}
		s.Scopes[id] = next
	} else if in.GetNetwork() != nil {
		d.Networks = append(d.Networks, id)
	}
	scope := s.Scopes[id]
	if in.GetIndex() != 0 {
		scope.Index = in.GetIndex()
	}
	if in.GetNetwork() != nil {
		scope.size += proto.Size(in.GetNetwork()) - proto.Size(scope.Network)
		scope.Network = in.GetNetwork()
	}
	d.Peers = append(d.Peers, merge(id, &scope.size, scope.Peers, in.GetRemovePeers(), in.GetPutPeers(), (*api.NetworkPeer).GetNodeId)...)
	d.Services = append(d.Services, merge(id, &scope.size, scope.Services, in.GetRemoveServices(), in.GetPutServices(), (*api.ServiceEndpoint).GetServiceId)...)
	d.Tasks = append(d.Tasks, merge(id, &scope.size, scope.Tasks, in.GetRemoveTasks(), in.GetPutTasks(), (*api.TaskEndpoint).GetTaskId)...)
}

// merge removes and puts entries, and names them.
func merge[T proto.Message](scope string, size *int, into map[string]T, remove []string, put []T, id func(T) string) (changed []Entry) {
	for _, k := range remove {
		*size -= proto.Size(into[k])
		delete(into, k)
		changed = append(changed, Entry{scope, k})
	}
	for _, v := range put {
		*size += proto.Size(v) - proto.Size(into[id(v)])
		into[id(v)] = v
		changed = append(changed, Entry{scope, id(v)})
	}
	return changed
}

// Have returns the index up to which each scope is complete, for managers; 0 if a scope is not complete yet.
func (s *State) Have() map[string]uint64 {
	have := make(map[string]uint64, len(s.Scopes))
	for id, scope := range s.Scopes {
		have[id] = scope.Index
	}
	return have
}

// Everything returns a delta that names all there is.
func (s *State) Everything() Delta {
	d := Delta{Settings: true}
	for id, scope := range s.Scopes {
		d.Networks = append(d.Networks, id)
		for k := range scope.Peers {
			d.Peers = append(d.Peers, Entry{Scope: id, ID: k})
		}
		for k := range scope.Services {
			d.Services = append(d.Services, Entry{Scope: id, ID: k})
		}
		for k := range scope.Tasks {
			d.Tasks = append(d.Tasks, Entry{Scope: id, ID: k})
		}
	}
	return d
}

// Peers returns the scope of peers; an empty one where there is none.
func (s *State) Peers() *Scope { return s.scope(PeersScope(s.Settings.GetZone())) }

// Ports returns the scope of published ports; an empty one where there is none.
func (s *State) Ports() *Scope { return s.scope(PortsScope(s.Settings.GetZone())) }

func (s *State) scope(id string) *Scope {
	if scope := s.Scopes[id]; scope != nil {
		return scope
	}
	return &Scope{}
}

// check refuses what no manager sends, and what would make the copy grow without end.
func (s *State) check(set *api.NetworkSet) error {
	size, scopes := s.size+proto.Size(set), len(s.Scopes)
	for _, in := range set.GetScopes() {
		old := s.Scopes[in.GetId()]
		if old != nil && (in.GetWhole() || in.GetDropped()) {
			size -= old.size
		}
		if old == nil && !in.GetDropped() {
			scopes++
		} else if old != nil && in.GetDropped() {
			scopes--
		}
	}
	if scopes > scopesMax || size > sizeMax {
		return warden.Errorf(warden.CodeTooLarge, "", "%d scopes with %d bytes; the limit is %d with %d", scopes, size, scopesMax, sizeMax)
	}
	for _, in := range set.GetScopes() {
		if id := in.GetId(); !warden.ValidID(id) && !strings.HasPrefix(id, peersScope) && !strings.HasPrefix(id, portsScope) {
			return warden.Errorf(warden.CodeInvalid, "", "scope %q is unknown", warden.Clip(id))
		}
	}
	return nil
}
