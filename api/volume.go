package api

import (
	"iter"
	"slices"

	"warden"
	"warden/taskspec"
)

// Volumes yields each named volume that the task mounts, once, in the order of the mounts. With
// each name come the labels that the volume gets if this task creates it. Anonymous volumes, which
// are deleted with the task, are skipped.
func (t *Task) Volumes() iter.Seq2[string, map[string]string] {
	return func(yield func(string, map[string]string) bool) {
		var seen []string
		for _, m := range t.GetSpec().GetMounts() {
			name := t.VolumeName(m)
			if name == "" || slices.Contains(seen, name) {
				continue
			}
			seen = append(seen, name)
			if !yield(name, m.GetLabels()) {
				return
			}
		}
	}
}

// VolumeName returns the name of the volume that one of the task's mounts refers to. It returns ""
// if the mount has no named volume, or if its placeholders give no valid name, in which case the
// node rejects the task. While the task has no node, the placeholders of the node stay in the name.
func (t *Task) VolumeName(m *Mount) string {
	switch {
	case !m.keepsVolume():
		return ""
	// Managers of every version must give the same name to a source that all of them accept.
	case !t.GetSpec().GetTemplates() || taskspec.CheckVolumeSource(m.GetSource()) == nil:
		return taskspec.VolumeName(m.GetSource(), t.GetServiceName(), t.GetSlot())
	}
	facts := t.Facts()
	if t.GetNodeId() == "" {
		return facts.VolumePattern(m.GetSource())
	}
	name, _ := facts.VolumeName(m.GetSource())
	return name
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
	return slices.ContainsFunc(s.GetMounts(), (*Mount).keepsVolume)
}

// keepsVolume reports whether m is a named volume that a node stores. The name of a volume with
// driver options is only a label.
func (m *Mount) keepsVolume() bool {
	return m.GetType() == MountType_MOUNT_TYPE_VOLUME && m.GetSource() != "" && len(m.GetDriverOptions()) == 0
}

// MountsAt returns the spec with its mounts as the managers of an apply version understand them.
// Before warden.NetworkSharesVersion, a volume with driver options is a local volume. The result
// may share memory with s.
func (s *TaskSpec) MountsAt(applyVersion uint32) *TaskSpec {
	hasOptions := func(m *Mount) bool { return len(m.GetDriverOptions()) > 0 }
	if applyVersion >= warden.NetworkSharesVersion || !slices.ContainsFunc(s.GetMounts(), hasOptions) {
		return s
	}
	s = Clone(s)
	for _, m := range s.Mounts {
		m.DriverOptions = nil
	}
	return s
}

// MountedSources returns the host paths and the network shares that the spec mounts.
func (s *TaskSpec) MountedSources() (paths, shares []string) {
	for _, m := range s.mounts() {
		if m = m.Effective(); m.Type == taskspec.MountBind {
			paths = append(paths, m.Source)
		} else if m.IsShare() {
			if share, err := m.Share(); err == nil {
				shares = append(shares, share.String())
			}
		}
	}
	return paths, shares
}

// OnlyReads reports whether the task mounts the named volume, and cannot write to it.
func (t *Task) OnlyReads(name string) (reads bool) {
	for _, m := range t.GetSpec().GetMounts() {
		if t.VolumeName(m) == name {
			if reads = m.GetReadOnly(); !reads {
				break
			}
		}
	}
	return reads
}

// Follows reports whether t, a task of the service, is a reader of the named volume. A reader
// cannot write. It goes where the data is, and never becomes the owner of that data.
func (s *Service) Follows(t *Task, name string) bool { return s.GetFollowsData() && t.OnlyReads(name) }
