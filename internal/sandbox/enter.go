package sandbox

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"warden/internal/seccomp"
)

// memoryMax is the limit on a child's memory, in bytes. A child that reaches it exits.
const memoryMax = 2 << 30

// run is the child's main function. Standard input is the link to the parent.
//
// The child starts as root, so that no other user can attach a debugger before the child has
// forbidden that, and so that the mode of the binary does not matter.
func (p *Program) run() error {
	runtime.LockOSThread() // PR_SET_PDEATHSIG lasts only as long as its thread
	debug.SetTraceback("none")
	parent, err := Open(os.Stdin)
	if err != nil {
		return fmt.Errorf("only Warden can start this process: %w", err)
	}
	// The first call says how many files the child was given. The answer names the parts of the
	// confinement that failed. The parent can believe it, because the child has had no input yet.
	var failed error
	err = parent.answerOne(func(m Message) (Message, error) {
		given, _ := strconv.Atoi(string(m.Data))
		closeInherited(3 + given)
		if p.Prepare != nil {
			if failed = p.Prepare(); failed != nil {
				return Message{}, failed
			}
		}
		return Message{Data: []byte(strings.Join(p.Kind.enter(), "; "))}, nil
	})
	if err = errors.Join(failed, err); err != nil {
		return err
	}
	served := make(chan error)
	go func() { served <- p.Serve(parent) }() // a goroutine that is locked to a thread wakes slowly
	return <-served
}

// closeInherited closes the inherited descriptors from first on. Whoever started the daemon may
// have left some open. The descriptors that Go opens differ from them by FD_CLOEXEC.
func closeInherited(first int) {
	open, _ := os.ReadDir("/proc/self/fd") // the child was started through /proc
	for _, entry := range open {
		fd, _ := strconv.Atoi(entry.Name())
		if flags, err := unix.FcntlInt(uintptr(fd), unix.F_GETFD, 0); err == nil && fd >= first && flags&unix.FD_CLOEXEC == 0 {
			unix.Close(fd)
		}
	}
}

// enter confines this process as far as the host allows, and describes the steps that failed.
func (k *Kind) enter() (failures []string) {
	step := func(what string, err error) {
		if err != nil {
			failures = append(failures, fmt.Sprintf("%s: %v", what, err))
		}
	}
	step("turning core files off", unix.Setrlimit(unix.RLIMIT_CORE, &unix.Rlimit{}))
	// This fails only if the limit is lower already.
	_ = unix.Setrlimit(unix.RLIMIT_DATA, &unix.Rlimit{Cur: memoryMax, Max: memoryMax})
	step("entering an empty root directory", enterEmptyRoot())
	err := become(k.User)
	if errors.Is(err, unix.EINVAL) && k.formerUser != 0 {
		err = become(k.formerUser)
	}
	if errors.Is(err, unix.EINVAL) {
		err = become(nobody)
	}
	step("giving up root", err)
	// A change of user resets the next two settings.
	step("forbidding debuggers", unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0))
	if !k.Outlives {
		step("asking to end with the parent", unix.Prctl(unix.PR_SET_PDEATHSIG, uintptr(unix.SIGKILL), 0, 0, 0))
	}
	step("installing a seccomp filter", seccomp.Install(k.filter(), unix.EPERM))
	return failures
}

// enterEmptyRoot makes a read-only tmpfs the root directory. The tmpfs is mounted nowhere, so it
// has no parent directory, and it disappears with the process.
func enterEmptyRoot() error {
	fs, err := unix.Fsopen("tmpfs", unix.FSOPEN_CLOEXEC)
	if err != nil {
		return err
	}
	defer unix.Close(fs)
	if err := unix.FsconfigCreate(fs); err != nil {
		return err
	}
	root, err := unix.Fsmount(fs, unix.FSMOUNT_CLOEXEC, unix.MOUNT_ATTR_RDONLY)
	if err != nil {
		return err
	}
	defer unix.Close(root)
	if err := unix.Fchdir(root); err != nil {
		return err
	}
	return unix.Chroot(".")
}

// become changes the user and the group of all threads, which thereby lose their capabilities.
func become(id int) error {
	if err := cmp.Or(syscall.Setgroups(nil), syscall.Setgid(id)); err != nil {
		return err
	}
	if err := syscall.Setuid(id); err != nil {
		return err
	}
	var sets [2]unix.CapUserData
	if err := unix.Capget(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &sets[0]); err != nil {
		return err
	}
	if sets[0].Permitted|sets[1].Permitted != 0 {
		return errors.New("the process has kept capabilities; start the daemon without the secure bit no-setuid-fixup")
	}
	return nil
}
