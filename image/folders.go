//go:build linux

package image

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"warden"
	"warden/internal/durable"
)

// The extended attribute that makes a folder opaque in overlayfs, and its value. Only root can set
// and read it.
const (
	opaque    = "trusted.overlay.opaque"
	opaqueYes = "y"
)

// meta is the metadata of a file in a layer.
type meta struct {
	uid, gid int
	mode     uint32
	time     time.Time
}

// impliedMeta is the metadata of a folder that has no entry of its own.
var impliedMeta = meta{mode: 0o755, time: time.Unix(0, 0)}

// sameRights reports whether m and o have the same owner, group and mode.
func (m meta) sameRights(o meta) bool { return m.uid == o.uid && m.gid == o.gid && m.mode == o.mode }

// folders creates files below a root folder and never outside it, because the kernel resolves all
// paths as if that folder were "/". It keeps the current folder open in the field in, since
// consecutive entries of a layer are usually in the same folder. It restores that folder's
// modification time when it leaves.
type folders struct {
	root, in int
	name     string        // path of the current folder, as passed to enter; "" is the root
	depth    int           // depth of the current folder
	time     unix.Timespec // modification time to restore on the current folder
	implies  bool          // some folder was marked as implied
}

func openFolders(root string) (*folders, error) {
	fd, err := unix.Open(root, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, failed("opening "+root, err)
	}
	f := &folders{root: fd, in: -1}
	return f, f.enter("")
}

// close leaves the current folder and closes the root. It does not sync the tree to disk.
func (f *folders) close() error {
	err := f.leave()
	return errors.Join(err, unix.Close(f.root))
}

func (f *folders) leave() error {
	if f.in < 0 {
		return nil
	}
	fd := f.in
	f.in = -1
	defer unix.Close(fd)
	return failed("setting the time of folder "+short(f.name), setTime(fd, "", f.time))
}

// enter makes name the current folder. It creates the folder and its parents if they are missing.
func (f *folders) enter(name string) error {
	if f.in >= 0 && f.name == name {
		return nil
	}
	if err := f.leave(); err != nil {
		return err
	}
	fd, depth, err := f.open(name, unix.O_RDONLY|unix.O_DIRECTORY)
	if errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ENOTDIR) {
		parent, base := path.Split(name)
		if err := f.enter(strings.TrimSuffix(parent, "/")); err != nil {
			return err
		}
		if err := f.mkdir(base, true); err != nil {
			return err
		}
		if err := f.leave(); err != nil {
			return err
		}
		fd, depth, err = f.open(name, unix.O_RDONLY|unix.O_DIRECTORY)
	}
	if err != nil {
		return failed("opening the folder", err)
	}
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		unix.Close(fd)
		return failed("opening the folder", err)
	}
	f.in, f.name, f.depth, f.time = fd, name, depth, st.Mtim
	return nil
}

// open opens a path below the root and returns its depth. The depth is measured after resolving
// symlinks, because a layer could use them to nest folders deeper than its paths show.
func (f *folders) open(name string, flags uint64) (fd, depth int, err error) {
	name = cmp.Or(name, ".")
	how := &unix.OpenHow{Flags: flags | unix.O_CLOEXEC, Resolve: unix.RESOLVE_BENEATH | unix.RESOLVE_NO_SYMLINKS}
	fd, err = unix.Openat2(f.root, name, how)
	if !errors.Is(err, unix.ELOOP) {
		return fd, strings.Count(name, "/") + 1, err
	}
	how.Resolve = unix.RESOLVE_IN_ROOT | unix.RESOLVE_NO_MAGICLINKS
	for range 100 { // the kernel returns EAGAIN if any folder is renamed concurrently
		if fd, err = unix.Openat2(f.root, name, how); !errors.Is(err, unix.EAGAIN) {
			break
		}
	}
	if err != nil {
		return -1, 0, err
	}
	root, err := os.Readlink(descriptor(f.root))
	real, err2 := os.Readlink(descriptor(fd))
	if err := errors.Join(err, err2); err != nil {
		unix.Close(fd)
		return -1, 0, err
	}
	return fd, strings.Count(strings.TrimPrefix(real, root), "/"), nil
}

func descriptor(fd int) string { return "/proc/self/fd/" + strconv.Itoa(fd) }

