// Package thread runs functions that change the thread that they run on, for example its
// namespaces.
package thread

import (
	"runtime"

	"golang.org/x/sys/unix"
)

// Inside is like Run, but calls f in the mount namespace of the process that pidfd refers to, with
// that namespace's root directory.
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

// Run calls f on a dedicated thread, and returns f's error. The thread exits when f returns, so no
// other goroutine ever sees f's changes to it.
//
// Run never uses the main thread, which cannot exit. That thread would keep the process in any
// namespace that f entered, and /proc/self would show that namespace for the whole process. If
// Run's goroutine lands on the main thread, it keeps that thread locked and calls Run again, so
// that f gets another thread.
func Run(f func() error) error {
	done := make(chan error)
	go func() { // ends when f returns
		runtime.LockOSThread()
		if unix.Gettid() != unix.Getpid() {
			done <- f()
			return // returning while locked makes the thread exit
		}
		err := Run(f)
		runtime.UnlockOSThread()
		done <- err
	}()
	return <-done
}
