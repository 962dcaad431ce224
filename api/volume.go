package api

import (
	"iter"
	"slices"

	"warden/taskspec"
)

// Volumes yields the names of the volumes that the task has or is to have, each once, in the order of its mounts, and the labels of one that it
// makes. Volumes that end with the task have no name, and are left out. Pure.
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

// HasVolume reports whether Volumes yields the name; "": any. Pure.
func (t *Task) HasVolume(name string) bool {
	for have := range t.Volumes() {
		if have == name || name == "" {
			return true
		}
	}
	return false
}

// KeepsVolumes reports whether tasks of the spec have volumes that stay when they end. Pure.
func (s *TaskSpec) KeepsVolumes() bool {
	return slices.ContainsFunc(s.GetMounts(), func(m *Mount) bool { return m.GetType() == MountType_MOUNT_TYPE_VOLUME && m.GetSource() != "" })
}