// mkdir creates the folder base unless it exists. If the folder replaces another kind of file, it
// is made opaque, so that it hides the lower layers. implied means that the folder has no entry of
// its own and only appears in another entry's path. Such a folder may replace only a whiteout.
// Unless it does, it is marked, so that it inherits from the lower layers; see implied.go.
func (f *folders) mkdir(base string, implied bool) error {
	if f.depth >= depthMax {
		return warden.Errorf(warden.CodeInvalid, "", "it is more than %d folders deep", depthMax)
	}
	err := unix.Mkdirat(f.in, base, 0o755)
	replaced := false
	if errors.Is(err, unix.EEXIST) {
		var st unix.Stat_t
		if err := unix.Fstatat(f.in, base, &st, unix.AT_SYMLINK_NOFOLLOW); err != nil {
			return failed("looking at what is there", err)
		}
		if st.Mode&unix.S_IFMT == unix.S_IFDIR {
			if implied {
				return nil
			}
			return failed("making the folder", f.at(base, unmark))
		}
		if implied && !isWhiteout(&st) {
			return warden.Errorf(warden.CodeInvalid, "", "it is below %s, which is no folder of this layer", short(base))
		}
		if err := f.remove(base); err != nil {
			return err
		}
		err, replaced = unix.Mkdirat(f.in, base, 0o755), true
	}
	if err == nil && replaced {
		err = f.at(base, func(fd int) error { return unix.Fsetxattr(fd, opaque, []byte(opaqueYes), 0) })
	}
	if err == nil && implied && !replaced {
		f.implies = true
		err = f.at(base, func(fd int) error { return setFlag(fd, impliedAttr, true) })
	}
	if err == nil {
		err = f.own(base, impliedMeta)
	}
	return failed("making the folder", err)
}

// unmark records that a folder inherits nothing from the lower layers.
func unmark(fd int) error {
	if err := unix.Fremovexattr(fd, impliedAttr); !errors.Is(err, unix.ENODATA) {
		return err
	}
	return nil
}

// at opens the folder base and calls g with its descriptor.
func (f *folders) at(base string, g func(fd int) error) error {
	fd, err := unix.Openat(f.in, base, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	return g(fd)
}

// own sets the owner, mode and time of base, which must not be a symlink.
func (f *folders) own(base string, m meta) error {
	if err := unix.Fchownat(f.in, base, m.uid, m.gid, unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return err
	}
	// Set the mode after the owner, because chown clears the set-uid bits.
	if err := unix.Fchmodat(f.in, base, m.mode, 0); err != nil {
		return err
	}
	return setTime(f.in, base, stamp(m.time))
}

// folder creates the folder base unless it exists, and applies m to it.
func (f *folders) folder(base string, m meta) error {
	if base == "" { // the root
		f.time = stamp(m.time)
		return failed("making the root", errors.Join(unix.Fchown(f.in, m.uid, m.gid), unix.Fchmod(f.in, m.mode)))
	}
	if err := f.mkdir(base, false); err != nil {
		return err
	}
	return failed("making the folder", f.own(base, m))
}

// create makes an empty file.
func (f *folders) create(base string) (fd int, err error) {
	err = f.put("making the file", base, func() (err error) {
		fd, err = unix.Openat(f.in, base, unix.O_WRONLY|unix.O_CREAT|unix.O_EXCL|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0o600)
		return err
	})
	return fd, err
}

// finish sets the owner, mode, capabilities and time of a written file. The order matters, because
// chown clears set-uid bits and capabilities.
func (f *folders) finish(fd int, base string, m meta, caps string) error {
	if err := unix.Fchown(fd, m.uid, m.gid); err != nil {
		return failed("setting the owner", err)
	}
	if err := unix.Fchmod(fd, m.mode); err != nil {
		return failed("setting the mode", err)
	}
	if caps != "" {
		if err := unix.Fsetxattr(fd, "security.capability", []byte(caps), 0); err != nil {
			return failed("setting its capabilities", err)
		}
	}
	return failed("setting the time", setTime(f.in, base, stamp(m.time)))
}

func (f *folders) symlink(base, target string, m meta) error {
	return f.put("making the symlink", base, func() error {
		if err := unix.Symlinkat(target, f.in, base); err != nil {
			return err
		}
		if err := unix.Fchownat(f.in, base, m.uid, m.gid, unix.AT_SYMLINK_NOFOLLOW); err != nil {
			return err
		}
		return setTime(f.in, base, stamp(m.time))
	})
}

// link creates a hard link to a file in the same layer.
func (f *folders) link(base, target string) error {
	parent, file := path.Split(target)
	from, _, err := f.open(strings.TrimSuffix(parent, "/"), unix.O_PATH|unix.O_DIRECTORY)
	if err == nil {
		defer unix.Close(from)
		var st unix.Stat_t
		err = unix.Fstatat(from, file, &st, unix.AT_SYMLINK_NOFOLLOW)
		if err == nil && isWhiteout(&st) {
			err = unix.ENOENT
		}
	}
	if errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ENOTDIR) {
		return warden.Errorf(warden.CodeInvalid, "", "it is a hard link to %s, which the layer does not have", short(target))
	}
	if err != nil {
		return failed("opening its target", err)
	}
	return f.put("making the hard link to "+short(target), base, func() error { return unix.Linkat(from, file, f.in, base, 0) })
}

