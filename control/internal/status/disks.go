package status

import (
	"warden"
	"warden/api"
	"warden/clusterhealth"
	"warden/control/internal/report"
	"warden/store"
)

// shortDisk returns the node's worst disk, or nil if its disks have room. The last report of a node
// that is down still counts, because the disk may be the reason.
func shortDisk(v *store.View, n *api.Node) *api.ShortDisk {
	if v.ApplyVersion() < warden.DisksVersion {
		return nil
	}
	return n.GetDescription().WorstDisk()
}

// reportDisks reports a node that is short of disk space.
func reportDisks(r report.Status, v *store.View, n *api.Node) {
	if d := shortDisk(v, n); d != nil {
		r.Unwell = append(r.Unwell, clusterhealth.AboutNode(n)+": "+clusterhealth.AboutDisk(d))
	}
}
