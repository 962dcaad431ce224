package status

import (
	"cmp"
	"strconv"

	"warden"
	"warden/api"
	"warden/control/internal/report"
	"warden/internal/clients/finding"
	"warden/internal/running/protection"
)

// protectionKinds has the kind of finding for each protection.
var protectionKinds = map[string]*finding.Kind{
	protection.UserNamespaces:   finding.NoUserNamespaces,
	protection.IDs:              finding.FewIDs,
	protection.Cgroups:          finding.NoCgroups,
	protection.Supervisors:      finding.UnconfinedSupervisors,
	protection.WriteLimit:       finding.NoWriteLimit,
	protection.AppArmor:         finding.HostProfiles,
	protection.NoSwap:           finding.SecretsSwap,
	protection.CgroupNamespaces: finding.NoCgroupNamespaces,
	protection.WorkloadAPIUser:  finding.SharedAPIUser,
	protection.OfflineLimit:     finding.OfflineLimitUnsaved,
	protection.ConfinedChildren: finding.ChildUnconfined,
	protection.WorkingChildren:  finding.ChildFailing,
	protection.NewSupervisors:   finding.OldSupervisors,
	protection.Capabilities:     finding.CapabilitiesKept,
}

// droppedProtections names the protections that nodes had to drop. Nodes with the same reason share
// a finding. A drained node, such as a manager in a container, has no tasks to protect. But it
// still has a daemon, and may ask registries about tags. Pure.
func droppedProtections(nodes []*api.Node) (found finding.List) {
	type drop struct {
		kind   *finding.Kind
		reason string
	}
	drops := map[drop][]*api.Node{}
	for _, n := range nodes {
		// A list that a manager of an earlier release has stored was not checked.
		all := n.GetDescription().GetDroppedProtections()
		for _, p := range all[:min(len(all), protection.DroppedMax)] {
			d := drop{cmp.Or(protectionKinds[p.GetName()], finding.ProtectionDropped), warden.Cut(p.GetReason(), warden.LabelValueMax)}
			if n.Availability == api.Availability_AVAILABILITY_DRAIN && d.kind != finding.CapabilitiesKept {
				if d.kind != finding.ChildUnconfined {
					continue
				}
				d.kind = finding.DrainedChildUnconfined
			}
			drops[d] = append(drops[d], n)
		}
	}
	for d, on := range drops {
		found.Add(d.kind, report.Hosts(on), strconv.Quote(d.reason))
	}
	return report.PerNode(found.Sorted())
}
