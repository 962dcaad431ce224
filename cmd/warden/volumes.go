package main

import (
	"os"

	"warden/cmd/warden/internal/enginevolumes"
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

// engineVolumes returns where to look for the volumes of the host's Docker Engine. A node that was
// told to use no engine stays off the default socket.
func (o options) engineVolumes() enginevolumes.Source {
	switch {
	case os.Getenv("DOCKER_HOST") != "":
		return enginevolumes.Source{Socket: engineSocket()}
	case o.executor == "process":
		return enginevolumes.Source{Config: enginevolumes.DefaultConfig}
	}
	return enginevolumes.Source{Socket: engineSocket(), Config: enginevolumes.DefaultConfig}
}
