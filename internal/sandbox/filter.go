package sandbox

import (
	"slices"

	"golang.org/x/sys/unix"

	"warden/internal/seccomp"
)

// filter returns the rules for this process as a child of the kind. All other calls are denied.
func (k *Kind) filter() []seccomp.Rule {
	return slices.Concat(k.Calls, seccomp.Runtime(),
		// These calls use the files and sockets that the child has. The list lacks shutdown, with
		// which a child could ruin a listening socket for its successors.
		seccomp.Allow(unix.SYS_READV, unix.SYS_WRITEV, unix.SYS_FSTAT, unix.SYS_ACCEPT4,
			unix.SYS_RECVFROM, unix.SYS_SENDTO, unix.SYS_RECVMSG, unix.SYS_SENDMSG,
			unix.SYS_GETSOCKOPT, unix.SYS_SETSOCKOPT, unix.SYS_GETSOCKNAME, unix.SYS_GETPEERNAME),
		// An empty root gives the same answer. Libraries take it as "use the defaults".
		seccomp.Deny(unix.ENOENT, unix.SYS_OPENAT, unix.SYS_NEWFSTATAT))
}
