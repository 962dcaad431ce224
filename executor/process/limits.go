package process

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"warden"
	"warden/internal/thread"
	"warden/taskspec"
)

// setSysctls applies the task's sysctls. Network sysctls are set in the calling thread's network
// namespace, which the task shares. The others are set in init's IPC and UTS namespaces.
func (s *supervisor) setSysctls() error {
	var ours, inits []string
	for name := range s.job.Container.Sysctls {
		if strings.HasPrefix(name, "net.") {
			ours = append(ours, name)
		} else {
			inits = append(inits, name)
		}
	}
	if err := s.writeSysctls(ours); err != nil || len(inits) == 0 {
		return err
	}
	return thread.Run(func() error {
		pidfd, err := unix.PidfdOpen(s.init.Process.Pid, 0)
		if err == nil {
			defer unix.Close(pidfd)
			err = unix.Setns(pidfd, unix.CLONE_NEWIPC|unix.CLONE_NEWUTS)
		}
		if err != nil {
			return warden.Recode(warden.CodeInternal, "entering the task's namespaces", err)
		}
		if err = s.writeSysctls(inits); err == nil {
			return nil
		}
		// Newer kernels (6.x) allow the write only for root of the task's user namespace, so switch
		// this thread to that uid and retry.
		if _, _, errno := unix.RawSyscall(unix.SYS_SETRESUID, uintptr(s.job.IDBase), uintptr(s.job.IDBase), 0); errno != 0 {
			return err
		}
		// The thread may still exist during jail, which needs the same user on all threads.
		defer unix.RawSyscall(unix.SYS_SETRESUID, 0, 0, 0)
		return s.writeSysctls(inits)
	})
}

func (s *supervisor) writeSysctls(names []string) error {
	for _, name := range names {
		value := s.job.Container.Sysctls[name]
		if err := os.WriteFile(sysctlPath(name), []byte(value), 0); err != nil {
			return warden.Errorf(warden.CodeInvalid, "setting the task's sysctl "+name, "this node's kernel refuses the value %.100q: %w", value, err)
		}
	}
	return nil
}

// sysctlPath returns the file in /proc/sys for a sysctl. As in sysctl(8), the first "." or "/" in
// the name determines the separator. If the separator is ".", a "/" stands for a literal dot.
func sysctlPath(name string) string {
	if i := strings.IndexAny(name, "./"); i >= 0 && name[i] == '.' {
		name = strings.Map(func(r rune) rune {
			switch r {
			case '.':
				return '/'
			case '/':
				return '.'
			}
			return r
		}, name)
	}
	return "/proc/sys/" + name
}

// setLimits sets the task's sysctls and raises init's hard ulimits to the task's values, because
// init lacks the privilege to raise them itself. Once the program runs, the caller uses restore to
// give init its original limits back, because the program's limits might make init fail.
func (s *supervisor) setLimits() (restore func(), err error) {
	if err := s.setSysctls(); err != nil {
		return nil, err
	}
	before := map[int]unix.Rlimit{}
	restore = func() {
		for n, l := range before {
			_ = unix.Prlimit(s.init.Process.Pid, n, &l, nil) // fails if init has already exited
		}
	}
	for _, u := range s.job.Container.Ulimits {
		n := taskspec.UlimitNumber(u.Name)
		var now unix.Rlimit
		err := unix.Prlimit(s.init.Process.Pid, n, nil, &now)
		if err == nil {
			// The hard limit stays raised, for health checks and commands.
			raised := unix.Rlimit{Cur: now.Cur, Max: max(now.Max, rlimit(u).Max)}
			before[n], err = raised, unix.Prlimit(s.init.Process.Pid, n, &raised, nil)
		}
		if errors.Is(err, unix.EPERM) {
			restore()
			return nil, warden.Hint(warden.Errorf(warden.CodeInvalid, "setting the task's ulimit "+u.Name, "the daemon may set %d at most: it lacks the capability SYS_RESOURCE", now.Max),
				"in a container, give it this right with: docker run --cap-add SYS_RESOURCE")
		}
		if err != nil {
			restore()
			return nil, warden.Errorf(warden.CodeInvalid, "setting the task's ulimit "+u.Name, "this node's kernel refuses %d: %w", u.Hard, err)
		}
	}
	return restore, nil
}

// rlimit converts a ulimit for the kernel. A limit of -1 becomes RLIM_INFINITY.
func rlimit(u taskspec.Ulimit) unix.Rlimit {
	return unix.Rlimit{Cur: uint64(u.Soft), Max: uint64(u.Hard)}
}

// takeLimits sets the task's ulimits on this process, so that the program inherits them.
func (j initJob) takeLimits() error {
	for _, u := range j.Container.Ulimits {
		l := syscall.Rlimit(rlimit(u))
		// This must be syscall.Setrlimit. Otherwise package syscall would reset the program's open
		// file limit to the value that this process started with.
		if err := syscall.Setrlimit(taskspec.UlimitNumber(u.Name), &l); err != nil {
			return fmt.Errorf("setting the ulimit %s: %w", u.Name, err)
		}
	}
	return nil
}
