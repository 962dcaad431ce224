package refresh

import (
	"cmp"
	"errors"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"warden"
)

// moveMountBeneath is MOVE_MOUNT_BENEATH of linux/mount.h (Linux 6.5), which x/sys lacks.
const moveMountBeneath = 0x200

// linksMax is the maximum number of symlinks that find follows. The kernel has the same limit.
const linksMax = 40

// place is a mount point: the open parent directory, the name in that directory, and the open entry
// itself. The task can neither rename nor remove the entry while it is a mount point.
type place struct {
	parent, entry int
	name          string
	inode         inode // of the entry
}

// inode identifies a file.
type inode struct {
	major, minor uint32
	number       uint64
}

// errOther means that the path of a secret or config leads to another mount of the task.
var errOther = errors.New("another file is mounted there")

// isSealed reports whether the entry is on a read-only tmpfs, as every secret is.
func (p place) isSealed() bool {
	var fs unix.Statfs_t
	return unix.Fstatfs(p.entry, &fs) == nil && fs.Type == unix.TMPFS_MAGIC && fs.Flags&unix.ST_RDONLY != 0
}

func (p place) close() {
	unix.Close(p.parent)
	unix.Close(p.entry)
}

// find resolves path to a mount point, following the task's symlinks. Errors: CodeConflict if
// nothing is mounted there.
func find(path string) (place, error) {
	p := place{parent: unix.AT_FDCWD, entry: -1}
	rest := path
	for range linksMax {
		dir, name := filepath.Split(strings.TrimRight(rest, "/"))
		dir = cmp.Or(dir, ".")
		parent, err := unix.Openat2(p.parent, dir, &unix.OpenHow{Flags: unix.O_PATH | unix.O_DIRECTORY | unix.O_CLOEXEC, Resolve: unix.RESOLVE_NO_MAGICLINKS})
		if p.parent >= 0 {
			unix.Close(p.parent)
		}
		if err != nil {
			return p, misplaced(path, err)
		}
		p.parent, p.name = parent, name
		if p.entry, err = unix.Openat(parent, name, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0); err != nil {
			unix.Close(parent)
			return p, misplaced(path, err)
		}
		var st unix.Statx_t
		err = unix.Statx(p.entry, "", unix.AT_EMPTY_PATH, unix.STATX_TYPE|unix.STATX_INO, &st)
		p.inode = inode{st.Dev_major, st.Dev_minor, st.Ino}
		switch {
		case err == nil && st.Mode&unix.S_IFMT == unix.S_IFLNK:
			link := make([]byte, unix.PathMax)
			n, err := unix.Readlinkat(p.entry, "", link)
			unix.Close(p.entry)
			if err != nil {
				unix.Close(parent)
				return p, misplaced(path, err)
			}
			rest = string(link[:n])
			continue
		case err == nil && st.Attributes&unix.STATX_ATTR_MOUNT_ROOT == 0:
			err = errors.New("nothing is mounted there")
		}
		if err != nil {
			p.close()
			return p, misplaced(path, err)
		}
		return p, nil
	}
	unix.Close(p.parent)
	return p, misplaced(path, unix.ELOOP)
}

// misplaced returns the error for a secret or config that the task has moved away from path.
func misplaced(path string, err error) error {
	return warden.Hint(warden.Errorf(warden.CodeConflict, "finding "+path+" in the task", "%w", err),
		"the task has moved the file; `wardenctl service update --force SERVICE` replaces the task")
}

// put attaches a detached mount at p and unmounts the old one. Before Linux 6.5, the kernel cannot
// insert a mount beneath another, so the old mount stays hidden under the new one until the task
// ends.
func (p place) put(mount int) error {
	const here = unix.MOVE_MOUNT_F_EMPTY_PATH | unix.MOVE_MOUNT_T_EMPTY_PATH
	if unix.MoveMount(mount, "", p.entry, "", here|moveMountBeneath) != nil {
		return unix.MoveMount(mount, "", p.entry, "", here)
	}
	if err := unix.Fchdir(p.parent); err != nil {
		return err
	}
	return unix.Unmount(p.name, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW)
}
