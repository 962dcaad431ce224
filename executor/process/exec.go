package process

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"

	"golang.org/x/sys/unix"

	"warden"
	"warden/executor"
	"warden/executor/internal/runner"
	"warden/executor/refresh"
)

// Exec runs a command through the task's init; see executor.Execer.
func (t *task) Exec(ctx context.Context, c executor.Command) (executor.Exit, error) {
	exit, err := runner.Exec(ctx, t.dir, c)
	return exit, warden.Wrap("task "+t.id, err)
}

// Reload implements executor.Reloader.
func (t *task) Reload(ctx context.Context, command []string) (executor.ReloadFailure, error) {
	return refresh.Command{Identity: t.identity(), Task: t}.Reload(ctx, command)
}

// LastReload implements executor.Reloader.
func (t *task) LastReload(ctx context.Context) executor.ReloadFailure {
	return refresh.Command{Identity: t.identity(), Task: t}.LastReload(ctx)
}

// Copy copies files through the task's init; see executor.Copier.
func (t *task) Copy(ctx context.Context, c executor.Copy) error { return runner.Copy(ctx, t.dir, c) }

// fork starts an operator's command. Init does not keep the program's ulimits, and Go cannot set
// them between fork and exec, so the command of a task with ulimits starts through runLimited.
func (j initJob) fork(path string, args []string, attr *syscall.ProcAttr) (pid int, err error) {
	if len(j.Container.Ulimits) == 0 {
		return syscall.ForkExec(path, args, attr)
	}
	limits, err := json.Marshal(j.Container.Ulimits)
	if err != nil {
		return 0, err
	}
	return syscall.ForkExec("/proc/self/exe", append([]string{"warden", limitVerb, string(limits), path}, args...), attr)
}

// runLimited sets ulimits and then becomes a command. args are the ulimits as JSON, the path of the
// command, and the command's words. It returns the exit code of a shell if the command cannot run.
func runLimited(args []string) int {
	var j initJob
	if len(args) < 3 || json.Unmarshal([]byte(args[0]), &j.Container.Ulimits) != nil {
		return 126
	}
	err := j.takeLimits()
	if err == nil {
		err = syscall.Exec(args[1], args[2:], os.Environ())
	}
	fmt.Fprintf(os.Stderr, "warden: %.200q: %v\n", args[2], err)
	if errors.Is(err, fs.ErrNotExist) {
		return 127
	}
	return 126
}

// forgetMounts gives up every descriptor of this process that refers to a directory or a mount. A
// working directory such as /proc/self/fd/5 could otherwise lead the program or a command out of
// the task's root. The descriptors are replaced and not closed, because an os.File may still own
// their numbers.
func (j initJob) forgetMounts() error {
	null, err := unix.Open(os.DevNull, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(null)
	// /proc/self does not exist for an init outside the program's PID namespace. The bound leaves
	// room for the files that building the root has opened.
	last := initExecFD + 2*(len(j.Mounted)+len(j.Writable)) + 64
	for fd := initMountFD; fd <= last; fd++ {
		var info unix.Stat_t
		if unix.Fstat(fd, &info) != nil {
			continue
		}
		flags, _ := unix.FcntlInt(uintptr(fd), unix.F_GETFL, 0)
		if flags&unix.O_PATH != 0 || info.Mode&unix.S_IFMT == unix.S_IFDIR {
			if err := unix.Dup3(null, fd, unix.O_CLOEXEC); err != nil {
				return err
			}
		}
	}
	return nil
}
