package orchestrator

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"

	"warden"
	"warden/api"
	"warden/internal/namelist"
	"warden/internal/placing/writerhint"
	"warden/scheduler"
)

// writers keeps the waiting tasks of exclusive services away from folders that have a writer. It
// decides as api.Task.CommonFolder does, but indexes the folders, so that its cost is linear in the
// number of replicas.
type writers struct {
	c *cluster
	// shared holds the task that may write to the shared folders of a service, by service ID.
	shared map[string]*api.Task
	// local holds the IDs of the nodes on which a task writes to a volume. homes holds the nodes to
	// whose volume a waiting task returns.
	local, homes map[serviceVolume][]string
	// fresh holds the IDs of the services of which this pass has placed a task with a shared
	// folder.
	fresh  map[string]bool
	strays func() []strayHost
}

// serviceVolume names a volume of a service. The name is the same for all nodes, because
// placeholders such as {{.Node.ID}} are not filled in.
type serviceVolume struct{ serviceID, name string }

// writtenVolumes returns the volumes that the task can write to.
func writtenVolumes(t *api.Task) (all []serviceVolume) {
	t = &api.Task{Id: t.GetId(), ServiceId: t.GetServiceId(), ServiceName: t.GetServiceName(), Slot: t.GetSlot(), Spec: t.GetSpec()}
	for name := range t.Volumes() {
		if t.Writes(name) {
			all = append(all, serviceVolume{t.GetServiceId(), name})
		}
	}
	return all
}

// findWriters indexes the writers of each exclusive service that has a waiting task.
func (c *cluster) findWriters(tasks []*api.Task, volumes volumes) *writers {
	w := &writers{c: c, shared: map[string]*api.Task{}, local: map[serviceVolume][]string{}, homes: map[serviceVolume][]string{},
		fresh: map[string]bool{}, strays: sync.OnceValue(c.strayHosts)}
	askers := make(map[string]*api.Task) // one waiting task of each exclusive service, by its name
	for _, t := range tasks {
		if !waiting(t) || !t.GetSpec().GetExclusive() {
			continue
		}
		askers[t.GetServiceName()] = t
		for _, need := range volumes.needs[t.GetId()] {
			if key := (serviceVolume{t.GetServiceId(), need.Name}); need.Home != "" && t.Writes(need.Name) {
				w.homes[key] = append(w.homes[key], need.Home)
			}
		}
	}
	if len(askers) == 0 {
		return w
	}
	for _, other := range tasks {
		if t := askers[other.GetServiceName()]; t != nil {
			w.note(t, other)
		}
	}
	return w
}

// note records what the other task, whose service has the name of t's service, may write to.
func (w *writers) note(t, other *api.Task) {
	id := t.GetServiceId()
	isShared := other.GetSpec().SharedFolder() != ""
	isRival := other.GetServiceId() == id || (isShared && other.GetSpec().GetZone() == t.GetSpec().GetZone())
	if !other.Holds() || !isRival {
		return
	}
	// Of several writers, the reason names the same one in each pass.
	if old := w.shared[id]; isShared && (old == nil || other.GetId() < old.GetId()) {
		w.shared[id] = other
	}
	for _, key := range writtenVolumes(other) {
		w.local[key] = append(w.local[key], other.GetNodeId())
	}
}

// wait returns why the task must not be placed on any node, or the zero Reason. until is the
// command time at which that reason ends by itself, or 0.
func (w *writers) wait(t *api.Task, now int64) (why warden.Reason, until int64) {
	if !t.GetSpec().NeedsFence() {
		return warden.Reason{}, 0
	}
	if other := w.shared[t.GetServiceId()]; other != nil {
		return w.c.awaitWriter(other), 0
	}
	var hosts []string
	advice := ""
	for _, h := range w.strays() {
		if h.zone != t.GetSpec().GetZone() {
			continue
		}
		if lease := t.GetSpec().Lease(); lease > 0 {
			remaining := w.c.leases.remaining(h.leaseID, lease)
			if remaining <= 0 {
				continue
			}
			until = max(until, now+int64(remaining))
		}
		hosts, advice = append(hosts, h.name), cmp.Or(advice, h.advice)
	}
	if len(hosts) == 0 {
		return warden.Reason{}, 0
	}
	slices.Sort(hosts)
	text := fmt.Sprintf("the cluster was restored or recovered, and a task that it does not know may still write to %s from %s. %s",
		t.GetSpec().SharedFolder(), namelist.Some(hosts, 3), cmp.Or(advice, "This task starts when the nodes have reported their tasks"))
	return writerReason(text), until
}

