package api

import (
	"iter"
	"slices"

	"warden/taskspec"
)

// Volumes yields each named volume that the task mounts, once, in the order of the mounts. With
// each name come the labels that the volume gets if this task creates it. Anonymous volumes, which
// are deleted with the task, are skipped.
func (t *Task) Volumes() iter.Seq2[string, map[string]string] {
	return func(yield func(string, map[string]string) bool) {
		var seen []string
		for _, m := range t.GetSpec().GetMounts() {
			if m.GetType() != MountType_MOUNT_TYPE_VOLUME || m.GetSource() == "" {
				continue
			}
			name := taskspec.VolumeName(m.GetSource(), t.GetServiceName(), t.GetSlot())
			if slices.Contains(seen, name) {
				continue
			}
			seen = append(seen, name)
			if !yield(name, m.GetLabels()) {
				return
			}
		}
	}
}

// HasVolume reports whether the task mounts the named volume. An empty name matches any named
// volume.
func (t *Task) HasVolume(name string) bool {
	for have := range t.Volumes() {
		if have == name || name == "" {
			return true
		}
	}
	return false
}

// KeepsVolumes reports whether the spec mounts a named volume, which outlives its task.
func (s *TaskSpec) KeepsVolumes() bool {
	return slices.ContainsFunc(s.GetMounts(), func(m *Mount) bool { return m.GetType() == MountType_MOUNT_TYPE_VOLUME && m.GetSource() != "" })
}
