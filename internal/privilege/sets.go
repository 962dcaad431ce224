package privilege

import (
	"errors"
	"os"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// ThisThread calls prctl(2) for the calling thread.
func ThisThread(option int, arg uintptr) error { return unix.Prctl(option, arg, 0, 0, 0) }

// AllThreads calls prctl(2) for every thread of this process, and waits until each has had its turn
// on a processor.
func AllThreads(option int, arg uintptr) error {
	return onAllThreads(unix.SYS_PRCTL, uintptr(option), arg)
}

// onAllThreads makes a system call whose arguments may be pointers.
//
//go:uintptrescapes
func onAllThreads(call, first, second uintptr) error {
	_, _, errno := syscall.AllThreadsSyscall(call, first, second, 0)
	if errno == unix.ENOTSUP {
		_, _, errno = syscall.RawSyscall(call, first, second, 0)
	}
	if errno != 0 {
		return errno
	}
	return nil
}

// Bound removes all capabilities outside the mask keep from the bounding set, so that no exec can
// regain them. prctl is ThisThread or AllThreads. Bound needs SETPCAP.
func Bound(keep uint64, prctl func(option int, arg uintptr) error) error {
	for c := range uintptr(64) {
		if keep&(1<<c) != 0 {
			continue
		}
		if err := prctl(unix.PR_CAPBSET_DROP, c); errors.Is(err, unix.EINVAL) {
			return nil // c is beyond the kernel's last capability
		} else if err != nil {
			return err
		}
	}
	return nil
}

// Set gives every thread exactly the capabilities in the mask keep, and fails if one of them is not
// permitted. It empties the inheritable set, and with it the ambient set.
func Set(keep uint64) error {
	low, high := uint32(keep), uint32(keep>>32)
	return capset([2]unix.CapUserData{{Effective: low, Permitted: low}, {Effective: high, Permitted: high}})
}

// reduce limits the effective, permitted and inheritable sets of all threads to keep. The kernel
// limits the ambient set with them.
func reduce(keep uint64) error {
	var sets [2]unix.CapUserData
	if err := unix.Capget(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &sets[0]); err != nil {
		return os.NewSyscallError("capget", err)
	}
	for i, s := range sets {
		half := uint32(keep >> (32 * i))
		sets[i] = unix.CapUserData{Effective: s.Effective & half, Permitted: s.Permitted & half, Inheritable: s.Inheritable & half}
	}
	return capset(sets)
}

func capset(sets [2]unix.CapUserData) error {
	header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	return os.NewSyscallError("capset", onAllThreads(unix.SYS_CAPSET, uintptr(unsafe.Pointer(&header)), uintptr(unsafe.Pointer(&sets))))
}
