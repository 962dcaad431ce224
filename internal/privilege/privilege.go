// Package privilege lets a process that stays root give up what it does not use.
//
// Linux keeps privileges for each thread, and Go can reach all threads only in a program without
// cgo. Releases are built that way. In a program with cgo, such as one with the race detector,
// [Keep], [Restrict] and [Jail] change nothing and return no error; see [Droppable]. The other
// functions then reach only the calling thread and its future children.
//
// No thread may have another user or other capabilities than the rest during a call, because Go
// ends a program whose threads get different results. Reference: capabilities(7).
package privilege

import (
	"errors"
	"os"
	"syscall"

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
	err := Bound(keep, AllThreads)
	if errors.Is(err, unix.EPERM) {
		err = nil
	}
	return errors.Join(os.NewSyscallError("prctl", err), reduce(keep))
}

func maskOf(capabilities []int) (mask uint64) {
	for _, c := range capabilities {
		mask |= 1 << c
	}
	return mask
}
