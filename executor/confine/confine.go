// Package confine holds the isolation code that all executors share: the seccomp filter, the choice
// of uids that belong to one task only, and the reaping of children by a task's process 1.
//
// The package creates no namespaces, users or cgroups and does not know about tasks. The executors
// do that work.
//
// Invariants:
//   - The filter cannot be removed, and every child process inherits it.
//   - Filters stack, so the filter of a container engine still applies.
//   - A system call that is newer than this package fails with ENOSYS.
//   - DrawIDs never returns a uid that belongs to a user of the host.
//
// The package trusts the kernel. References: seccomp(2), clone(2), subuid(5).
package confine

import (
	"unsafe"

	"golang.org/x/sys/unix"
)

// newestCall is the highest system call number that the deny list was checked against (Linux 6.17).
// Calls with a higher number fail with ENOSYS.
const newestCall = 469

const (
	seccompKill  = 0x80000000 // SECCOMP_RET_KILL_PROCESS
	seccompErrno = 0x00050000 // SECCOMP_RET_ERRNO
	seccompAllow = 0x7fff0000 // SECCOMP_RET_ALLOW
)

// newNamespaces holds the flags of clone(2) that create a namespace. CLONE_NEWTIME is left out
// because clone(2) uses its bit for the exit signal.
const newNamespaces = unix.CLONE_NEWNS | unix.CLONE_NEWUSER | unix.CLONE_NEWPID | unix.CLONE_NEWNET | unix.CLONE_NEWIPC |
	unix.CLONE_NEWUTS | unix.CLONE_NEWCGROUP

// deniedCalls lists the system calls that fail with EPERM. They give access to other processes,
// mounts, namespaces, kernel code, clocks or keys, or they have had too many vulnerabilities to be
// worth their use to tasks. archDeniedCalls adds the calls of one architecture.
var deniedCalls = []uint32{
	unix.SYS_ACCT, unix.SYS_ADD_KEY, unix.SYS_ADJTIMEX, unix.SYS_BPF, unix.SYS_CHROOT, unix.SYS_CLOCK_ADJTIME, unix.SYS_CLOCK_SETTIME,
	unix.SYS_DELETE_MODULE, unix.SYS_FANOTIFY_INIT, unix.SYS_FINIT_MODULE, unix.SYS_FSCONFIG, unix.SYS_FSMOUNT, unix.SYS_FSOPEN,
	unix.SYS_FSPICK, unix.SYS_GET_MEMPOLICY, unix.SYS_INIT_MODULE, unix.SYS_IO_URING_ENTER, unix.SYS_IO_URING_REGISTER,
	unix.SYS_IO_URING_SETUP, unix.SYS_KCMP, unix.SYS_KEXEC_FILE_LOAD, unix.SYS_KEXEC_LOAD, unix.SYS_KEYCTL, unix.SYS_LOOKUP_DCOOKIE,
	unix.SYS_MBIND, unix.SYS_MIGRATE_PAGES, unix.SYS_MOUNT, unix.SYS_MOUNT_SETATTR, unix.SYS_MOVE_MOUNT, unix.SYS_MOVE_PAGES,
	unix.SYS_NAME_TO_HANDLE_AT, unix.SYS_NFSSERVCTL, unix.SYS_OPEN_BY_HANDLE_AT, unix.SYS_OPEN_TREE, unix.SYS_PERF_EVENT_OPEN,
	unix.SYS_PERSONALITY, unix.SYS_PIDFD_GETFD, unix.SYS_PIVOT_ROOT, unix.SYS_PROCESS_MADVISE, unix.SYS_PROCESS_MRELEASE,
	unix.SYS_PROCESS_VM_READV, unix.SYS_PROCESS_VM_WRITEV, unix.SYS_PTRACE, unix.SYS_QUOTACTL, unix.SYS_QUOTACTL_FD, unix.SYS_REBOOT,
	unix.SYS_REQUEST_KEY, unix.SYS_SET_MEMPOLICY, unix.SYS_SET_MEMPOLICY_HOME_NODE, unix.SYS_SETDOMAINNAME, unix.SYS_SETHOSTNAME,
	unix.SYS_SETNS, unix.SYS_SETTIMEOFDAY, unix.SYS_SWAPOFF, unix.SYS_SWAPON, unix.SYS_SYSLOG, unix.SYS_UMOUNT2, unix.SYS_UNSHARE,
	unix.SYS_USERFAULTFD, unix.SYS_VHANGUP, openTreeAttr,
}

