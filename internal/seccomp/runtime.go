package seccomp

import (
	"os"

	"golang.org/x/sys/unix"
)

// Runtime returns the rules that a running Go program needs, also with cgo and the race detector.
// They let this process use memory, threads, timers and its open files. They do not let it map
// code, start a process, or signal another one.
func Runtime() []Rule {
	rules := Allow(unix.SYS_FUTEX, unix.SYS_READ, unix.SYS_WRITE, unix.SYS_PREAD64, unix.SYS_CLOSE,
		unix.SYS_EPOLL_PWAIT, unix.SYS_EPOLL_CTL, unix.SYS_EPOLL_CREATE1, unix.SYS_EVENTFD2, unix.SYS_PPOLL,
		unix.SYS_NANOSLEEP, unix.SYS_CLOCK_NANOSLEEP, unix.SYS_CLOCK_GETTIME, unix.SYS_GETTIMEOFDAY, unix.SYS_RESTART_SYSCALL,
		unix.SYS_SCHED_YIELD, unix.SYS_SCHED_GETAFFINITY, unix.SYS_MUNMAP, unix.SYS_MADVISE, unix.SYS_BRK,
		unix.SYS_RT_SIGACTION, unix.SYS_RT_SIGPROCMASK, unix.SYS_RT_SIGRETURN, unix.SYS_SIGALTSTACK,
		unix.SYS_GETPID, unix.SYS_GETTID, unix.SYS_GETUID, unix.SYS_GETEUID, unix.SYS_GETRANDOM,
		unix.SYS_SET_ROBUST_LIST, unix.SYS_RSEQ, unix.SYS_EXIT, unix.SYS_EXIT_GROUP)
	// F_SETOWN is missing, because it has the kernel signal any process of the same user.
	for _, command := range []uint32{unix.F_GETFL, unix.F_SETFL, unix.F_GETFD, unix.F_SETFD, unix.F_DUPFD_CLOEXEC} {
		rules = append(rules, Rule{Call: unix.SYS_FCNTL, Args: Args{1: Is(command)}})
	}
	return append(rules,
		Rule{Call: unix.SYS_MMAP, Args: Args{2: {Mask: unix.PROT_EXEC}}},
		Rule{Call: unix.SYS_MPROTECT, Args: Args{2: {Mask: unix.PROT_EXEC}}},
		Rule{Call: unix.SYS_TGKILL, Args: Args{Is(uint32(os.Getpid()))}},
		Rule{Call: unix.SYS_CLONE, Args: Args{{Mask: unix.CLONE_THREAD, Value: unix.CLONE_THREAD}}},
		// A filter cannot read the flags of clone3. With ENOSYS, libraries fall back to clone.
		Rule{Call: unix.SYS_CLONE3, Errno: unix.ENOSYS})
}
