package orchestrator

import (
	"cmp"
	"slices"

	"warden"
	"warden/api"
	"warden/internal/placing/volumerule"
	"warden/scheduler"
	"warden/store"
)

// volumes records which volumes the waiting tasks need, and which nodes have those volumes.
type volumes struct {
	needs map[string][]scheduler.Volume             // by task ID
	on    map[string]map[string]scheduler.VolumeUse // by node ID, then by the volume's name
	// by node ID; see scheduler.Node.Replaceable
	replaceable map[string][]string
	// by task ID: why the task waits for an operator, a hold or a writer
	waits map[string]warden.Reason
	// by task ID: the command time until which a reader waits for a writer; see writerGrace
	until map[string]int64
	// kept reserves room for the tasks that wait for a hold. It has a copy of each such task for
	// each node on which the task may restart.
	kept []*api.Task
}

// findVolumes locates the volumes of all waiting tasks. It includes tasks in backoff, so that their
// volumes stay reserved for them.
//
// If any waiting task needs a volume, the cost is linear in the number of tasks.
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
				if !c.service(t.GetServiceId()).Follows(t, name) {
					inUse[store.VolumeID(t.GetNodeId(), name)] = true
				}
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
	copies := c.judgeVolumes(&found, waits, last, inUse)
	found.replaceable = make(map[string][]string)
	for name, all := range copies {
		for _, v := range all {
			// Managers cannot delete the old copy of a moved volume from a guarded node.
			n := c.record(v.NodeId)
			if volumerule.Yields(n, v) || v.MovedTo != "" && v.Zone == n.GetZone() && c.zone(v.Zone).GetGuard() == nil {
				found.replaceable[v.NodeId] = append(found.replaceable[v.NodeId], name)
			}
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

// judgeVolumes enters the verdicts of package volumerule into found, and adds the volumes to which
// writers return to inUse. It sorts waits, and returns the copies of their volumes by name.
func (c *cluster) judgeVolumes(found *volumes, waits []*api.Task, last map[place]*api.Task, inUse map[string]bool) map[string][]*api.Volume {
	slices.SortFunc(waits, func(a, b *api.Task) int {
		return cmp.Or(cmp.Compare(made(a), made(b)), cmp.Compare(a.GetServiceId(), b.GetServiceId()),
			cmp.Compare(a.GetSlot(), b.GetSlot()), cmp.Compare(a.GetId(), b.GetId()))
	})
	found.waits, found.until = make(map[string]warden.Reason), make(map[string]int64)
	state := c.volumeState()
	rule, copies := volumerule.New(state), make(map[string][]*api.Volume)
	for _, t := range waits {
		id, s := t.GetId(), c.service(t.GetServiceId())
		for _, v := range rule.Place(s, t, last[place{t.GetServiceId(), t.GetSlot()}]) {
			all, known := copies[v.Name]
			if !known {
				all = slices.DeleteFunc(slices.Clone(state.Copies(t, v.Name)), func(o *api.Volume) bool { return c.host(o.GetNodeId()) == nil })
				copies[v.Name] = all
			}
			need := scheduler.Volume{Name: v.Name, Home: v.Home, Near: v.Near, Follows: v.Follows}
			if need.Home == "" && t.GetOfRun() {
				need.Home = c.oldestCopy(t, all)
			}
			if i := slices.IndexFunc(all, func(o *api.Volume) bool { return o.GetNodeId() == need.Home }); i >= 0 && !v.Follows {
				inUse[all[i].GetId()] = true
			}
			found.needs[id] = append(found.needs[id], need)
			if v.Waits && v.Kind == volumerule.Early {
				found.waits[id] = warden.Reason{Class: scheduler.ClassVolume, Text: v.Text()}
			} else if v.Waits {
				found.waits[id] = scheduler.Unfit(scheduler.ClassVolume, v.Text())
			}
			if v.Alone && s.GetSpec().GetLabels()[api.StackLabel] != "" {
				found.until[id] = s.GetMeta().GetCreatedNs() + int64(writerGrace)
			}
		}
	}
	return copies
}

// shut reports whether no task may use the volume. That is the case if the volume is being removed,
// or if its node has moved to another zone, which must not see the data.
func (c *cluster) shut(v *api.Volume) bool {
	return v.GetRemoving() || v.GetZone() != c.host(v.GetNodeId()).Zone
}

// oldestCopy returns the ID of the node with the oldest copy that a container's constraints allow,
// or "". Containers that name the same volume expect the same data.
func (c *cluster) oldestCopy(t *api.Task, copies []*api.Volume) string {
	var oldest *api.Volume
	for _, v := range copies {
		if c.shut(v) || v.GetHold().GetIncoming() || oldest != nil && v.GetMeta().GetCreatedNs() >= oldest.GetMeta().GetCreatedNs() {
			continue
		}
		if fits, _ := scheduler.Belongs(c.host(v.GetNodeId()).Node, c.group(t).Group); fits {
			oldest = v
		}
	}
	return oldest.GetNodeId()
}
