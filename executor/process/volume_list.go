package process

// HasVolume implements executor.VolumeLister.
func (e *Executor) HasVolume(name string) bool { return e.node.Has(name) }

// ListVolumes implements executor.VolumeLister.
func (e *Executor) ListVolumes(cluster string) map[string]string { return e.node.List(cluster) }
