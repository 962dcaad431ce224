package process

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"

	"warden/internal/privilege"
)

// securebits holds flags from linux/securebits.h. With them, uid 0 gains no capabilities through
// exec, and no ambient capability can be raised. Both settings are locked. SECBIT_KEEP_CAPS is not
// locked: ping exits if it cannot set this flag, and the program has no capabilities to keep.
const securebits = 1<<0 | 1<<1 | 1<<6 | 1<<7

func lockSecurebits() error { return unix.Prctl(unix.PR_SET_SECUREBITS, securebits, 0, 0, 0) }

// inits holds the capabilities that init needs to become the program's user and to signal the
// program.
const inits = 1<<unix.CAP_SETUID | 1<<unix.CAP_SETGID | 1<<unix.CAP_KILL

// keepCapabilities lets this process keep its capabilities when it changes its user.
func keepCapabilities() error { return privilege.AllThreads(unix.PR_SET_KEEPCAPS, 1) }

// hide protects this process's memory from other processes with the same uid and from core dumps.
func hide() error { return errors.Join(undumpable(), noCore()) }

func undumpable() error { return unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0) }

func noCore() error { return unix.Setrlimit(unix.RLIMIT_CORE, &unix.Rlimit{}) }

// dieWithParent makes the kernel kill this process when the thread that started it exits. Changing
// the uid clears this setting.
func dieWithParent() error {
	return os.NewSyscallError("prctl", unix.Prctl(unix.PR_SET_PDEATHSIG, uintptr(unix.SIGKILL), 0, 0, 0))
}
