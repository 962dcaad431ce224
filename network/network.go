// Package network holds a node's copy of the cluster's network state. A State is built from the
// updates (api.NetworkSet, "sets") that managers send. It is divided into scopes: one table for
// each network, one for the node's peers, and one for published ports. The package does no I/O.
//
// A network is a set of services, not a range of addresses, so a task has one address in all its
// networks. Package store/state gives out addresses and ports while it applies a command.
//
// On managers, network/feed computes the sets from the replicated state. On nodes, the network
// process (network/plane) makes the host's network match the State. It uses network/rules for
// addresses, routes and the packet filter, network/tunnel for encryption between nodes,
// network/names for DNS, and network/ready to find out when a task is ready.
//
// Invariant: tasks reach each other only as the newest State allows. While no manager is reachable,
// the last State stays in force.
package network

import (
	"strings"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
)

// These are the ID prefixes of the scopes that are not networks. The scope of a network has the
// network's ID.
const (
	peersScope = "peers/"
	portsScope = "ports/"
)

// PeersScope returns the ID of the scope that lists the peers of a zone. Peers are the nodes with
// which the zone's nodes may exchange packets.
func PeersScope(zone string) string { return peersScope + zone }

// PortsScope returns the ID of the scope that lists the published ports for a zone. The scope holds
// the ports on which the zone's nodes answer, and the ports of services whose tasks may run in the
// zone.
func PortsScope(zone string) string { return portsScope + zone }

// Scope is a node's copy of one table of the network state. Callers must not modify its messages.
type Scope struct {
	// Index is the raft index up to which the scope has all changes. It is 0 until the scope has
	// arrived completely.
	Index    uint64
	Network  *api.Network                    // nil unless the scope is a network
	Peers    map[string]*api.NetworkPeer     // by node ID
	Services map[string]*api.ServiceEndpoint // by ID
	Tasks    map[string]*api.TaskEndpoint    // by ID

	size int // encoded size of the messages, in bytes
}

// State is what a node knows about the network. The zero value is empty. Not safe for concurrent
// use.
type State struct {
	Index    uint64 // the state includes all changes up to this raft index
	Settings *api.NetworkSettings
	Scopes   map[string]*Scope

	size int // encoded size of all scopes, in bytes
}

// Entry identifies a peer, service or task of a scope that was added, changed or removed.
type Entry struct{ Scope, ID string }

// Delta lists the parts of a State that a set changed. It may also list unchanged entries.
type Delta struct {
	Settings bool
	Networks []string // IDs of scopes that were added or removed, or whose network record changed
	Peers    []Entry
	Services []Entry
	Tasks    []Entry
}

// These limits bound the size of a State, whatever a manager sends.
const (
	// scopesMax allows for all networks, plus the peers and ports of the node's current zone and of
	// its previous zone.
	scopesMax = warden.NetworksMax + 4
	// sizeMax is the encoded size of all messages, in bytes. It is enough for about 800,000 tasks.
	sizeMax = 64 << 20
)

// Take merges a set into s. If it returns an error, s is unchanged. Errors: CodeInvalid,
// CodeTooLarge.
func (s *State) Take(set *api.NetworkSet) (Delta, error) {
	var d Delta
	if err := s.check(set); err != nil {
		return d, warden.Wrap("applying a network update", err)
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
	// Only the final set of an update has an index. The index can decrease after a change of
	// manager.
	if set.GetIndex() != 0 {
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
			d.addEntries(id, old)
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

// merge deletes the IDs in remove from the map, stores the entries in put, and adjusts *size. It
// returns the affected entries.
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

// Have returns the raft index up to which each scope is complete, or 0 for an incomplete scope. The
// node reports these indexes to its manager.
func (s *State) Have() map[string]uint64 {
	have := make(map[string]uint64, len(s.Scopes))
	for id, scope := range s.Scopes {
		have[id] = scope.Index
	}
	return have
}

// Everything returns a Delta that lists the settings and every entry of s.
func (s *State) Everything() Delta {
	d := Delta{Settings: true}
	for id, scope := range s.Scopes {
		d.Networks = append(d.Networks, id)
		d.addEntries(id, scope)
	}
	return d
}

func (d *Delta) addEntries(id string, scope *Scope) {
	for k := range scope.Peers {
		d.Peers = append(d.Peers, Entry{id, k})
	}
	for k := range scope.Services {
		d.Services = append(d.Services, Entry{id, k})
	}
	for k := range scope.Tasks {
		d.Tasks = append(d.Tasks, Entry{id, k})
	}
}

// Peers returns the scope of the node's peers, or an empty scope if s has none.
func (s *State) Peers() *Scope { return s.scope(PeersScope(s.Settings.GetZone())) }

// Ports returns the scope of published ports, or an empty scope if s has none.
func (s *State) Ports() *Scope { return s.scope(PortsScope(s.Settings.GetZone())) }

func (s *State) scope(id string) *Scope {
	if scope := s.Scopes[id]; scope != nil {
		return scope
	}
	return &Scope{}
}

// check rejects a set that has an invalid scope ID, or that would make s exceed its size limits.
func (s *State) check(set *api.NetworkSet) error {
	size, scopes := s.size+proto.Size(set), len(s.Scopes)
	freed := map[string]bool{} // A set may list a scope twice, but frees its room only once.
	for _, in := range set.GetScopes() {
		old := s.Scopes[in.GetId()]
		if freed[in.GetId()] {
			old = nil
		}
		if old != nil && (in.GetWhole() || in.GetDropped()) {
			size, freed[in.GetId()] = size-old.size, true
		}
		if old == nil && !in.GetDropped() {
			scopes++
		} else if old != nil && in.GetDropped() {
			scopes--
		}
	}
	if scopes > scopesMax || size > sizeMax {
		return warden.Errorf(warden.CodeTooLarge, "", "the state would have %d scopes with %d bytes; the limit is %d scopes with %d bytes", scopes, size, scopesMax, sizeMax)
	}
	for _, in := range set.GetScopes() {
		if id := in.GetId(); !warden.ValidID(id) && !strings.HasPrefix(id, peersScope) && !strings.HasPrefix(id, portsScope) {
			return warden.Errorf(warden.CodeInvalid, "", "scope %q is unknown", warden.Clip(id))
		}
	}
	return nil
}
