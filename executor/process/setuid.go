package process

import (
	"golang.org/x/sys/unix"

	"warden/executor/confine"
	"warden/taskspec"
)

// Set-uid programs of an image gain their privileges only if the zone allows that. They then gain
// the ids and capabilities of the task's user namespace, and nothing on the node. Volumes and bind
// mounts always have the flag nosuid.

// rootFlags returns the mount flags of the root of a task that runs an image.
func rootFlags(p taskspec.Program) uintptr {
	if p.RunsSetuid() {
		return unix.MS_NODEV
	}
	return hardened
}

// finishImage sets the final flags of the root of a task that runs an image.
func (b *builder) finishImage(p taskspec.Program) {
	if p.RunsSetuid() && b.err == nil {
		b.do("preparing programs with file capabilities", confine.IgnoreFileCapabilities(p.Container.CapabilityMask(), true))
	}
	if p.Container.ReadOnly {
		b.mount("", "/", "", unix.MS_REMOUNT|unix.MS_BIND|unix.MS_RDONLY|rootFlags(p), "")
	}
}

// keepSetuid installs the seccomp filter without no_new_privs if the task may run set-uid programs.
// A later confine.Apply then changes nothing. The caller must have reduced its bounding set, and
// must still have the capability SYS_ADMIN.
func (j initJob) keepSetuid() error {
	if !j.RunsSetuid() {
		return nil
	}
	return confine.ApplyForSetuid()
}
