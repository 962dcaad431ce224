// Package confine holds the isolation code that all executors share: the seccomp filter, the mounts
// that disable file capabilities, the choice of uids that belong to one task only, and the reaping
// of children by a task's process 1.
//
// The package creates no namespaces, users or cgroups and does not know about tasks. The executors
// do that work.
//
// Invariants:
//   - The filter cannot be removed, and every child process inherits it.
//   - Filters stack, so the filter of a container engine still applies. Only SetuidProfile
//     replaces it, and denies what Docker's default profile denies.
//   - A system call that is newer than this package fails with ENOSYS.
//   - DrawIDs never returns a uid that belongs to a user of the host.
//
// The package trusts the kernel. References: seccomp(2), clone(2), subuid(5).
package confine

import (
	"runtime"
	"slices"

	"golang.org/x/sys/unix"

	"warden/internal/seccomp"
)

// newNamespaces holds the flags of clone(2) that create a namespace. CLONE_NEWTIME is left out
// because clone(2) uses its bit for the exit signal.
const newNamespaces = unix.CLONE_NEWNS | unix.CLONE_NEWUSER | unix.CLONE_NEWPID | unix.CLONE_NEWNET | unix.CLONE_NEWIPC |
	unix.CLONE_NEWUTS | unix.CLONE_NEWCGROUP

// deniedCalls lists the system calls that fail with EPERM. They give access to other processes,
// mounts, namespaces, kernel code, clocks or keys, or they have had too many vulnerabilities to be
// worth their use to tasks. archDeniedCalls adds the calls of one architecture.
var deniedCalls = []uint32{
	unix.SYS_ACCT, unix.SYS_ADD_KEY, unix.SYS_BPF, unix.SYS_CLOCK_SETTIME,
	unix.SYS_DELETE_MODULE, unix.SYS_FANOTIFY_INIT, unix.SYS_FINIT_MODULE, unix.SYS_FSCONFIG, unix.SYS_FSMOUNT, unix.SYS_FSOPEN,
	unix.SYS_FSPICK, unix.SYS_GET_MEMPOLICY, unix.SYS_INIT_MODULE, unix.SYS_IO_URING_ENTER, unix.SYS_IO_URING_REGISTER,
	unix.SYS_IO_URING_SETUP, unix.SYS_KCMP, unix.SYS_KEXEC_FILE_LOAD, unix.SYS_KEXEC_LOAD, unix.SYS_KEYCTL, unix.SYS_LOOKUP_DCOOKIE,
	unix.SYS_MBIND, unix.SYS_MIGRATE_PAGES, unix.SYS_MOUNT, unix.SYS_MOUNT_SETATTR, unix.SYS_MOVE_MOUNT, unix.SYS_MOVE_PAGES,
	unix.SYS_NAME_TO_HANDLE_AT, unix.SYS_NFSSERVCTL, unix.SYS_OPEN_BY_HANDLE_AT, unix.SYS_OPEN_TREE, unix.SYS_PERF_EVENT_OPEN,
	unix.SYS_PIDFD_GETFD, unix.SYS_PIVOT_ROOT, unix.SYS_PROCESS_MADVISE, unix.SYS_PROCESS_MRELEASE,
	unix.SYS_PROCESS_VM_READV, unix.SYS_PROCESS_VM_WRITEV, unix.SYS_PTRACE, unix.SYS_QUOTACTL, unix.SYS_QUOTACTL_FD, unix.SYS_REBOOT,
	unix.SYS_REQUEST_KEY, unix.SYS_SET_MEMPOLICY, unix.SYS_SET_MEMPOLICY_HOME_NODE, unix.SYS_SETDOMAINNAME, unix.SYS_SETHOSTNAME,
	unix.SYS_SETNS, unix.SYS_SETTIMEOFDAY, unix.SYS_SWAPOFF, unix.SYS_SWAPON, unix.SYS_SYSLOG, unix.SYS_UMOUNT2, unix.SYS_UNSHARE,
	unix.SYS_USERFAULTFD, unix.SYS_VHANGUP, openTreeAttr,
}

// openTreeAttr is the number of open_tree_attr(2) (Linux 6.15), which x/sys lacks on some
// architectures. Later calls such as listns need no entry: they are above seccomp.NewestCall.
const openTreeAttr = 467

// deniedFamilies lists the socket(2) families that give access to the hypervisor or to the kernel's
// crypto API.
var deniedFamilies = []uint32{unix.AF_VSOCK, unix.AF_ALG}

// personalities lists the arguments of personality(2) that Docker allows: PER_LINUX and
// PER_LINUX32, each with and without UNAME26, and the query for the current value.
var personalities = []uint32{0, 8, 0x20000, 0x20008, 0xffffffff}

