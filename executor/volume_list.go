package executor

// VolumeLister is implemented by executors that can say which volumes the node has.
type VolumeLister interface {
	// HasVolume reports whether the node has the data directory of the named volume.
	HasVolume(name string) bool
	// ListVolumes returns the zone of each volume whose data belongs to the cluster, by the
	// volume's name. The zone is empty if any zone may take the data.
	ListVolumes(cluster string) map[string]string
}
