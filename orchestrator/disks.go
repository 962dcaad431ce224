package orchestrator

import (
	"warden"
	"warden/api"
)

// shortDisk returns the text of a node's worst disk, or "" if its disks have room, and whether that
// disk is full.
func (c *cluster) shortDisk(d *api.NodeDescription) (text string, full bool) {
	worst := d.WorstDisk()
	if worst == nil || c.version < warden.DisksVersion {
		return "", false
	}
	return worst.Text(), worst.Full()
}
