package process

import "warden/executor/mounts"

// HasVolume implements executor.VolumeLister.
func (e *Executor) HasVolume(name string) bool { return e.node.Has(name) }

// ListVolumes implements executor.VolumeLister.
func (e *Executor) ListVolumes(cluster string) map[string]string { return e.node.List(cluster) }

// MountsNode returns the location of the node's volumes, so that the daemon can copy their data.
func (e *Executor) MountsNode() mounts.Node { return e.node }
