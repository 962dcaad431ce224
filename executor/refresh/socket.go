package refresh

import (
	"io"
	"os"
	"path"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"warden"
	"warden/executor/mounts"
	"warden/internal/thread"
)

// Socket mounts a socket of the node wherever the task has a socket from the same folder. pidfd
// refers to the task's process 1. The folder's name must be unique to the task.
//
// The old socket's file must still exist, because the kernel mounts nothing on a deleted file.
// Errors: CodeConflict if the task has no such mount.
func Socket(pidfd int, socket string) error {
	const op = "giving the task a new socket"
	proc, err := os.Open("/proc") // The task's /proc does not show this process.
	if err != nil {
		return warden.Recode(warden.CodeInternal, op, err)
	}
	defer proc.Close()
	var targets []string
	if err := thread.Inside(pidfd, func() error {
		fd, err := unix.Openat(int(proc.Fd()), "thread-self/mountinfo", unix.O_RDONLY|unix.O_CLOEXEC, 0)
		if err != nil {
			return err
		}
		file := os.NewFile(uintptr(fd), "mountinfo")
		defer file.Close()
		table, err := io.ReadAll(file)
		targets = mountsFrom(string(table), path.Base(path.Dir(socket)))
		return err
	}); err != nil {
		return warden.Recode(warden.CodeInternal, op, err)
	}
	if len(targets) == 0 {
		return warden.Errorf(warden.CodeConflict, op, "the old socket is not mounted in the task")
	}
	for _, target := range targets {
		if err := replaceSocket(pidfd, socket, target); err != nil {
			return warden.Wrap(op, err)
		}
	}
	return nil
}

func replaceSocket(pidfd int, socket, target string) error {
	tree, err := mounts.SocketTree(socket)
	if err != nil {
		return err
	}
	defer tree.Close()
	return thread.Inside(pidfd, func() error {
		at, err := find(target)
		if err != nil {
			return err
		}
		defer at.close()
		var st unix.Stat_t
		if err := unix.Fstat(at.entry, &st); err != nil || st.Mode&unix.S_IFMT != unix.S_IFSOCK {
			return misplaced(target, errOther)
		}
		return warden.Recode(warden.CodeInternal, "replacing "+target, at.put(int(tree.Fd())))
	})
}

// unescape undoes the escapes in the paths of a mount table; see proc_pid_mountinfo(5).
var unescape = strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`, `\043`, "#")

// mountsFrom returns the mount points in a mount table whose source is a file in a folder with this
// name, each once. Pure.
func mountsFrom(table, folder string) (targets []string) {
	for line := range strings.Lines(table) {
		if fields := strings.Split(line, " "); len(fields) > 4 && path.Base(path.Dir(fields[3])) == folder {
			targets = append(targets, unescape.Replace(fields[4]))
		}
	}
	slices.Sort(targets)
	return slices.Compact(targets)
}
