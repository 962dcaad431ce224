package refresh

import (
	"cmp"
	"io"
	"maps"
	"os"
	"path"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"warden"
	"warden/executor/mounts"
	"warden/internal/thread"
)

// Socket mounts a socket of the node wherever the task has an earlier socket from the same folder.
// pidfd refers to the task's process 1.
//
// The earlier socket's file must still exist, because the kernel mounts nothing on a deleted file.
// Errors: CodeConflict if the task has no such mount, or has moved one. The other mounts are
// replaced in spite of an error.
func Socket(pidfd int, socket string) error {
	const op = "giving the task a new socket"
	earlier, err := inodesIn(path.Dir(socket))
	if err != nil {
		return warden.Recode(warden.CodeInternal, op, err)
	}
	table, err := mountTable(pidfd)
	if err != nil {
		return warden.Recode(warden.CodeInternal, op, err)
	}
	targets := mountsOf(table, slices.Collect(maps.Values(earlier)))
	if len(targets) == 0 {
		return warden.Errorf(warden.CodeConflict, op, "the old socket is not mounted in the task")
	}
	for _, target := range targets {
		err = cmp.Or(err, replaceSocket(pidfd, socket, target, earlier))
	}
	return warden.Wrap(op, err)
}

// inodesIn returns the names of the files in a folder, by their inodes.
func inodesIn(dir string) (map[inode]string, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	names := map[inode]string{}
	for _, e := range entries {
		var st unix.Statx_t
		if err := unix.Statx(unix.AT_FDCWD, path.Join(dir, e.Name()), unix.AT_SYMLINK_NOFOLLOW, unix.STATX_INO, &st); err != nil {
			return nil, err
		}
		names[inode{st.Dev_major, st.Dev_minor, st.Ino}] = e.Name()
	}
	return names, nil
}

// mountTable returns the mountinfo of the task whose process 1 is pidfd.
func mountTable(pidfd int) (table string, err error) {
	proc, err := os.Open("/proc") // The task's /proc does not show this process.
	if err != nil {
		return "", err
	}
	defer proc.Close()
	err = thread.Inside(pidfd, func() error {
		fd, err := unix.Openat(int(proc.Fd()), "thread-self/mountinfo", unix.O_RDONLY|unix.O_CLOEXEC, 0)
		if err != nil {
			return err
		}
		file := os.NewFile(uintptr(fd), "mountinfo")
		defer file.Close()
		b, err := io.ReadAll(file)
		table = string(b)
		return err
	})
	return table, err
}

// replaceSocket mounts the socket at target, but only in place of one of the earlier sockets. The
// task may have changed the path since the mount table was read.
func replaceSocket(pidfd int, socket, target string, earlier map[inode]string) error {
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
		if earlier[at.inode] == "" {
			return misplaced(target, errOther)
		}
		return warden.Recode(warden.CodeInternal, "replacing "+target, at.put(int(tree.Fd())))
	})
}

// unescape undoes the escapes in the paths of a mount table; see proc_pid_mountinfo(5).
var unescape = strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`, `\043`, "#")

// mountsOf returns the mount points in a mount table whose source is a file with one of the names,
// each once. Pure.
func mountsOf(table string, names []string) (targets []string) {
	for line := range strings.Lines(table) {
		if fields := strings.Split(line, " "); len(fields) > 4 && slices.Contains(names, path.Base(fields[3])) {
			targets = append(targets, unescape.Replace(fields[4]))
		}
	}
	slices.Sort(targets)
	return slices.Compact(targets)
}
