package workloadapi

import (
	"errors"
	"fmt"
	"runtime"
	"runtime/debug"
	"syscall"

	"golang.org/x/sys/unix"

	"warden/executor/confine"
)

const (
	// user is the uid and gid of the child, above those of tasks and containers. Many programs run
	// as nobody, and each of them could kill a child of that user.
	user = 1879048192
	// nobody takes the place of user if the daemon runs in a user namespace that lacks that uid.
	nobody = 65534
)

// isolate takes all privileges from this process, which must have its own namespaces for the
// network, processes and IPC. The child starts as root, so that no other user can attach a debugger
// before the child has forbidden that. It stays in the daemon's cgroup, whose limit on swap thus
// applies.
func isolate() error {
	runtime.LockOSThread() // PR_SET_PDEATHSIG lasts only as long as its thread
	debug.SetTraceback("none")
	if err := unix.Setrlimit(unix.RLIMIT_CORE, &unix.Rlimit{}); err != nil {
		return fmt.Errorf("turning core files off: %w", err)
	}
	if err := enterEmptyRoot(); err != nil {
		return fmt.Errorf("entering an empty root directory: %w", err)
	}
	err := become(user)
	if errors.Is(err, unix.EINVAL) {
		err = become(nobody)
	}
	if err != nil {
		return fmt.Errorf("giving up root: %w", err)
	}
	// A change of user resets the first two settings, so they come last.
	if err := errors.Join(unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0), unix.Prctl(unix.PR_SET_PDEATHSIG, uintptr(unix.SIGKILL), 0, 0, 0), confine.Apply()); err != nil {
		return fmt.Errorf("confining the process: %w", err)
	}
	return nil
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
	if err := errors.Join(syscall.Setgroups(nil), syscall.Setgid(id)); err != nil {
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
