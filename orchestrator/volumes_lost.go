package orchestrator

import (
	"cmp"
	"slices"

	"warden/api"
	"warden/scheduler"
)

// awaitOperators fills found.waits for the tasks that may get no volume before an operator decides.
// It first sends each task to the volumes that an operator has confirmed for it.
func (c *cluster) awaitOperators(found *volumes, waits []*api.Task, copies map[string][]*api.Volume) {
	waits = slices.DeleteFunc(slices.Clone(waits), func(t *api.Task) bool {
		s := c.service(t.GetServiceId())
		return !s.GetVolumesHeld() && len(s.GetLostVolumes()) == 0
	})
	slices.SortFunc(waits, func(a, b *api.Task) int {
		return cmp.Or(cmp.Compare(a.GetServiceName(), b.GetServiceName()), cmp.Compare(a.GetSlot(), b.GetSlot()), cmp.Compare(a.GetId(), b.GetId()))
	})
	for _, t := range waits {
		s, needs := c.service(t.GetServiceId()), found.needs[t.GetId()]
		for i, need := range needs {
			at := s.LossOf(t, need.Name)
			if at < 0 || need.Home != "" || s.LostVolumes[at].GetReplacedOn() != "" {
				continue
			}
			// The slot may have shared the volume, which then belongs to another slot.
			if node := s.LostVolumes[at].GetNodeId(); slices.ContainsFunc(copies[need.Name], func(v *api.Volume) bool {
				return v.GetNodeId() == node && v.GetZone() == t.GetSpec().GetZone() && !c.shut(v)
			}) {
				needs[i].Home = node
			}
		}
		if s.GetVolumesHeld() {
			c.reserve(found, t, copies)
		}
		for _, need := range needs {
			if why := s.VolumeWait(c.zone(t.GetSpec().GetZone()), t, need.Name, need.Home); why != "" {
				found.waits[t.GetId()] = scheduler.Unfit(scheduler.ClassVolume, why+": `wardenctl status` shows how to get the data back "+
					"with `volume restore` or `volume confirm`. To start without the data, run "+api.AcceptEmptyCommand(t.GetServiceName()))
				break
			}
		}
	}
}

// reserve looks for a node that has records of all volumes of t, and makes it their home. A volume
// that t does not own must be free, because two services that use the same volume name may have had
// separate data.
func (c *cluster) reserve(found *volumes, t *api.Task, copies map[string][]*api.Volume) {
	needs := found.needs[t.GetId()]
	suits := func(node string) bool {
		fits, _ := scheduler.Belongs(c.host(node).Node, c.group(t).Group)
		return fits && cmp.Or(t.GetOnlyNode(), node) == node && !slices.ContainsFunc(needs, func(need scheduler.Volume) bool {
			if need.Home != "" {
				return need.Home != node
			}
			use, recorded := found.on[node][need.Name]
			return !recorded || use != scheduler.VolumeFree
		})
	}
	for _, v := range copies[needs[0].Name] {
		if suits(v.GetNodeId()) {
			for i := range needs {
				if needs[i].Home = v.GetNodeId(); !needs[i].Follows {
					found.on[v.GetNodeId()][needs[i].Name] = scheduler.VolumeTaken
				}
			}
			return
		}
	}
}
