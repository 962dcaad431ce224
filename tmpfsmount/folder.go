package tmpfsmount

import (
	"errors"
	"fmt"
	"os"
	"path"
	"runtime/debug"
	"syscall"

	"golang.org/x/sys/unix"

	"warden/internal/sensitive"
)

// Folder is a detached, writable mount of a tmpfs whose files change while a task has the tmpfs.
// Unlike with Replace, the task keeps its mount, so sockets and inotify watches there keep working.
// The caller must close Mount, and must not change one tmpfs from two goroutines at a time.
//
// Each file is a link into current, which is a link to one of two directories. An update fills the
// other directory and then replaces current. No name disappears except through Omit, so even a slow
// reader finds every file.
type Folder struct{ Mount *os.File }

// The names in a Folder. A new entry starts as draft in one of the two directories, where a watcher
// of the root does not see the entry.
const (
	current      = "current"
	sideA, sideB = ".a", ".b"
	draft        = ".draft"
	notes        = ".notes"
)

// The limits of a Folder. Two versions of an identity need a few pages, and less than 1 MiB with
// the longest certificates. The rest is for older files that the task still has open. With the
// longest labels, there is room for 128 entries; see inodesPerEntry.
const (
	folderBytes  = 4 << 20
	folderInodes = 1 << 10
)

// backlog is the number of connections that can wait at a socket.
const backlog = 128

// NewFolder returns a new tmpfs with the files, whose names must have no slash. Errors: those of
// Build.
func NewFolder(files []File) (Folder, error) {
	const op = "building a detached tmpfs"
	mount, err := create(folderBytes, folderInodes, Plan{}.attributes())
	if err != nil {
		return Folder{}, fail(op, err)
	}
	d := Folder{mount}
	syscall.ForkLock.RLock() // for the same reason as in write
	defer syscall.ForkLock.RUnlock()
	err = errors.Join(mkdir(d.fd(), sideA), mkdir(d.fd(), sideB), d.publish(sideA, files, nil), d.Link(files))
	if err != nil {
		mount.Close()
		return Folder{}, fail(op, err)
	}
	return d, nil
}

// ReopenFolder returns a writable mount of a sealed Folder. root is the open root of the sealed
// mount, which must be in the calling thread's mount namespace. The result does not include what is
// mounted below root.
func ReopenFolder(root int) (Folder, error) {
	const op = "opening a tmpfs for writing"
	fd, err := unix.OpenTree(root, "", unix.AT_EMPTY_PATH|unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC)
	if err != nil {
		return Folder{}, fail(op, err)
	}
	if err := unix.MountSetattr(fd, "", unix.AT_EMPTY_PATH, &unix.MountAttr{Attr_clr: unix.MOUNT_ATTR_RDONLY}); err != nil {
		unix.Close(fd)
		return Folder{}, fail(op, err)
	}
	return Folder{os.NewFile(uintptr(fd), "detached tmpfs")}, nil
}

func (d Folder) fd() int { return int(d.Mount.Fd()) }

// path returns a path to the entry name, for a thread that sees this process in /proc.
func (d Folder) path(name string) string { return fmt.Sprintf("/proc/self/fd/%d/%s", d.fd(), name) }

// Current returns a path to the directory of the current files. The path is valid while Mount is
// open.
func (d Folder) Current() string { return d.path(current) }

// Notes returns a path to a directory whose files outlast all updates. It belongs to the caller's
// user. The path is valid while Mount is open.
func (d Folder) Notes() (string, error) {
	if err := unix.Mkdirat(d.fd(), notes, 0o700); err != nil && !errors.Is(err, unix.EEXIST) {
		return "", fail("creating "+notes, err)
	}
	return d.path(notes), nil
}

// Seal gives the files to a user and a group of the host, and makes the mount read-only. Only then
// may a task get the mount.
func (d Folder) Seal(uid, gid uint32) error {
	entries, err := os.ReadDir(d.path(current))
	for _, e := range entries {
		err = errors.Join(err, unix.Fchownat(d.fd(), path.Join(current, e.Name()), int(uid), int(gid), 0))
	}
	if err == nil {
		err = seal(d.fd())
	}
	return fail("making a tmpfs read-only", err)
}

