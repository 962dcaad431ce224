package api

import (
	"fmt"
	"iter"
	"slices"

	"warden/taskspec"
)

const (
	// LostVolumesMax bounds Service.LostVolumes. While the list is full, it may lack losses, so
	// every volume that a task of the service would create counts as a replacement.
	LostVolumesMax = 128
	// ClaimedVolumesMax bounds the claims in a node's record.
	ClaimedVolumesMax = 64
	// EngineVolumesMax and EngineVolumeBytesMax bound the number and the total length of the names
	// in NodeDescription.EngineVolumes.
	EngineVolumesMax     = 1024
	EngineVolumeBytesMax = 16 << 10
)

// VolumeSource returns the source of the task's first mount of the named volume, or "".
func (t *Task) VolumeSource(name string) string {
	for _, m := range t.GetSpec().GetMounts() {
		if name != "" && t.VolumeName(m) == name {
			return m.GetSource()
		}
	}
	return ""
}

// LossOf returns the index in s.LostVolumes of the loss of the named volume in t's slot, or -1. The
// tasks of a global service go by their nodes instead of their slots.
func (s *Service) LossOf(t *Task, name string) int {
	if len(s.GetLostVolumes()) == 0 {
		return -1
	}
	source := t.VolumeSource(name)
	return slices.IndexFunc(s.LostVolumes, func(l *LostVolume) bool {
		mine := l.GetSlot() == t.GetSlot()
		if t.GetOnlyNode() != "" {
			mine = l.GetNodeId() == t.GetOnlyNode()
		}
		return mine && (l.GetName() == name || l.GetSource() == source)
	})
}

// VolumeWait returns why t must wait for an operator instead of getting the named volume, or "" if
// t need not wait. home is the ID of the node on which t would find a record of the volume, or ""
// if t would create the volume. The scheduler and the store both decide with this function.
func (s *Service) VolumeWait(zone *Zone, t *Task, name, home string) string {
	i := s.LossOf(t, name)
	switch waits := zone.GetWaitForLostVolumes(); {
	case waits && i >= 0 && s.LostVolumes[i].GetReplacedOn() == "" && s.LostVolumes[i].GetNodeId() != home:
		return s.LostVolumes[i].Text()
	case home != "":
	case waits && len(s.GetLostVolumes()) >= LostVolumesMax:
		return fmt.Sprintf("the service has lost %d volumes or more", LostVolumesMax)
	case s.GetVolumesHeld():
		return fmt.Sprintf("a node may have data of volume %s that the cluster does not know", name)
	}
	return ""
}

// Text says which volume was lost, and how.
func (l *LostVolume) Text() string {
	how := "does not have it any more"
	switch l.GetCause() {
	case LossCause_LOSS_CAUSE_NODE_REMOVED:
		how = "was removed"
	case LossCause_LOSS_CAUSE_NODE_MOVED:
		how = "has moved to another zone"
	case LossCause_LOSS_CAUSE_SERVICE_MOVED:
		how = "is in the service's former zone"
	}
	return fmt.Sprintf("volume %s was on node %s, which %s", l.GetName(), l.GetHostname(), how)
}

// AcceptEmptyCommand returns the command that accepts the losses of a service, in backticks.
func AcceptEmptyCommand(service string) string {
	return "`wardenctl service accept-empty " + service + "`"
}

// ClaimedVolumes yields the names of the volumes that the node claims to have for its present zone.
// Some may have got a record since the node's report. An older manager stores a report unchecked,
// so the names and their number are checked here.
func (n *Node) ClaimedVolumes() iter.Seq[string] {
	return func(yield func(string) bool) {
		all := n.GetDescription().GetVolumes()
		for _, c := range all[:min(len(all), ClaimedVolumesMax)] {
			if c.ValidIn(n.GetZone()) && !yield(c.GetName()) {
				return
			}
		}
	}
}

// ClaimsVolume reports whether ClaimedVolumes yields the name.
func (n *Node) ClaimsVolume(name string) bool {
	return slices.Contains(slices.Collect(n.ClaimedVolumes()), name)
}

// ValidIn reports whether the claim is well-formed and names data that the zone's tasks can get.
func (c *ClaimedVolume) ValidIn(zone string) bool {
	return (c.GetZone() == "" || c.GetZone() == zone) && taskspec.CheckVolumeName(c.GetName()) == nil
}

// EngineVolumes returns the names of the volumes that the node claims its Docker Engine has. An
// older manager stores a report unchecked, so the names are checked here.
func (n *Node) EngineVolumes() []string {
	return CutEngineVolumes(n.GetDescription().GetEngineVolumes())
}

// CutEngineVolumes returns the valid names, as many as a node's description may have.
func CutEngineVolumes(names []string) (valid []string) {
	room := EngineVolumeBytesMax
	for _, name := range names[:min(len(names), EngineVolumesMax)] {
		if room -= len(name); room >= 0 && taskspec.CheckVolumeName(name) == nil {
			valid = append(valid, name)
		}
	}
	return valid
}
