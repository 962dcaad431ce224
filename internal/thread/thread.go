// Package thread runs functions that change the thread that they run on, for example its namespaces.
package thread

import (
	"runtime"

	"golang.org/x/sys/unix"
)

// Inside calls f on such a thread, in the mount namespace of the process that a pidfd names, with its root.
func Inside(pidfd int, f func() error) error {
	return Run(func() error {
		if err := unix.Unshare(unix.CLONE_FS); err != nil {
			return err
		}
		if err := unix.Setns(pidfd, unix.CLONE_NEWNS); err != nil {
			return err
		}
		return f()
	})
}

// Run calls f on a thread that ends with it, and returns its error. No other goroutine ever runs on that thread.
//
// It is never the main thread, which does not end: it would keep this process in the namespace that f entered, and /proc/self would show that namespace as the
// one of the whole process. While the main thread is held here, f gets another.
func Run(f func() error) error {
	done := make(chan error)
	go func() { // ends with f
		runtime.LockOSThread()
		if unix.Gettid() != unix.Getpid() {
			done <- f()
			return // still locked: the thread ends
		}
		err := Run(f)
		runtime.UnlockOSThread()
		done <- err
	}()
	return <-done
}
