package plane

import (
	"errors"
	"fmt"

	"golang.org/x/sys/unix"

	"warden/internal/privilege"
	"warden/internal/seccomp"
)

// capabilities lists what the network process uses. The kernel loads the modules for devices and
// rules by itself, and systemd and firewalld ask only for the uid 0.
var capabilities = []int{
	unix.CAP_NET_ADMIN,        // devices, routes, rules, conntrack, sysctls and socket buffers
	unix.CAP_NET_RAW,          // pings, and reading the rules of legacy iptables
	unix.CAP_NET_BIND_SERVICE, // reserving published ports below 1024
	unix.CAP_SYS_ADMIN,        // entering and creating namespaces; it includes CAP_BPF
	unix.CAP_SYS_PTRACE,       // the links to the namespaces and sockets of tasks in /proc
	unix.CAP_DAC_OVERRIDE,     // listing these links, and creating a tunnel's cgroup
	unix.CAP_SYS_NICE,         // the priority of a tunnel's process
	unix.CAP_KILL,             // replacing a child, which has another user

	// A child confines itself with these.
	unix.CAP_SETUID, unix.CAP_SETGID, unix.CAP_SYS_CHROOT,
}

// deniedCalls returns the rules against calls that the capabilities permit, but that neither the
// process nor a starting child uses. The rules narrow what a flaw can reach. They do not contain an
// attacker who runs code in the process, because it can write root's files.
func deniedCalls() []seccomp.Rule {
	return append([]seccomp.Rule{
		{Call: unix.SYS_SETNS, Args: seccomp.Args{1: seccomp.Is(unix.CLONE_NEWNET)}},
		{Call: unix.SYS_UNSHARE, Args: seccomp.Args{seccomp.Is(unix.CLONE_NEWNET)}},
		{Call: unix.SYS_BPF, Args: seccomp.Args{seccomp.Is(unix.BPF_PROG_LOAD)}},
		{Call: unix.SYS_SOCKET, Args: seccomp.Args{seccomp.Is(unix.AF_UNIX)}},
		{Call: unix.SYS_SOCKET, Args: seccomp.Args{seccomp.Is(unix.AF_INET)}},
		{Call: unix.SYS_SOCKET, Args: seccomp.Args{seccomp.Is(unix.AF_INET6)}},
		{Call: unix.SYS_SOCKET, Args: seccomp.Args{seccomp.Is(unix.AF_NETLINK)}},
	}, seccomp.Deny(unix.EPERM,
		// all uses but those above
		unix.SYS_SETNS, unix.SYS_UNSHARE, unix.SYS_BPF, unix.SYS_SOCKET,
		// other processes
		unix.SYS_PTRACE, unix.SYS_PROCESS_VM_READV, unix.SYS_PROCESS_VM_WRITEV, unix.SYS_PROCESS_MADVISE, unix.SYS_PIDFD_GETFD,
		unix.SYS_KCMP, unix.SYS_PERF_EVENT_OPEN, unix.SYS_FANOTIFY_INIT,
		// mounts; the empty root of a child is attached nowhere
		unix.SYS_MOUNT, unix.SYS_UMOUNT2, unix.SYS_MOVE_MOUNT, unix.SYS_OPEN_TREE, unix.SYS_OPEN_TREE_ATTR, unix.SYS_FSPICK,
		unix.SYS_MOUNT_SETATTR, unix.SYS_PIVOT_ROOT, unix.SYS_OPEN_BY_HANDLE_AT,
		// the settings of the host
		unix.SYS_SWAPON, unix.SYS_SWAPOFF, unix.SYS_QUOTACTL, unix.SYS_QUOTACTL_FD, unix.SYS_SETHOSTNAME, unix.SYS_SETDOMAINNAME,
		// other parts of the kernel
		unix.SYS_SYSLOG, unix.SYS_KEYCTL, unix.SYS_ADD_KEY, unix.SYS_REQUEST_KEY, unix.SYS_USERFAULTFD, unix.SYS_IO_URING_SETUP)...)
}

// dropPrivileges gives up what the network process does not use, as far as the host allows. It also
// sets no_new_privs. That hinders no transition of SELinux or AppArmor, because the process starts
// only its own binary.
func dropPrivileges() (failed error) {
	if err := privilege.Keep(capabilities...); err != nil {
		failed = fmt.Errorf("dropping capabilities: %w", err)
	}
	if err := seccomp.Install(deniedCalls(), 0); err != nil {
		failed = errors.Join(failed, fmt.Errorf("installing a seccomp filter: %w", err))
	}
	return failed
}
