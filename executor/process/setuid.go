package process

import (
	"cmp"

	"golang.org/x/sys/unix"

	"warden/executor/confine"
	"warden/executor/refresh"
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

// preparePrograms lets programs such as ping start in a root without the flag nosuid. It must run
// before volumes are mounted, whose files other tasks can replace with symlinks at any time.
func (b *builder) preparePrograms(p taskspec.Program) {
	if p.RunsSetuid() && b.err == nil {
		b.do("preparing programs with file capabilities", confine.IgnoreFileCapabilities(p.Container.CapabilityMask(), true))
	}
}

// finishImage sets the final flags of the root of a task that runs an image.
func (b *builder) finishImage(p taskspec.Program) {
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
	if err := dropBounding(j.Container.CapabilityMask(), onAllThreads); err != nil {
		return err
	}
	return confine.ApplyForSetuid()
}

// askToStop has init send the stop signal to the program. If sudo can have made the program root,
// init may lack the permission, so the supervisor sends the signal itself. The init of a program
// that is process 1 keeps that permission; see retire.
func (s *supervisor) askToStop() {
	if c := s.job.Container; s.job.RunsSetuid() && !c.IsFirst(s.job.Command) {
		if fd, err := unix.PidfdOpen(s.init.Process.Pid, 0); err == nil {
			defer unix.Close(fd)
			if (refresh.Init{PID: s.init.Process.Pid, FD: fd}).Signal(cmp.Or(stopSignal(c), unix.SIGTERM)) == nil {
				return
			}
		}
	}
	_ = s.init.Process.Signal(unix.SIGTERM)
}

// stopSignal returns the signal that replaces SIGTERM for the program, or 0 if there is none.
func stopSignal(c taskspec.Container) unix.Signal {
	return unix.Signal(taskspec.SignalNumber(taskspec.SignalName(c.StopSignal)))
}
