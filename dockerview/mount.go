package dockerview

import (
	"cmp"

	"warden/api"
)

// defaultTmpfsMode is the mode of a tmpfs mount that specifies none.
const defaultTmpfsMode = 0o1777

// mounts shows a task's mounts. As in Docker, each mount shows only the options of its type.
func mounts(all []*api.Mount) []Object {
	shown := make([]Object, 0, len(all))
	for _, m := range all {
		o := Object{{"Type", m.GetType().Word()}, {"Source", m.GetSource()}, {"Target", m.GetTarget()}, {"ReadOnly", m.GetReadOnly()}}
		if m.GetType() == api.MountType_MOUNT_TYPE_VOLUME || m.GetSubpath() != "" || len(m.GetLabels()) > 0 {
			options := Object{{"NoCopy", m.GetNoCopy()}, {"Labels", labelsOf(m.GetLabels())}, {"Subpath", m.GetSubpath()}}
			if len(m.GetDriverOptions()) > 0 {
				options = append(options, Member{"DriverConfig", Object{{"Name", "local"}, {"Options", labelsOf(m.GetDriverOptions())}}})
			}
			o = append(o, Member{"VolumeOptions", options})
		}
		if m.GetType() == api.MountType_MOUNT_TYPE_BIND {
			o = append(o, Member{"BindOptions", Object{{"Propagation", cmp.Or(m.GetPropagation(), "rprivate")}, {"NonRecursive", m.GetNonRecursive()},
				{"ReadOnlyNonRecursive", m.GetWritableBelow()}}})
		}
		size, mode, owned := m.GetTmpfsSizeBytes(), m.GetTmpfsMode(), m.GetTmpfsUid() != 0 || m.GetTmpfsGid() != 0
		if m.GetType() == api.MountType_MOUNT_TYPE_TMPFS || size != 0 || mode != 0 || owned {
			options := Object{{"SizeBytes", size}, {"Mode", cmp.Or(mode, defaultTmpfsMode)}}
			if owned {
				options = append(options, Member{"UID", m.GetTmpfsUid()}, Member{"GID", m.GetTmpfsGid()})
			}
			o = append(o, Member{"TmpfsOptions", options})
		}
		shown = append(shown, o)
	}
	return shown
}