// Read returns the current version of a file. An inotify watch does not see the read. The caller
// must wipe its Data.
func (d Folder) Read(name string) (File, error) {
	op := "reading " + name
	// Without O_NONBLOCK, the file's owner could hold the call up with a lease.
	fd, err := unix.Openat(d.fd(), path.Join(current, name), unix.O_RDONLY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return File{}, fail(op, err)
	}
	defer unix.Close(fd)
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return File{}, fail(op, err)
	}
	data := make([]byte, min(st.Size, folderBytes))
	if err := readQuietly(fd, data); err != nil {
		clear(data)
		return File{}, fail(op, err)
	}
	return File{Name: name, UID: st.Uid, GID: st.Gid, Mode: st.Mode & 0o777, Data: sensitive.New(data)}, nil
}

// readQuietly fills data from the start of a file. It maps the file, because a mapping causes no
// IN_ACCESS event; see inotify(7).
func readQuietly(fd int, data []byte) (err error) {
	if len(data) == 0 {
		return nil
	}
	mapped, err := unix.Mmap(fd, 0, len(data), unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		return err
	}
	defer func() { _ = unix.Munmap(mapped) }()
	// A privileged task can make its mount writable and truncate the file, which causes SIGBUS.
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if recover() != nil {
			err = unix.EIO
		}
	}()
	copy(data, mapped)
	return nil
}

// Update replaces all files with one rename. Their previous version stays until the next update. A
// file has a link only if it was passed to NewFolder or Link. After an error, the current files are
// unchanged.
func (d Folder) Update(files []File) error { return d.UpdateAfter(files, nil) }

// UpdateAfter is like Update. Before the rename, it calls written with a path to the directory of
// the new files, unless written is nil.
func (d Folder) UpdateAfter(files []File, written func(dir string)) error {
	const op = "replacing the files of a tmpfs"
	side, err := d.spare()
	if err != nil {
		return fail(op, err)
	}
	return fail(op, d.publish(side, files, written))
}

// spare returns the directory that the next update fills.
func (d Folder) spare() (string, error) {
	side, err := os.Readlink(d.path(current))
	if side == sideA {
		return sideB, err
	}
	return sideA, err
}

// Omit must precede each Update that lacks files of an earlier version. It removes their links, and
// the old copies that the Update would otherwise bring back. The files need not exist.
func (d Folder) Omit(names []string) error {
	side, err := d.spare()
	if err != nil {
		return fail("removing files from a tmpfs", err)
	}
	for _, name := range names {
		for _, at := range []string{name, path.Join(side, name)} {
			if err := unix.Unlinkat(d.fd(), at, 0); err != nil && !errors.Is(err, unix.ENOENT) {
				return fail("removing "+name, err)
			}
		}
	}
	return nil
}

// Link creates the links that the files lack. Such a link leads nowhere until an Update brings its
// file.
func (d Folder) Link(files []File) error {
	for _, f := range files {
		if err := unix.Symlinkat(path.Join(current, f.Name), d.fd(), f.Name); err != nil && !errors.Is(err, unix.EEXIST) {
			return fail("linking "+f.Name, err)
		}
	}
	return nil
}

// Remove deletes a file from the current version. The file must be one that has no link.
func (d Folder) Remove(name string) error {
	return fail("removing "+name, unix.Unlinkat(d.fd(), path.Join(current, name), 0))
}

// Listen returns a listening stream socket to which every user can connect. The socket replaces an
// earlier one with that name.
func (d Folder) Listen(name string) (*os.File, error) {
	op := "creating the socket " + name
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, fail(op, err)
	}
	err = d.put(sideA, name, func(at string) error {
		if err := unix.Bind(fd, &unix.SockaddrUnix{Name: d.path(at)}); err != nil {
			return err
		}
		return errors.Join(unix.Fchmodat(d.fd(), at, 0o666, 0), unix.Listen(fd, backlog))
	})
	if err != nil {
		unix.Close(fd)
		return nil, fail(op, err)
	}
	return os.NewFile(uintptr(fd), name), nil
}

// publish writes the files to the directory side, and makes that directory the current one.
func (d Folder) publish(side string, files []File, written func(dir string)) error {
	for _, f := range files {
		if err := d.put(side, path.Join(side, f.Name), func(at string) error { return writeFile(d.fd(), at, f) }); err != nil {
			return err
		}
	}
	if written != nil {
		written(d.path(side))
	}
	return d.put(side, current, func(at string) error { return unix.Symlinkat(side, d.fd(), at) })
}

// put calls add to create a draft in the directory side, and renames the draft to name.
func (d Folder) put(side, name string, add func(at string) error) error {
	at := path.Join(side, draft)
	_ = unix.Unlinkat(d.fd(), at, 0) // An interrupted call may have left a draft.
	if err := add(at); err != nil {
		return err
	}
	return unix.Renameat(d.fd(), at, d.fd(), name)
}
