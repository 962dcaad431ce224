package clusterhealth

import "warden/api"

// The lines about a node's short disk end with one of these effects.
const (
	DiskFullEffect  = ", so the node gets no new tasks until you make room"
	DiskShortEffect = ", so the node gets only the tasks that fit no other node until you make room"
)

// AboutDisk says that a node's disk is short of space, and what follows from that.
func AboutDisk(d *api.ShortDisk) string {
	if d.Full() {
		return d.Text() + DiskFullEffect
	}
	return d.Text() + DiskShortEffect
}
