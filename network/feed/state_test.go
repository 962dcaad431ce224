package feed

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"warden/api"
	"warden/network"
	"warden/store"
)

// state is a fake of the replicated state at one raft index. It enforces none of the store's rules.
type state struct {
	index    uint64
	cluster  *api.Cluster
	zones    map[string]*api.Zone // by name
	nodes    map[string]*api.Node
	blocks   map[string]*api.AddressBlock
	networks map[string]*api.Network
	services map[string]*api.Service
	tasks    map[string]*api.Task
	evicted  []*api.Tombstone
}

func newState() *state {
	return &state{index: 1, cluster: &api.Cluster{Id: "c", AddressPools: []string{"10.192.0.0/12"}}, zones: map[string]*api.Zone{}, nodes: map[string]*api.Node{},
		blocks: map[string]*api.AddressBlock{}, networks: map[string]*api.Network{}, services: map[string]*api.Service{}, tasks: map[string]*api.Task{}}
}

// next returns a modifiable copy of s with the next index.
func (s *state) next() *state {
	n := *s
	n.index++
	n.zones, n.nodes, n.blocks = maps.Clone(s.zones), maps.Clone(s.nodes), maps.Clone(s.blocks)
	n.networks, n.services, n.tasks = maps.Clone(s.networks), maps.Clone(s.services), maps.Clone(s.tasks)
	return &n
}

func all[T any](m map[string]T) []T {
	var out []T
	for _, id := range slices.Sorted(maps.Keys(m)) {
		out = append(out, m[id])
	}
	return out
}

func (s *state) Index() uint64                  { return s.index }
func (s *state) Tombstones() []*api.Tombstone   { return s.evicted }
func (s *state) Cluster() *api.Cluster          { return s.cluster }
func (s *state) Zone(name string) *api.Zone     { return s.zones[name] }
func (s *state) Node(id string) *api.Node       { return s.nodes[id] }
func (s *state) Nodes() []*api.Node             { return all(s.nodes) }
func (s *state) Network(id string) *api.Network { return s.networks[id] }
func (s *state) Networks() []*api.Network       { return all(s.networks) }
func (s *state) Service(id string) *api.Service { return s.services[id] }
func (s *state) Services() []*api.Service       { return all(s.services) }
func (s *state) Task(id string) *api.Task       { return s.tasks[id] }
func (s *state) Tasks() []*api.Task             { return all(s.tasks) }

func (s *state) TasksByService(id string) []*api.Task {
	return slices.DeleteFunc(all(s.tasks), func(t *api.Task) bool { return t.ServiceId != id })
}

func (s *state) BlocksByNode(id string) []*api.AddressBlock {
	return slices.DeleteFunc(all(s.blocks), func(b *api.AddressBlock) bool { return b.NodeId != id })
}

func (s *state) Object(kind api.Kind, id string) *api.Object {
	if b := s.blocks[id]; b != nil && kind == api.Kind_KIND_ADDRESS_BLOCK {
		return store.Wrap(b)
	}
	return nil
}

// text formats a node's state without its indexes, for comparisons and failure messages.
func text(s *network.State) string {
	var lines []string
	add := func(scope string, m proto.Message) {
		lines = append(lines, fmt.Sprintf("%s %v", scope, strings.Join(strings.Fields(fmt.Sprint(m)), " ")))
	}
	for id, scope := range s.Scopes {
		lines = append(lines, id)
		if scope.Network != nil {
			add(id, scope.Network)
		}
		for _, m := range scope.Peers {
			add(id, m)
		}
		for _, m := range scope.Services {
			add(id, m)
		}
		for _, m := range scope.Tasks {
			add(id, m)
		}
	}
	if s.Settings != nil {
		add("settings", s.Settings)
	}
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}

// expected computes by brute force the network state that node id should have.
func expected(s *state, id string) *network.State {
	n := s.nodes[id]
	out := &network.State{Scopes: map[string]*network.Scope{}, Settings: settingsOf(s.cluster, s.zones[n.Zone], n, s.BlocksByNode(id), s.cluster.AddressPools)}
	if n.Network == nil {
		return out
	}
	scope := func(id string) *network.Scope {
		if out.Scopes[id] == nil {
			out.Scopes[id] = &network.Scope{Network: networkOf(s.networks[id]), Peers: map[string]*api.NetworkPeer{}, Services: map[string]*api.ServiceEndpoint{}, Tasks: map[string]*api.TaskEndpoint{}}
		}
		return out.Scopes[id]
	}
	peers, ports := scope("peers/"+n.Zone), scope("ports/"+n.Zone)
	for _, other := range s.nodes {
		meets := other.Zone == n.Zone
		for _, net := range s.networks {
			meets = meets || slices.Contains(net.Zones, n.Zone) && slices.Contains(net.Zones, other.Zone)
		}
		for _, service := range s.services {
			for _, p := range service.Ports {
				for _, z := range p.Zones {
					own := service.Spec.Task.Zone
					meets = meets || own == n.Zone && z == other.Zone || own == other.Zone && z == n.Zone
				}
			}
		}
		if meets && other.Network != nil {
			peers.Peers[other.Id] = peerOf(other, s.BlocksByNode(other.Id))
		}
	}
	for _, t := range s.tasks {
		if t.NodeId == id && taskOf(t) != nil {
			for _, a := range t.Spec.Network.Networks {
				scope(a.NetworkId)
			}
		}
	}
	for _, service := range s.services {
		if e := portsFor(service, n.Zone); e != nil {
			ports.Services[service.Id] = e
		}
		for _, a := range service.Spec.Task.Network.Networks {
			if out.Scopes[a.NetworkId] != nil {
				scope(a.NetworkId).Services[service.Id] = serviceIn(service, a)
			}
		}
	}
	for _, t := range s.tasks {
		e := taskOf(t)
		if e == nil {
			continue
		}
		if ports.Services[t.ServiceId] != nil {
			ports.Tasks[t.Id] = e
		}
		for _, a := range t.Spec.Network.Networks {
			if out.Scopes[a.NetworkId] != nil {
				scope(a.NetworkId).Tasks[t.Id] = named(e, t)
			}
		}
	}
	return out
}
