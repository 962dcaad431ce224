package orchestrator

import (
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/scheduler"
	"warden/store"
)

// memory holds what passes have derived from the records, so that a pass costs in proportion to the
// changes since the last one. No entry is ever adjusted. A change only marks the nodes and slots
// that it touches, and the next pass that needs them derives them from the view again. A pass
// decides the same with or without the memory, so the memory may be dropped at any time.
type memory struct {
	view    *store.View // all entries that are not marked agree with this view
	hosts   map[string]*host
	company *company           // nil until a pass needs it
	fleet   *scheduler.Fleet   // the nodes with their loads; nil until a pass needs it
	stale   map[string]bool    // IDs of the nodes whose entries in fleet are outdated
	rosters map[string]*roster // by service ID
}

func newMemory(v *store.View) memory {
	return memory{view: v.Only(watched...), hosts: make(map[string]*host), rosters: make(map[string]*roster)}
}

// recalls reports whether the memory is up to date with v.
func (m *memory) recalls(v *store.View) bool { return m.view != nil && m.view.Index() == v.Index() }

// advance moves the memory to the view v. c must hold exactly the changes since m.view.
func (m *memory) advance(v *store.View, c store.Changes) {
	old := m.view
	if old == nil || c.Resync || old.ApplyVersion() != v.ApplyVersion() {
		*m = newMemory(v)
		return
	}
	m.view = v.Only(watched...)
	for _, k := range c.Keys {
		switch k.Kind {
		case api.Kind_KIND_TASK:
			if m.fleet == nil && len(m.rosters) == 0 {
				continue
			}
			// A task never changes its slot or leaves its node, so one version is enough.
			t := v.Task(k.ID)
			if t == nil {
				t = old.Task(k.ID)
			}
			if m.markTask(t); hasHostPort(v.Service(t.GetServiceId())) {
				m.markTasksOn(t.GetNodeId())
			}
		case api.Kind_KIND_NODE, api.Kind_KIND_TOMBSTONE:
			m.markNode(k.ID)
		case api.Kind_KIND_SERVICE:
			m.markService(k.ID, old.Service(k.ID), v.Service(k.ID))
		case api.Kind_KIND_VOLUME:
			for _, t := range v.TasksByVolume(k.ID) {
				m.markTask(t)
			}
		case api.Kind_KIND_ZONE:
			*m = newMemory(v)
		case api.Kind_KIND_SECRET, api.Kind_KIND_CONFIG, api.Kind_KIND_NETWORK:
			// A new or removed record has no users.
			if old.Object(k.Kind, k.ID) != nil && v.Object(k.Kind, k.ID) != nil {
				clear(m.rosters)
			}
		}
	}
}

// markTask marks the slot of the task and the load of its node. t may be nil.
func (m *memory) markTask(t *api.Task) {
	m.markLoad(t.GetNodeId())
	if r := m.rosters[t.GetServiceId()]; r != nil {
		r.reopen(t.GetSlot())
	}
}

// markTasksOn marks all tasks of the node.
func (m *memory) markTasksOn(nodeID string) {
	if len(m.rosters) > 0 && nodeID != "" {
		for _, t := range m.view.TasksByNode(nodeID) {
			m.markTask(t)
		}
	}
}

// hasHostPort reports whether tasks of the service can compete with their neighbours for a port.
func hasHostPort(s *api.Service) bool {
	return slices.ContainsFunc(s.GetPorts(), func(p *api.PortConfig) bool { return p.GetMode() == api.PublishMode_PUBLISH_HOST })
}

// markLoad marks the node's entry in the fleet.
func (m *memory) markLoad(nodeID string) {
	if m.fleet != nil && nodeID != "" {
		m.stale[nodeID] = true
	}
}

// markNode marks all that depends on the record or the liveness of the node.
func (m *memory) markNode(id string) {
	delete(m.hosts, id)
	if m.markLoad(id); len(m.stale) > warden.NodesMax { // Removed nodes must not pile up.
		m.fleet, m.stale = nil, nil
	}
	m.markTasksOn(id)
}

// markService marks the loads and slots that depend on the service's affinities, labels or ports.
// Either version of the service may be nil. A roster notices a new spec by itself.
func (m *memory) markService(id string, old, next *api.Service) {
	if next == nil {
		delete(m.rosters, id)
	}
	p, q := old.GetSpec().GetPlacement(), next.GetSpec().GetPlacement()
	if !slices.Equal(p.GetAffinities(), q.GetAffinities()) || !slices.Equal(p.GetAntiAffinities(), q.GetAntiAffinities()) {
		m.company, m.fleet, m.stale = nil, nil, nil // An affinity may match tasks on any node.
	}
	samePorts := slices.EqualFunc(old.GetPorts(), next.GetPorts(), func(a, b *api.PortConfig) bool { return proto.Equal(a, b) })
	if old != nil && !samePorts && hasHostPort(next) {
		clear(m.rosters)
	}
	if m.fleet != nil && !(samePorts && maps.Equal(old.GetSpec().GetLabels(), next.GetSpec().GetLabels())) {
		for _, t := range m.view.PresentByService(id) {
			m.markLoad(t.GetNodeId())
		}
	}
}
