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
// A later confine.Apply then changes nothing. The caller must still have the capabilities SYS_ADMIN
// and SETPCAP.
func (j initJob) keepSetuid() error {
	if !j.RunsSetuid() {
		return nil
	}
	// Without no_new_privs, only the bounding set limits what an exec gains. The task's user can
	// write to init's memory, so no thread of init may keep a larger set.
	if err := dropBounding(j.capabilities(), onAllThreads); err != nil {
		return err
	}
	return confine.ApplyForSetuid()
}
