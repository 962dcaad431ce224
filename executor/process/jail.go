package process

import (
	"golang.org/x/sys/unix"

	"warden/internal/privilege"
	"warden/internal/running/lease"
	"warden/internal/seccomp"
)

// here is the task's directory for a supervisor, before and after jail.
const here = "."

// jail takes from the supervisor all that it needed only to start the task. It stays root, so that
// no user of the host can signal it, but it sees only the task's directory. It can start no
// program, make no socket, and signal only its own task.
func (s *supervisor) jail() error {
	// The kernel also demands KILL for the signal that ends init when the supervisor dies.
	capabilities := []int{unix.CAP_KILL}
	rules := append(seccomp.Allow(
		unix.SYS_FSTAT, unix.SYS_FTRUNCATE, // files
		unix.SYS_ACCEPT4, unix.SYS_GETSOCKNAME, unix.SYS_WRITEV, // attached clients
		// it cannot open another pidfd
		unix.SYS_WAITID, unix.SYS_WAIT4, unix.SYS_PIDFD_SEND_SIGNAL),
		seccomp.Rule{Call: unix.SYS_KILL, Args: seccomp.Args{seccomp.Is(uint32(s.init.Process.Pid))}},
		seccomp.Rule{Call: unix.SYS_IOCTL, Args: seccomp.Args{1: seccomp.Is(unix.TIOCSWINSZ)}})
	if s.lease != nil {
		rules = append(rules, seccomp.Allow(lease.Calls...)...)
	}
	if s.layer != nil {
		// setSync needs SYS_ADMIN. The supervisor cannot open the settings of another file system.
		capabilities = append(capabilities, unix.CAP_SYS_ADMIN)
		rules = append(rules, seccomp.Allow(unix.SYS_FSTATFS, unix.SYS_PWRITE64, unix.SYS_FSYNC, unix.SYS_SYNC_FILE_RANGE, unix.SYS_SYNCFS)...)
		for _, command := range []uint32{unix.FSCONFIG_SET_FLAG, unix.FSCONFIG_CMD_RECONFIGURE} {
			rules = append(rules, seccomp.Rule{Call: unix.SYS_FSCONFIG, Args: seccomp.Args{1: seccomp.Is(command)}})
		}
	}
	return privilege.Jail(rules, capabilities...)
}