func (f *folders) fifo(base string, m meta) error {
	return f.put("making the pipe", base, func() error {
		if err := unix.Mkfifoat(f.in, base, 0o600); err != nil {
			return err
		}
		return f.own(base, m)
	})
}

func isWhiteout(st *unix.Stat_t) bool { return st.Mode&unix.S_IFMT == unix.S_IFCHR && st.Rdev == 0 }

// hide creates a whiteout that hides the file base of the lower layers. If this layer has its own
// file of that name, that file stays, whether it comes before or after the whiteout.
func (f *folders) hide(base string) error {
	err := unix.Mknodat(f.in, base, unix.S_IFCHR, 0)
	if !errors.Is(err, unix.EEXIST) {
		return failed("making the whiteout", err)
	}
	var st unix.Stat_t
	if err := unix.Fstatat(f.in, base, &st, unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return failed("making the whiteout", err)
	}
	if st.Mode&unix.S_IFMT != unix.S_IFDIR {
		return nil
	}
	return failed("making the whiteout", f.at(base, func(fd int) error { return errors.Join(unmark(fd), unix.Fsetxattr(fd, opaque, []byte(opaqueYes), 0)) }))
}

// hideBelow makes the current folder opaque, which hides its content in all lower layers.
func (f *folders) hideBelow() error {
	return failed("hiding lower layers", unix.Fsetxattr(f.in, opaque, []byte(opaqueYes), 0))
}

// put calls g to create the file base. If the layer already has a file of that name, put removes it
// and calls g again.
func (f *folders) put(op, base string, g func() error) error {
	if base == "" {
		return warden.Errorf(warden.CodeInvalid, "", "the image's root must be a folder")
	}
	err := g()
	if errors.Is(err, unix.EEXIST) {
		if err := f.remove(base); err != nil {
			return err
		}
		err = g()
	}
	return failed(op, err)
}

func (f *folders) remove(base string) error {
	return failed("replacing what the layer had there", os.RemoveAll(descriptor(f.in)+"/"+base))
}

func stamp(t time.Time) unix.Timespec {
	ts, err := unix.TimeToTimespec(t)
	if err != nil {
		return unix.Timespec{}
	}
	return ts
}

// setTime sets the times of the file base in the folder fd. If base is "", it sets those of fd
// itself.
func setTime(fd int, base string, t unix.Timespec) error {
	flags := unix.AT_SYMLINK_NOFOLLOW
	if base == "" {
		flags = unix.AT_EMPTY_PATH
	}
	return unix.UtimesNanoAt(fd, base, []unix.Timespec{t, t}, flags)
}

// failed adds a code to a file system error: CodeUnavailable if the disk is full or broken, and
// CodeInvalid for an entry that no file system would accept.
func failed(op string, err error) error {
	switch {
	case err == nil:
		return nil
	case durable.IsFull(err):
		return warden.Hint(warden.Errorf(warden.CodeUnavailable, op, "the node's disk is full: %w", err), hintDisk)
	case errors.Is(err, unix.ENAMETOOLONG), errors.Is(err, unix.EINVAL), errors.Is(err, unix.ELOOP), errors.Is(err, unix.ENOTDIR), errors.Is(err, unix.EMLINK),
		errors.Is(err, unix.EPERM), errors.Is(err, unix.ENOENT):
		return warden.Recode(warden.CodeInvalid, op, err)
	}
	if _, ok := errors.AsType[*warden.Error](err); ok {
		return warden.Wrap(op, err)
	}
	return warden.Recode(warden.CodeUnavailable, op, fmt.Errorf("the node's disk: %w", err))
}

const hintDisk = "free disk space on the node; `wardenctl image prune` removes images that nothing needs"
