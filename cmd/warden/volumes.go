package main

import (
	"warden/executor"
	"warden/executor/mounts"
)

// HasVolume implements executor.VolumeLister. Both executors share the volumes.
func (b both) HasVolume(name string) bool { return b.process.(executor.VolumeLister).HasVolume(name) }

// ListVolumes implements executor.VolumeLister.
func (b both) ListVolumes(cluster string) map[string]string {
	return b.process.(executor.VolumeLister).ListVolumes(cluster)
}

// MountsNode returns the location of the node's volumes.
func (b both) MountsNode() mounts.Node {
	return b.process.(interface{ MountsNode() mounts.Node }).MountsNode()
}
