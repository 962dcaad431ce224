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
// architectures. Later calls such as listns need no entry because they are above newestCall.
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

// bits matches an argument whose lower 32 bits, limited to mask, equal value. The kernel ignores
// the upper bits of all arguments that the rules look at. The zero value matches any argument.
type bits struct{ mask, value uint32 }

func is(value uint32) bits { return bits{^uint32(0), value} }

// arguments matches the first three arguments of a system call.
type arguments [3]bits

// rule decides about the system calls that it matches. An errno of 0 allows the call.
type rule struct {
	call  uint32
	args  arguments
	errno unix.Errno
}

// rules returns the rules for a task whose bounding set is the bit mask capabilities. The first
// rule that matches a call decides, and a call without such a rule is allowed.
func rules(capabilities uint64, setuid bool) []rule {
	has := func(capability int) bool { return capabilities&(1<<capability) != 0 }
	all := []rule{
		// A filter cannot read the flags of clone3. With ENOSYS, libraries fall back to clone.
		{unix.SYS_CLONE3, arguments{}, unix.ENOSYS},
		{unix.SYS_CLONE, arguments{{mask: newNamespaces}}, 0},
		{unix.SYS_IOCTL, arguments{1: is(unix.TIOCSTI)}, unix.EPERM},
		{unix.SYS_IOCTL, arguments{1: is(unix.TIOCLINUX)}, unix.EPERM},
	}
	for _, family := range deniedFamilies {
		all = append(all, rule{unix.SYS_SOCKET, arguments{is(family)}, unix.EPERM})
	}
	if !has(unix.CAP_AUDIT_WRITE) && !has(unix.CAP_AUDIT_READ) && !has(unix.CAP_AUDIT_CONTROL) {
		// This is the answer of a kernel without an audit log. If sshd finds a log that it may not
		// write to, it ends every login that has a terminal.
		all = append(all, rule{unix.SYS_SOCKET, arguments{0: is(unix.AF_NETLINK), 2: is(unix.NETLINK_AUDIT)}, unix.EPROTONOSUPPORT})
	}
	for _, value := range personalities {
		all = append(all, rule{unix.SYS_PERSONALITY, arguments{is(value)}, 0})
	}
	if setuid {
		all = append(all, rule{unix.SYS_GETPGID, arguments{is(markValue)}, markErrno})
	}
	// A filter cannot tell an adjtimex that reads from one that sets the clock. The kernel can, and
	// refuses to set the clock without SYS_TIME. glibc implements adjtimex with clock_adjtime.
	if !has(unix.CAP_SYS_TIME) {
		all = append(all, rule{call: unix.SYS_ADJTIMEX}, rule{unix.SYS_CLOCK_ADJTIME, arguments{is(unix.CLOCK_REALTIME)}, 0})
	}
	if has(unix.CAP_SYS_CHROOT) {
		all = append(all, rule{call: unix.SYS_CHROOT})
	}
	otherwise := []uint32{unix.SYS_CLONE, unix.SYS_PERSONALITY, unix.SYS_ADJTIMEX, unix.SYS_CLOCK_ADJTIME, unix.SYS_CHROOT}
	for _, call := range slices.Concat(otherwise, archDeniedCalls, deniedCalls) {
		all = append(all, rule{call: call, errno: unix.EPERM})
	}
	return all
}

// program compiles rules to a seccomp filter. The filter kills a process that uses the system calls
// of another architecture. Unknown calls fail with ENOSYS, so that libraries fall back to older
// calls.
func program(rules []rule) []unix.SockFilter {
	const (
		load  = unix.BPF_LD | unix.BPF_W | unix.BPF_ABS
		and   = unix.BPF_ALU | unix.BPF_AND | unix.BPF_K
		equal = unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K
		above = unix.BPF_JMP | unix.BPF_JGT | unix.BPF_K
		set   = unix.BPF_JMP | unix.BPF_JSET | unix.BPF_K
		ret   = unix.BPF_RET | unix.BPF_K
		nr    = 0 // offsets in struct seccomp_data
		arch  = 4
		args  = 16
	)
	var p []unix.SockFilter
	add := func(code uint16, k uint32, jt, jf uint8) {
		p = append(p, unix.SockFilter{Code: code, K: k, Jt: jt, Jf: jf})
	}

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
	add(ret, seccompErrno|uint32(unix.ENOSYS), 0, 0)
	for _, r := range rules {
		tests := []int{len(p)} // the instructions that skip the verdict if the rule does not match
		add(equal, r.call, 0, 0)
		for i, b := range r.args {
			if b.mask != 0 {
				add(load, uint32(args+8*i), 0, 0)
				add(and, b.mask, 0, 0)
				tests = append(tests, len(p))
				add(equal, b.value, 0, 0)
			}
		}
		verdict := uint32(seccompAllow)
		if r.errno != 0 {
			verdict = seccompErrno | uint32(r.errno)
		}
		add(ret, verdict, 0, 0)
		for _, at := range tests {
			p[at].Jf = uint8(len(p) - at - 1)
		}
		if len(tests) > 1 {
			add(load, nr, 0, 0)
		}
	}
	add(ret, seccompAllow, 0, 0)
	return p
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
	// no_new_privs belongs to a thread, and the thread that installs the filter needs it.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if _, _, errno := unix.RawSyscall(unix.SYS_GETPGID, markValue, 0, 0); errno == markErrno {
		return nil
	}
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return err
	}
	return install(rules(bounding(), false))
}

// ApplyForSetuid is like Apply, but does not set no_new_privs, so that set-uid programs gain their
// privileges. The kernel demands the capability SYS_ADMIN for that.
func ApplyForSetuid() error { return install(rules(bounding(), true)) }

func install(rules []rule) error {
	filter := program(rules)
	prog := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	_, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, unix.SECCOMP_FILTER_FLAG_TSYNC, uintptr(unsafe.Pointer(&prog)))
	if errno != 0 {
		return errno
	}
	return nil
}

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
