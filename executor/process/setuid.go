package process

import (
	"cmp"
	"os"

	"golang.org/x/sys/unix"

	"warden/executor/confine"
	"warden/executor/refresh"
	"warden/internal/privilege"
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
	if err := privilege.Bound(j.Container.CapabilityMask(), privilege.AllThreads); err != nil {
		return err
	}
	return confine.ApplyForSetuid()
}

// findProgram returns a pidfd of the program if the supervisor must signal it directly, or else
// nil. If sudo can make the program root, init may lack the permission. The init of a program that
// is process 1 keeps that permission; see retire.
func (s *supervisor) findProgram() *os.File {
	if !s.job.RunsSetuid() || s.job.IsFirst {
		return nil
	}
	fd, err := unix.PidfdOpen(s.init.Process.Pid, 0)
	if err != nil {
		return nil
	}
	defer unix.Close(fd)
	// askToStop then asks init
	program, _ := refresh.Init{PID: s.init.Process.Pid, FD: fd}.OpenProgram()
	return program
}

// askToStop sends the stop signal to the program, or has init send it.
func (s *supervisor) askToStop() {
	signal := cmp.Or(stopSignal(s.job.Container), unix.SIGTERM)
	if s.program == nil || unix.PidfdSendSignal(int(s.program.Fd()), signal, nil, 0) != nil {
		_ = s.init.Process.Signal(unix.SIGTERM)
	}
}

// stopSignal returns the signal that replaces SIGTERM for the program, or 0 if there is none.
func stopSignal(c taskspec.Container) unix.Signal {
	return unix.Signal(taskspec.SignalNumber(taskspec.SignalName(c.StopSignal)))
}
