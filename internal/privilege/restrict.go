package privilege

import (
	"errors"
	"os"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"

	"warden/internal/seccomp"
)

// Restrict is for a process that starts no more programs. It drops all other capabilities, sets
// no_new_privs, and allows only the calls of Go's runtime and those of the rules. It leaves the
// bounding set, which only an exec would use. If one step fails, Restrict still takes the other.
func Restrict(rules []seccomp.Rule, capabilities ...int) error {
	if !Droppable() {
		return nil
	}
	return errors.Join(reduce(maskOf(capabilities)),
		os.NewSyscallError("seccomp", seccomp.Install(append(seccomp.Runtime(), rules...), unix.EPERM)))
}

// Jail is like Restrict, but also makes the working directory the root. The process can open,
// rename and remove the files in there, and no others. Jail needs SYS_CHROOT.
//
// An open directory would lead out of the root, so the rules must not allow fchdir, or any call
// that takes a directory and a path.
func Jail(rules []seccomp.Rule, capabilities ...int) (err error) {
	if !Droppable() {
		return nil
	}
	// A thread with its own mount namespace also has its own root.
	if _, _, errno := syscall.AllThreadsSyscall(unix.SYS_CHROOT, uintptr(unsafe.Pointer(&[]byte(".\x00")[0])), 0, 0); errno != 0 {
		err = os.NewSyscallError("chroot", errno)
	}
	here := seccomp.Is(unix.AT_FDCWD & (1<<32 - 1))
	files := []seccomp.Rule{
		{Call: unix.SYS_OPENAT, Args: seccomp.Args{here}},
		{Call: unix.SYS_UNLINKAT, Args: seccomp.Args{here}},
		{Call: unix.SYS_RENAMEAT, Args: seccomp.Args{0: here, 2: here}},
	}
	return errors.Join(err, Restrict(append(files, rules...), capabilities...))
}
