package volumerule

import (
	"slices"
	"strings"

	"warden/api"
	"warden/store/state"
)

// zoned is the name of a volume within a zone.
type zoned struct{ zone, name string }

type slotKey struct {
	service string
	number  uint64
}

// stock holds a zone's volumes of one name, without the old and the unfinished copies of moves.
type stock struct {
	byNode map[string]*api.Volume
	bySlot map[slotKey]*api.Volume // the newest volume of each slot

	// The remaining fields leave out volumes that are being removed.

	sources []*api.Volume // all but those that a reader has created for itself
	owned   []*api.Volume // the first source of each service that still exists
	// Volumes leave these two lists when they are promised to a task.
	ownerless, unwritten []*api.Volume
	// the IDs of the nodes whose engine's volume a verdict names
	imported map[string]bool
}

func (r *Rule) stockOf(t *api.Task, name string) *stock {
	key := zoned{t.GetSpec().GetZone(), name}
	if k := r.stocks[key]; k != nil {
		return k
	}
	k := &stock{byNode: map[string]*api.Volume{}, bySlot: map[slotKey]*api.Volume{}, imported: map[string]bool{}}
	r.stocks[key] = k
	owners := map[string]bool{}
	for _, o := range r.state.Copies(t, name) {
		if o.Zone != key.zone || r.state.Node(o.NodeId).GetZone() != key.zone || o.MovedTo != "" || o.Hold.GetIncoming() {
			continue
		}
		k.byNode[o.NodeId] = o
		for _, user := range append([]*api.VolumeSlot{{ServiceName: o.ServiceName, Slot: o.Slot}}, o.Sharers...) {
			if at := (slotKey{user.ServiceName, user.Slot}); k.bySlot[at] == nil || older(k.bySlot[at], o) {
				k.bySlot[at] = o
			}
		}
		switch {
		case o.Removing:
			continue
		case o.Unwritten && state.KeepsVolume(r.state.Service(o.ServiceName), o, r.state.ApplyVersion):
			k.unwritten = append(k.unwritten, o)
			continue
		case r.owner(o) == nil && !blank(o):
			k.ownerless = append(k.ownerless, o)
		case r.owner(o) != nil && !owners[o.ServiceName]:
			owners[o.ServiceName], k.owned = true, append(k.owned, o)
		}
		k.sources = append(k.sources, o)
	}
	return k
}

// Copies returns the volumes that a task without a node would find under the name, at most one on
// each node. If the name has placeholders of the node, each node has its own name for the volume,
// and the cost is linear in the number of nodes.
func (s State) Copies(t *api.Task, name string) (copies []*api.Volume) {
	if !strings.Contains(name, "{{") {
		return s.Volumes(name)
	}
	named := map[string][]*api.Volume{}
	for _, n := range s.Nodes() {
		own := nameOn(n, t, name)
		if _, known := named[own]; !known && own != "" {
			named[own] = s.Volumes(own)
		}
		if i := slices.IndexFunc(named[own], func(v *api.Volume) bool { return v.NodeId == n.Id }); i >= 0 {
			copies = append(copies, named[own][i])
		}
	}
	return copies
}

// nameOn returns the name that the task's volume has on the node.
func nameOn(n *api.Node, t *api.Task, name string) string {
	mounts := t.GetSpec().GetMounts()
	return t.On(n).VolumeName(mounts[slices.IndexFunc(mounts, func(m *api.Mount) bool { return t.VolumeName(m) == name })])
}

// home returns the volume that the slot's last task has used. Failing that, it returns one that
// belongs to the slot, for example after the service was removed and created again, or nil.
func (k *stock) home(t, before *api.Task) *api.Volume {
	only := t.GetOnlyNode()
	if o := k.byNode[before.GetNodeId()]; o != nil && before.HasVolume(o.Name) && (only == "" || only == o.NodeId) {
		return o
	}
	if only == "" {
		return k.bySlot[slotKey{t.GetServiceName(), t.GetSlot()}]
	}
	if o := k.byNode[only]; o.Shares(t.GetServiceName(), t.GetSlot()) {
		return o
	}
	return nil
}

// owner returns the service to which the volume belongs, or nil. o may be nil.
func (r *Rule) owner(o *api.Volume) *api.Service {
	if o.GetServiceName() == "" || o.Unwritten {
		return nil
	}
	if s := r.state.Service(o.ServiceName); state.KeepsVolume(s, o, r.state.ApplyVersion) {
		return s
	}
	return nil
}

// blank reports whether no writer has run with the volume, and nobody has put data into it.
func blank(o *api.Volume) bool {
	return !o.Confirmed && (o.ServiceName == "" || o.Unwritten || o.Fresh && o.BeganEmpty)
}

// Yields reports whether a move may replace o, a volume of node n, because only readers have
// mounted it. Somebody may have put files there on the host, so n must be able to keep replaced
// data. o may be nil.
func Yields(n *api.Node, o *api.Volume) bool {
	return o.GetUnwritten() && !o.Removing && o.Zone == n.GetZone() && !n.NeedsUpgrade()
}

// vacant reports whether a volume of this name can move to the node.
func (k *stock) vacant(n *api.Node) bool { return k.byNode[n.Id] == nil || Yields(n, k.byNode[n.Id]) }

func older(a, b *api.Volume) bool { return a.GetMeta().GetCreatedNs() < b.GetMeta().GetCreatedNs() }

// TaskOf returns a task that stands for a slot of the service.
func TaskOf(s *api.Service, slot uint64) *api.Task {
	return &api.Task{ServiceId: s.GetId(), ServiceName: s.GetSpec().GetName(), Slot: slot, Spec: s.GetSpec().GetTask()}
}

// writersOf returns the services that mount the volume for writing. The first call reads all
// services.
func (r *Rule) writersOf(volume zoned) []*api.Service {
	if r.writers != nil {
		return r.writers[volume]
	}
	r.writers = map[zoned][]*api.Service{}
	for _, s := range r.state.Services() {
		// A slot without new names shows that the names do not depend on the slot.
		for n, more := uint64(1), s.GetSpec().GetTask().KeepsVolumes(); more && n <= max(1, s.Spec.Replicas); n++ {
			t := TaskOf(s, n)
			more = false
			for name := range t.Volumes() {
				key := zoned{t.Spec.Zone, name}
				if all := r.writers[key]; !t.OnlyReads(name) && (len(all) == 0 || all[len(all)-1] != s) {
					r.writers[key], more = append(all, s), true
				}
			}
		}
	}
	return r.writers[volume]
}
