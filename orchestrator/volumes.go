package orchestrator

import (
	"cmp"
	"slices"
	"strings"

	"warden"
	"warden/api"
	"warden/scheduler"
	"warden/store"
)

// volumes records which volumes the waiting tasks need, and which nodes have those volumes.
type volumes struct {
	needs map[string][]scheduler.Volume             // by task ID
	on    map[string]map[string]scheduler.VolumeUse // by node ID, then by the volume's name
	// by task ID: why the task waits for an operator
	waits map[string]warden.Reason
	// kept reserves room for the tasks that wait for a hold. It has a copy of each such task for
	// each node on which the task may restart.
	kept []*api.Task
}

// findVolumes locates the volumes of all waiting tasks. It includes tasks in backoff, so that their
// volumes stay reserved for them.
//
// A task returns to the volume that the last task of its slot used. Failing that, it takes a volume
// that its slot owns, for example after the service was scaled down and up, or removed and created
// again. If any waiting task needs a volume, the cost is linear in the number of tasks.
func (c *cluster) findVolumes(tasks []*api.Task) volumes {
	found := volumes{}
	// For each slot with a waiting task, last holds the newest task that had a node.
	last := make(map[place]*api.Task)
	var waits []*api.Task
	for _, t := range tasks {
		if waiting(t) && t.HasVolume("") {
			waits = append(waits, t)
			last[place{t.GetServiceId(), t.GetSlot()}] = nil
		}
	}
	if len(waits) == 0 || c.volumes == nil {
		return found
	}
	found.needs, found.on = make(map[string][]scheduler.Volume, len(waits)), make(map[string]map[string]scheduler.VolumeUse)
	inUse := make(map[string]bool) // IDs of the volumes in use by tasks that keep running
	for _, t := range tasks {
		if t.GetNodeId() == "" {
			continue
		}
		at := place{t.GetServiceId(), t.GetSlot()}
		if old, waited := last[at]; waited && (old == nil || newest(t, old) < 0) {
			last[at] = t
		}
		if t.Holds() && t.GetDesiredState() < api.TaskState_TASK_SHUTDOWN {
			for name := range t.Volumes() {
				inUse[store.VolumeID(t.GetNodeId(), name)] = true
			}
		}
	}
	if c.slot != nil { // tasks lacks the past tasks, so look them up
		for at, newer := range last {
			for _, t := range c.slot(at.service, at.slot) {
				if t.GetNodeId() != "" && (newer == nil || newest(t, newer) < 0) {
					newer = t
				}
			}
			last[at] = newer
		}
	}
	copies := make(map[string][]*api.Volume) // by name
	for _, t := range waits {
		before := last[place{t.GetServiceId(), t.GetSlot()}]
		for name := range t.Volumes() {
			all, known := copies[name]
			if !known {
				for _, v := range c.copiesOf(t, name) {
					if c.host(v.GetNodeId()) != nil {
						all = append(all, v)
					}
				}
				copies[name] = all
			}
			home := c.home(t, before, all)
			if i := slices.IndexFunc(all, func(v *api.Volume) bool { return v.GetNodeId() == home }); i >= 0 {
				inUse[all[i].GetId()] = true
			}
			found.needs[t.GetId()] = append(found.needs[t.GetId()], scheduler.Volume{Name: name, Home: home})
		}
	}
	for name, all := range copies {
		for _, v := range all {
			if found.on[v.GetNodeId()] == nil {
				found.on[v.GetNodeId()] = make(map[string]scheduler.VolumeUse)
			}
			use := scheduler.VolumeFree
			switch {
			case c.shut(v):
				use = scheduler.VolumeClosed
			// A volume stays taken as long as its service exists, even if the service is scaled
			// down.
			case inUse[v.GetId()], store.KeepsVolume(c.named(v.GetServiceName()), v, c.version):
				use = scheduler.VolumeTaken
			}
			found.on[v.GetNodeId()][name] = use
		}
	}
	c.awaitOperators(&found, waits, copies)
	c.awaitHolds(&found, waits, copies)
	return found
}

// copiesOf returns the volumes that the waiting task would find under the name, at most one on each
// node. If the name has placeholders of the node, each node has its own name for the volume, and
// the cost is linear in the number of nodes.
func (c *cluster) copiesOf(t *api.Task, name string) (copies []*api.Volume) {
	if !strings.Contains(name, "{{") {
		return c.volumes(name)
	}
	mounts := t.GetSpec().GetMounts()
	mount := mounts[slices.IndexFunc(mounts, func(m *api.Mount) bool { return t.VolumeName(m) == name })]
	named := map[string][]*api.Volume{}
	for _, id := range c.ids() {
		own := t.On(c.record(id)).VolumeName(mount)
		if _, known := named[own]; !known && own != "" {
			named[own] = c.volumes(own)
		}
		if i := slices.IndexFunc(named[own], func(v *api.Volume) bool { return v.GetNodeId() == id }); i >= 0 {
			copies = append(copies, named[own][i])
		}
	}
	return copies
}

// shut reports whether no task may use the volume. That is the case if the volume is being removed,
// or if its node has moved to another zone, which must not see the data.
func (c *cluster) shut(v *api.Volume) bool {
	return v.GetRemoving() || v.GetZone() != c.host(v.GetNodeId()).Zone
}

// home returns the ID of the node whose copy of a volume t should return to, or "" if there is
// none. before is the last task of the same slot that had a node. A container without a copy of
// its own goes to the oldest copy that its constraints allow, because containers that name the same
// volume expect the same data.
func (c *cluster) home(t, before *api.Task, copies []*api.Volume) string {
	var mine, oldest *api.Volume
	for _, v := range copies {
		if t.GetOnlyNode() != "" && t.GetOnlyNode() != v.GetNodeId() || v.GetMovedTo() != "" || v.GetHold().GetIncoming() {
			continue
		}
		if host := c.host(v.GetNodeId()).Zone; host != t.GetSpec().GetZone() || host != v.GetZone() {
			continue
		}
		if v.GetNodeId() == before.GetNodeId() && before.HasVolume(v.GetName()) {
			return v.GetNodeId()
		}
		if v.Shares(t.GetServiceName(), t.GetSlot()) && (mine == nil || v.GetMeta().GetCreatedNs() > mine.GetMeta().GetCreatedNs()) {
			mine = v
		}
		if t.GetOfRun() && !v.GetRemoving() && (oldest == nil || v.GetMeta().GetCreatedNs() < oldest.GetMeta().GetCreatedNs()) {
			if fits, _ := scheduler.Belongs(c.host(v.GetNodeId()).Node, c.group(t).Group); fits {
				oldest = v
			}
		}
	}
	return cmp.Or(mine, oldest).GetNodeId()
}
