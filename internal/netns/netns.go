// Package netns finds network namespaces and runs functions in them. Sockets and files that such a
// function opens stay in that namespace after it returns.
//
// No other goroutine ever runs in the namespace, and no thread remains in it.
package netns

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"warden/internal/thread"
)

// Do calls f in the network namespace at path, and returns f's error. f must not start goroutines
// that need the namespace.
func Do(path string, f func() error) error {
	ns, err := os.Open(path)
	if err != nil {
		return fmt.Errorf("opening the network namespace: %w", err)
	}
	defer ns.Close()
	return thread.Run(func() error {
		if err := unix.Setns(int(ns.Fd()), unix.CLONE_NEWNET); err != nil {
			return fmt.Errorf("entering the network namespace %s: %w", path, err)
		}
		return f()
	})
}

// Of returns the path of a process's network namespace. Strictly, this is the namespace of the
// process's main thread.
func Of(pid int) string { return fmt.Sprintf("/proc/%d/ns/net", pid) }

// LoopbackUp brings up the loopback device of the calling thread's namespace.
func LoopbackUp() error {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return os.NewSyscallError("socket", err)
	}
	defer unix.Close(fd)
	lo, err := unix.NewIfreq("lo")
	if err == nil {
		err = unix.IoctlIfreq(fd, unix.SIOCGIFFLAGS, lo)
	}
	if err == nil && lo.Uint16()&unix.IFF_UP == 0 {
		lo.SetUint16(lo.Uint16() | unix.IFF_UP)
		err = unix.IoctlIfreq(fd, unix.SIOCSIFFLAGS, lo)
	}
	return os.NewSyscallError("bringing lo up", err)
}
