package process

import (
	"errors"
	"os"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// securebits holds flags from linux/securebits.h. With them, uid 0 gains no capabilities through
// exec, and no ambient capability can be raised. Both settings are locked. SECBIT_KEEP_CAPS is not
// locked: ping exits if it cannot set this flag, and the program has no capabilities to keep.
const securebits = 1<<0 | 1<<1 | 1<<6 | 1<<7

func lockSecurebits() error { return unix.Prctl(unix.PR_SET_SECUREBITS, securebits, 0, 0, 0) }

// inits holds the capabilities that init needs to become the program's user and to signal the
// program.
const inits = 1<<unix.CAP_SETUID | 1<<unix.CAP_SETGID | 1<<unix.CAP_KILL

// onThisThread calls prctl(2) for the calling thread.
func onThisThread(option int, arg uintptr) error { return unix.Prctl(option, arg, 0, 0, 0) }

// onAllThreads calls prctl(2) for every thread of this process, and waits until each has had its
// turn on a processor. As with setCapabilities, a binary with cgo reaches only the calling thread.
func onAllThreads(option int, arg uintptr) error {
	switch _, _, errno := syscall.AllThreadsSyscall(unix.SYS_PRCTL, uintptr(option), arg, 0); errno {
	case 0:
		return nil
	case syscall.ENOTSUP:
		return onThisThread(option, arg)
	default:
		return errno
	}
}

// keepCapabilities lets this process keep its capabilities when it changes its user.
func keepCapabilities() error { return onAllThreads(unix.PR_SET_KEEPCAPS, 1) }

// dropBounding removes all capabilities except keep from the bounding set, so that no exec can
// regain them. prctl is onThisThread or onAllThreads.
func dropBounding(keep uint64, prctl func(option int, arg uintptr) error) error {
	for c := uintptr(0); c < 64; c++ {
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

// setCapabilities drops all capabilities of the process except keep. In a binary with cgo, only the
// calling thread and its future children lose them. Test binaries may use cgo, but releases never
// do.
func setCapabilities(keep uint64) error {
	if err := unix.Prctl(unix.PR_CAP_AMBIENT, unix.PR_CAP_AMBIENT_CLEAR_ALL, 0, 0, 0); err != nil {
		return err
	}
	header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	data := [2]unix.CapUserData{{Effective: uint32(keep), Permitted: uint32(keep)}, {Effective: uint32(keep >> 32), Permitted: uint32(keep >> 32)}}
	h, n := uintptr(unsafe.Pointer(&header)), uintptr(unsafe.Pointer(&data[0]))
	_, _, errno := syscall.AllThreadsSyscall(unix.SYS_CAPSET, h, n, 0)
	if errno == syscall.ENOTSUP {
		_, _, errno = syscall.RawSyscall(unix.SYS_CAPSET, h, n, 0)
	}
	if errno != 0 {
		return errno
	}
	return nil
}

// hide protects this process's memory from other processes with the same uid and from core dumps.
func hide() error { return errors.Join(undumpable(), noCore()) }

func undumpable() error { return unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0) }

func noCore() error { return unix.Setrlimit(unix.RLIMIT_CORE, &unix.Rlimit{}) }

// dieWithParent makes the kernel kill this process when the thread that started it exits. Changing
// the uid clears this setting.
func dieWithParent() error {
	return os.NewSyscallError("prctl", unix.Prctl(unix.PR_SET_PDEATHSIG, uintptr(unix.SIGKILL), 0, 0, 0))
}
