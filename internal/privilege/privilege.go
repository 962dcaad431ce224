// Package privilege lets a process that stays root give up what it does not use.
//
// Linux keeps privileges for each thread, and Go can reach all threads only in a program without
// cgo. Releases are built that way. In a program with cgo, such as one with the race detector, this
// package changes nothing and returns no error; see [Droppable].
//
// No thread may have another user or other capabilities than the rest during a call, because Go
// ends a program whose threads get different results. Reference: capabilities(7).
package privilege

import (
	"os"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Droppable reports whether this program can give up privileges, which it cannot with cgo.
func Droppable() bool {
	// The call is invalid, so it fails on the first thread and interrupts no other.
	_, _, errno := syscall.AllThreadsSyscall(unix.SYS_PRCTL, 0, 0, 0)
	return errno != unix.ENOTSUP
}

// Keep drops all other capabilities on all threads, for good. It ignores a listed capability that
// the process lacks.
//
// Keep also reduces the bounding set, so that a program that the process starts as root regains
// nothing. That needs SETPCAP; without it, the bounding set stays. A child that is to reduce its
// own bounding set therefore needs SETPCAP in the list.
func Keep(capabilities ...int) error {
	if !Droppable() {
		return nil
	}
	keep := maskOf(capabilities)
	for c := range uintptr(64) {
		if has, _ := unix.PrctlRetInt(unix.PR_CAPBSET_READ, c, 0, 0, 0); has != 1 || keep&(1<<c) != 0 {
			continue
		}
		if _, _, errno := syscall.AllThreadsSyscall(unix.SYS_PRCTL, unix.PR_CAPBSET_DROP, c, 0); errno == unix.EPERM {
			break
		} else if errno != 0 {
			return os.NewSyscallError("prctl", errno)
		}
	}
	return reduce(keep)
}

func maskOf(capabilities []int) (mask uint64) {
	for _, c := range capabilities {
		mask |= 1 << c
	}
	return mask
}

// reduce limits the effective, permitted and inheritable sets of all threads to keep. The kernel
// limits the ambient set with them.
func reduce(keep uint64) error {
	header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var sets [2]unix.CapUserData
	if err := unix.Capget(&header, &sets[0]); err != nil {
		return os.NewSyscallError("capget", err)
	}
	for i, s := range sets {
		half := uint32(keep >> (32 * i))
		sets[i] = unix.CapUserData{Effective: s.Effective & half, Permitted: s.Permitted & half, Inheritable: s.Inheritable & half}
	}
	_, _, errno := syscall.AllThreadsSyscall(unix.SYS_CAPSET, uintptr(unsafe.Pointer(&header)), uintptr(unsafe.Pointer(&sets)), 0)
	if errno != 0 {
		return os.NewSyscallError("capset", errno)
	}
	return nil
}
