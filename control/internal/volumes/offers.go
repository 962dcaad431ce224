package volumes

import (
	"cmp"
	"slices"
	"strings"

	"warden/api"
	"warden/internal/placing/volumehint"
	"warden/internal/placing/volumerule"
	"warden/store"
)

// restoreOffer returns the command that restores a backup of the lost volume where the slot's task
// gets it. down has the IDs of nodes that are down, and gone lists those that are about to leave.
func restoreOffer(v *store.View, s *api.Service, l *api.LostVolume, down map[string]bool, gone ...*api.Node) string {
	stays := func(n *api.Node) bool {
		return n.GetZone() == s.Spec.Task.Zone && !slices.ContainsFunc(gone, func(o *api.Node) bool { return o.Id == n.Id })
	}
	if awaitsFolder(v, l) {
		return volumehint.Restore(NodeRef(v, v.Node(l.NodeId)), "", l.Name)
	}
	for _, o := range v.VolumesByName(l.Name) {
		if n := v.Node(o.NodeId); stays(n) && !o.Removing && o.Shares(s.Spec.Name, l.Slot) && strings.EqualFold(n.Hostname, l.ReplacedOn) {
			return volumehint.Restore(NodeRef(v, n), "", l.Name)
		}
	}
	// The slot's volumes must end up on one node, and must not replace the data of another slot.
	var first, beside string
	t := volumerule.TaskOf(s, l.Slot)
	for _, n := range volumerule.Hosts(v.Nodes(), t.Spec) {
		if o := v.Volume(n.Id, l.Name); !stays(n) || o != nil && !volumerule.Yields(n, o) {
			continue
		}
		if !down[n.Id] {
			first = cmp.Or(first, n.Id)
		}
		for name := range t.On(n).Volumes() {
			if v.Volume(n.Id, name).Shares(t.ServiceName, t.Slot) {
				beside = n.Id
			}
		}
	}
	node := volumehint.AnyNode
	if id := cmp.Or(beside, first); id != "" {
		node = NodeRef(v, v.Node(id))
	}
	return volumehint.Restore(node, slotName(s.Spec.Name, l.Slot), l.Name)
}

// waysBack returns the sentences that say how waiting slots get their data back, and last how they
// start without it. The result begins with ". ".
func waysBack(v *store.View, s *api.Service, losses []*api.LostVolume, down map[string]bool, gone ...*api.Node) string {
	text := confirmOffers(v, s, losses, gone...)
	switch l := losses[0]; l.Cause {
	case api.LossCause_LOSS_CAUSE_MISSING:
		text += ". Check that the node has mounted its disks"
	case api.LossCause_LOSS_CAUSE_NODE_MOVED, api.LossCause_LOSS_CAUSE_SERVICE_MOVED:
		text += ". The data is back when the node and the service are in their former zone again"
	default:
		for _, n := range v.Nodes() {
			if n.Zone == s.Spec.Task.Zone && strings.EqualFold(n.Hostname, l.Hostname) && slices.Contains(claimsOf(v, n), l.Name) {
				text += ". If you have joined that host again, run " + confirmCommand(v, n, "--for "+slotName(s.Spec.Name, l.Slot)+" "+l.Name)
				break
			}
		}
	}
	return text + ". To restore a backup, run " + restoreOffer(v, s, losses[0], down, gone...) +
		". To go on without the data, run " + api.AcceptEmptyCommand(s.Spec.Name)
}
