package orchestrator

import (
	"slices"
	"sync"
	"time"

	"warden/api"
	"warden/internal/placing/volumerule"
	"warden/store"
)

// writerGrace is how long a reader in a stack waits for its writer to be created. The docker
// command creates the services of a stack one by one, in any order.
const writerGrace = 10 * time.Second

// volumeState returns the records that package volumerule reads.
func (c *cluster) volumeState() volumerule.State {
	return volumerule.State{ApplyVersion: c.version, Node: c.record, Zone: c.zone, Services: c.services, Service: c.named, Volumes: c.volumes,
		Slot: func(id string, slot uint64) []*api.Task {
			if c.slot != nil {
				return c.slot(id, slot)
			}
			return slices.DeleteFunc(slices.Clone(c.present()), func(t *api.Task) bool { return t.ServiceId != id || t.Slot != slot })
		},
		Nodes: sync.OnceValue(func() (nodes []*api.Node) {
			for _, id := range c.ids() {
				if n := c.record(id); n != nil {
					nodes = append(nodes, n)
				}
			}
			return nodes
		})}
}

// astray returns a reason if the placed task is a reader that started before its writer, and can
// now go to the data on another node. Otherwise it returns "". A job runs to its end.
func (c *cluster) astray(s *api.Service, t *api.Task) string {
	for name := range t.Volumes() {
		if !s.Follows(t, name) || s.Spec.Mode.Job() || s.RunsOnce() || !c.volume(t.GetNodeId(), name).GetUnwritten() {
			continue
		}
		if c.readers == nil {
			c.readers = volumerule.New(c.volumeState())
		}
		verdicts := c.readers.Place(s, t, t)
		if slices.ContainsFunc(verdicts, func(v *volumerule.Verdict) bool { return v.Waits }) {
			return ""
		}
		for _, v := range verdicts {
			if v.Name == name && v.Home != "" && v.Home != t.GetNodeId() {
				return "the data of volume " + name + " is on node " + c.host(v.Home).Hostname
			}
		}
	}
	return ""
}

// noteData adds the work that follows if volumes of the given names may have got data.
func (o *Orchestrator) noteData(v *store.View, names map[string]bool, todo *work) {
	for name := range names {
		todo.now = todo.now || len(o.waiting) > 0
		for _, volume := range v.VolumesByName(name) {
			if !volume.GetUnwritten() {
				continue
			}
			for _, t := range v.TasksByVolume(volume.GetId()) {
				o.memory.markTask(t)
				todo.service(t.GetServiceId())
			}
		}
	}
}