// openTreeAttr is the number of open_tree_attr(2) (Linux 6.15), which x/sys lacks on some
// architectures. Later calls such as listns need no entry because they are above newestCall.
const openTreeAttr = 467

// deniedFamilies lists the socket(2) families that give access to the hypervisor or to the kernel's
// crypto API.
var deniedFamilies = []uint32{unix.AF_VSOCK, unix.AF_ALG}

// program returns the seccomp filter. The filter kills a process that uses the system calls of
// another architecture, and fails denied calls with EPERM. Unknown calls and clone3, whose flags a
// filter cannot read, fail with ENOSYS so that libraries fall back to older calls.
func program() []unix.SockFilter {
	const (
		load   = unix.BPF_LD | unix.BPF_W | unix.BPF_ABS
		equal  = unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K
		above  = unix.BPF_JMP | unix.BPF_JGT | unix.BPF_K
		set    = unix.BPF_JMP | unix.BPF_JSET | unix.BPF_K
		ret    = unix.BPF_RET | unix.BPF_K
		nr     = 0 // offsets in struct seccomp_data
		arch   = 4
		arg0lo = 16
		arg1lo = 24
	)
	var p []unix.SockFilter
	add := func(code uint16, k uint32, jt, jf uint8) {
		p = append(p, unix.SockFilter{Code: code, K: k, Jt: jt, Jf: jf})
	}
	refuse := func(errno uint32) { add(ret, seccompErrno|errno, 0, 0) }

	add(load, arch, 0, 0)
	add(equal, auditArch, 1, 0)
	add(ret, seccompKill, 0, 0)
	add(load, nr, 0, 0)
	// x32 system calls report the same architecture as x86-64 and differ only in this bit.
	if foreignCallBit != 0 {
		add(set, foreignCallBit, 0, 1)
		add(ret, seccompKill, 0, 0)
	}
	add(above, newestCall, 0, 1)
	refuse(uint32(unix.ENOSYS))
	add(equal, unix.SYS_CLONE3, 0, 1)
	refuse(uint32(unix.ENOSYS))
	for _, call := range append(archDeniedCalls, deniedCalls...) {
		add(equal, call, 0, 1)
		refuse(uint32(unix.EPERM))
	}
	add(equal, unix.SYS_CLONE, 0, 3)
	add(load, arg0lo, 0, 0)
	add(set, newNamespaces, 0, 1)
	refuse(uint32(unix.EPERM))
	add(load, nr, 0, 0)
	add(equal, unix.SYS_SOCKET, 0, uint8(1+2*len(deniedFamilies)))
	add(load, arg0lo, 0, 0)
	for _, family := range deniedFamilies {
		add(equal, family, 0, 1)
		refuse(uint32(unix.EPERM))
	}
	add(load, nr, 0, 0)
	add(equal, unix.SYS_IOCTL, 0, 5)
	add(load, arg1lo, 0, 0)
	add(equal, unix.TIOCSTI, 0, 1)
	refuse(uint32(unix.EPERM))
	add(equal, unix.TIOCLINUX, 0, 1)
	refuse(uint32(unix.EPERM))
	add(ret, seccompAllow, 0, 0)
	return p
}

// Apply installs the seccomp filter and sets no_new_privs on all threads of this process. Child
// processes inherit both. Apply needs no privileges and cannot be undone. The filter allows
// everything that an init process needs afterwards: fork, exec, signal, wait and write. Apply
// returns the kernel's error if the kernel does not support seccomp filters.
func Apply() error {
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return err
	}
	filter := program()
	prog := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	_, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, unix.SECCOMP_FILTER_FLAG_TSYNC, uintptr(unsafe.Pointer(&prog)))
	if errno != 0 {
		return errno
	}
	return nil
}