// A filter that was installed without no_new_privs answers getpgid(markValue) with markErrno. No
// process has this ID, and no kernel gives this answer, so Apply can recognise the filter.
const (
	markValue = 0x57617264
	markErrno = unix.EOWNERDEAD
)

// rules returns the rules for a task whose bounding set is the bit mask capabilities. The first
// rule that matches a call decides, and a call without such a rule is allowed.
func rules(capabilities uint64, setuid bool) []seccomp.Rule {
	has := func(capability int) bool { return capabilities&(1<<capability) != 0 }
	all := []seccomp.Rule{
		// A filter cannot read the flags of clone3. With ENOSYS, libraries fall back to clone.
		{Call: unix.SYS_CLONE3, Errno: unix.ENOSYS},
		{Call: unix.SYS_CLONE, Args: seccomp.Args{{Mask: newNamespaces}}},
		{Call: unix.SYS_IOCTL, Args: seccomp.Args{1: seccomp.Is(unix.TIOCSTI)}, Errno: unix.EPERM},
		{Call: unix.SYS_IOCTL, Args: seccomp.Args{1: seccomp.Is(unix.TIOCLINUX)}, Errno: unix.EPERM},
	}
	for _, family := range deniedFamilies {
		all = append(all, seccomp.Rule{Call: unix.SYS_SOCKET, Args: seccomp.Args{seccomp.Is(family)}, Errno: unix.EPERM})
	}
	if !has(unix.CAP_AUDIT_WRITE) && !has(unix.CAP_AUDIT_READ) && !has(unix.CAP_AUDIT_CONTROL) {
		// This is the answer of a kernel without an audit log. If sshd finds a log that it may not
		// write to, it ends every login that has a terminal.
		all = append(all, seccomp.Rule{Call: unix.SYS_SOCKET,
			Args: seccomp.Args{0: seccomp.Is(unix.AF_NETLINK), 2: seccomp.Is(unix.NETLINK_AUDIT)}, Errno: unix.EPROTONOSUPPORT})
	}
	for _, value := range personalities {
		all = append(all, seccomp.Rule{Call: unix.SYS_PERSONALITY, Args: seccomp.Args{seccomp.Is(value)}})
	}
	if setuid {
		all = append(all, seccomp.Rule{Call: unix.SYS_GETPGID, Args: seccomp.Args{seccomp.Is(markValue)}, Errno: markErrno})
	}
	// A filter cannot tell an adjtimex that reads from one that sets the clock. The kernel can, and
	// refuses to set the clock without SYS_TIME. glibc implements adjtimex with clock_adjtime.
	if !has(unix.CAP_SYS_TIME) {
		all = append(all, seccomp.Rule{Call: unix.SYS_ADJTIMEX},
			seccomp.Rule{Call: unix.SYS_CLOCK_ADJTIME, Args: seccomp.Args{seccomp.Is(unix.CLOCK_REALTIME)}})
	}
	if has(unix.CAP_SYS_CHROOT) {
		all = append(all, seccomp.Rule{Call: unix.SYS_CHROOT})
	}
	otherwise := []uint32{unix.SYS_CLONE, unix.SYS_PERSONALITY, unix.SYS_ADJTIMEX, unix.SYS_CLOCK_ADJTIME, unix.SYS_CHROOT}
	for _, call := range slices.Concat(otherwise, archDeniedCalls, deniedCalls) {
		all = append(all, seccomp.Rule{Call: call, Errno: unix.EPERM})
	}
	return all
}

// Apply installs the seccomp filter and sets no_new_privs on all threads of this process. Child
// processes inherit both. Apply needs no privileges and cannot be undone. The filter allows
// everything that an init process needs afterwards: fork, exec, signal, wait and write. Apply
// returns the kernel's error if the kernel does not support seccomp filters.
//
// The filter follows the bounding set of the calling thread: it allows chroot only with SYS_CHROOT,
// for example. Reduce the bounding set first.
//
// Apply does nothing if ApplyForSetuid or the profile of SetuidProfile has installed the filter.
func Apply() error {
	// The bounding set belongs to a thread.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if _, _, errno := unix.RawSyscall(unix.SYS_GETPGID, markValue, 0, 0); errno == markErrno {
		return nil
	}
	return seccomp.Install(rules(bounding(), false), 0)
}

// ApplyForSetuid is like Apply, but does not set no_new_privs, so that set-uid programs gain their
// privileges. The kernel demands the capability SYS_ADMIN for that.
func ApplyForSetuid() error { return seccomp.InstallPrivileged(rules(bounding(), true), 0) }

// bounding returns the bounding set of the calling thread as a bit mask.
func bounding() (capabilities uint64) {
	for c := range uintptr(64) {
		has, err := unix.PrctlRetInt(unix.PR_CAPBSET_READ, c, 0, 0, 0)
		if err != nil { // c is beyond the kernel's last capability
			break
		}
		capabilities |= uint64(has) << c
	}
	return capabilities
}
