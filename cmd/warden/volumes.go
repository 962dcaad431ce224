package main

import "warden/executor"

// HasVolume implements executor.VolumeLister. Both executors share the volumes.
func (b both) HasVolume(name string) bool { return b.process.(executor.VolumeLister).HasVolume(name) }

// ListVolumes implements executor.VolumeLister.
func (b both) ListVolumes(cluster string) map[string]string {
	return b.process.(executor.VolumeLister).ListVolumes(cluster)
}