// awaitWriter returns the reason of a task that waits for the writer of its shared folder.
func (c *cluster) awaitWriter(writer *api.Task) warden.Reason {
	folder, host := writer.GetSpec().SharedFolder(), c.hostname(writer.GetNodeId())
	lost, lease := c.lost(writer), writer.GetSpec().Lease()
	switch {
	case lost == "" && !shouldRun(writer):
		return warden.Reason{Text: waitForStop}
	case lost == "":
		return writerReason(fmt.Sprintf("the service is exclusive, and task %s on node %s writes to %s", writer.Name(), host, folder))
	}
	text := fmt.Sprintf("task %s on node %s may still write to %s, although %s", writer.Name(), host, folder, lost)
	if lease > 0 {
		return writerReason(text + fmt.Sprintf(". This task starts when that task's lease of %s has ended", warden.FormatSpan(lease)))
	}
	if n := c.record(writer.GetNodeId()); n != nil {
		return writerReason(text + ". " + writerhint.Down(c.settings, n))
	}
	return writerReason(text + ". " + writerhint.Removed(c.tombstone(writer.GetNodeId())))
}

func writerReason(text string) warden.Reason {
	return warden.Reason{Class: scheduler.ClassWriter, Text: warden.Cut(text, scheduler.ReasonMax)}
}

// taken returns the IDs of the nodes on which another task of the exclusive service writes to one
// of t's volumes. A task that has no volume yet also leaves the volumes of waiting tasks alone.
func (w *writers) taken(t *api.Task, needs []scheduler.Volume) (nodes []string) {
	if !t.GetSpec().GetExclusive() {
		return nil
	}
	isNew := !slices.ContainsFunc(needs, func(v scheduler.Volume) bool { return v.Home != "" })
	for _, key := range writtenVolumes(t) {
		nodes = append(nodes, w.local[key]...)
		if isNew {
			nodes = append(nodes, w.homes[key]...)
		}
	}
	return nodes
}

// claim records that this pass places the task on the node. It returns false instead if an earlier
// placement of this pass has taken one of the task's folders.
func (w *writers) claim(t *api.Task, nodeID string) bool {
	if !t.GetSpec().GetExclusive() {
		return true
	}
	keys, isShared := writtenVolumes(t), t.GetSpec().NeedsFence()
	isTaken := func(key serviceVolume) bool { return slices.Contains(w.local[key], nodeID) }
	if (isShared && w.fresh[t.GetServiceId()]) || slices.ContainsFunc(keys, isTaken) {
		return false
	}
	if isShared {
		w.fresh[t.GetServiceId()] = true
	}
	for _, key := range keys {
		w.local[key] = append(w.local[key], nodeID)
	}
	return true
}

// blockers returns those of the older slots whose task is not exclusive yet, and writes to the
// folder of a waiting task. An update that replaced one slot at a time would wait for them for
// ever.
func (w *want) blockers(used, older []*slot) (blockers []*slot) {
	if !w.spec.GetExclusive() {
		return nil
	}
	var claimants []*api.Task
	for _, x := range used {
		if !waiting(x.current) {
			continue
		}
		// The task returns to its volumes, which are where the slot's last task ran.
		t := api.Shallow(x.current)
		if len(x.past) > 0 {
			t.NodeId = slices.MinFunc(x.past, newest).GetNodeId()
		}
		claimants = append(claimants, t)
	}
	for _, x := range older {
		sharesFolder := func(t *api.Task) bool { return x.current.CommonFolder(t) != "" }
		if !x.current.GetSpec().GetExclusive() && slices.ContainsFunc(claimants, sharesFolder) {
			blockers = append(blockers, x)
		}
	}
	return blockers
}

// strayHost is a node, removed or not, that may run tasks which the cluster does not know.
type strayHost struct {
	name, zone string
	leaseID    string // the node whose renewals extend the leases of these tasks
	advice     string // empty if the node is about to report
}

func (c *cluster) strayHosts() (all []strayHost) {
	for _, id := range c.ids() {
		n := c.record(id)
		h := strayHost{name: n.GetHostname(), zone: n.GetZone(), leaseID: id}
		switch {
		case n.GetStrays() == api.Strays_STRAYS_NONE:
			continue
		case n.GetStrays() == api.Strays_STRAYS_ON_FORMER_HOST:
			// The node's renewals reach only its present host.
			h.leaseID, h.advice = "", writerhint.FormerHost(n)
		case c.host(id).gone() != "":
			h.advice = writerhint.Down(c.settings, n)
		}
		all = append(all, h)
	}
	for _, t := range c.tombstones() {
		if t.GetStrays() != api.Strays_STRAYS_NONE {
			all = append(all, strayHost{t.GetHostname(), t.GetZone(), t.GetId(), writerhint.Removed(t)})
		}
	}
	return all
}

// hostname returns the name of a node, which may have been removed.
func (c *cluster) hostname(nodeID string) string {
	if n := c.record(nodeID); n != nil {
		return n.GetHostname()
	}
	return cmp.Or(c.tombstone(nodeID).GetHostname(), nodeID)
}

// tombstone returns the tombstone of a removed node. If there is none, the result has only the ID.
func (c *cluster) tombstone(nodeID string) *api.Tombstone {
	removed := c.tombstones()
	i, found := slices.BinarySearchFunc(removed, nodeID, func(t *api.Tombstone, id string) int { return strings.Compare(t.GetId(), id) })
	if !found {
		return &api.Tombstone{Id: nodeID}
	}
	return removed[i]
}
