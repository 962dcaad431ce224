// Package mounts keeps the volumes of a node, and makes the mounts that tasks ask for: volumes, and files and folders of the node itself.
//
// Each mount is found and opened on the node (Open), becomes a mount that is attached nowhere (Tree), and is attached by a thread whose root is that
// of the task (Attach). So no mount has a path on the node, and what was checked is what is mounted, whatever links change meanwhile. An executor's
// engine need not know of volumes: their data is the same for each executor, and no command of an engine removes it.
//
// A volume has on the disk the uids and gids that its tasks see, although these are others on the node. For that, the mounts of tasks map them, as
// mount_setattr(2) says. The package deliberately does not know what a task is; it mounts no tmpfs, which has no source.
//
// Invariants: no user of the node but root can enter a volume, and no task of another zone or cluster than the one whose data it has. A volume is filled once,
// before a program has it. A bind mount shows nothing out of the paths that were allowed, and none of the guarded ones unless they are allowed by themselves. No mount
// has devices or programs that change their user, and none that the node mounts later appears in it.
//
// It needs Linux 5.12 and root. References: open_tree(2), mount_setattr(2), move_mount(2).
package mounts

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"warden"
	"warden/taskspec"
)

// Source is a mount whose source was found.
type Source struct {
	taskspec.Mount
	IsDir bool

	file *os.File // the source, opened as a path
	data string   // the folder of a volume, if the task has to fill it
	lock *os.File // of such a volume
}

// Sources are the mounts of one task but for its memory, in the order in which they are attached.
type Sources []*Source

// Node is what a node has for its tasks.
type Node struct {
	Volumes string   // the folder of its volumes, which is made with the first; all executors of the node share it
	Guarded []string // paths that tasks see only if these are allowed by themselves
}

// Open finds the sources of mounts. taskDir is a folder that exists for as long as the task does: volumes without a name are in it. While a new volume is
// filled, others wait for it until Close. Errors: CodeInvalid for a source that does not exist, or that the task may not mount; ctx's.
func (n Node) Open(ctx context.Context, all []taskspec.Mount, taskDir string) (opened Sources, err error) {
	defer func() {
		if err != nil {
			opened.Close()
		}
	}()
	// Tasks that start at once lock their volumes in the same order. Who mounts all of one fills it, so that comes before a folder in it.
	all = slices.SortedFunc(slices.Values(all), func(a, b taskspec.Mount) int {
		return cmp.Or(cmp.Compare(a.Source, b.Source), cmp.Compare(a.Subpath, b.Subpath), cmp.Compare(a.Target, b.Target))
	})
	held := map[string]*Source{}
	for i, m := range all {
		s := &Source{Mount: m}
		switch {
		case m.Type == taskspec.MountBind:
			err = n.openPath(s)
		case m.Type != taskspec.MountVolume:
			continue
		case m.Source == "":
			s.data = filepath.Join(taskDir, fmt.Sprintf("volume-%d", i))
			if err = errors.Join(os.Mkdir(s.data, 0o755), os.Chmod(s.data, 0o755)); err == nil {
				err = s.open(s.data)
			}
		case held[m.Source] != nil: // a volume that is mounted twice
			err = s.open(filepath.Join(n.Volumes, m.Source, dataDir))
		default:
			var data string
			if data, s.lock, err = n.use(ctx, m); err == nil {
				if s.lock != nil {
					s.data = data
				}
				err = s.open(data)
			}
			held[m.Source] = s
		}
		opened = append(opened, s)
		if err != nil {
			return opened, warden.Wrap("mounting "+warden.Clip(m.Target), err)
		}
	}
	slices.SortFunc(opened, func(a, b *Source) int { return cmp.Compare(a.Target, b.Target) }) // what is below another one comes after it
	return opened, nil
}

// open opens the folder of a volume, or a folder in it.
func (s *Source) open(data string) error {
	dir, err := unix.Open(data, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(dir)
	if s.Subpath != "" && s.lock != nil { // only who has all of it fills it
		return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "volume %s has no file or folder %s: it is new", s.Mount.Source, warden.Clip(s.Subpath)), "start a task first that mounts the whole volume")
	}
	fd, err := unix.Openat2(dir, cmp.Or(s.Subpath, "."), &unix.OpenHow{Flags: unix.O_PATH | unix.O_CLOEXEC, Resolve: unix.RESOLVE_BENEATH | unix.RESOLVE_NO_MAGICLINKS})
	if err != nil {
		return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "volume %s has no file or folder %s: %w", s.Mount.Source, warden.Clip(s.Subpath), err), "make it first, with a task that mounts the whole volume")
	}
	s.file = os.NewFile(uintptr(fd), data)
	return s.look()
}

func (s *Source) look() error {
	info, err := s.file.Stat()
	if err == nil {
		s.IsDir = info.IsDir()
	}
	return err
}

// Fills reports whether the task has to fill the volume.
func (s *Source) Fills() bool { return s.data != "" }

// Filled lets other tasks have the volumes that this one has filled.
func (all Sources) Filled() error {
	var errs []error
	for _, s := range all {
		if s.lock != nil {
			errs = append(errs, filled(s.data, s.lock))
			s.lock = nil
		}
	}
	return errors.Join(errs...)
}

// Close lets go of the sources. The next task fills a volume that this one has not.
func (all Sources) Close() {
	for _, s := range all {
		s.file.Close()                        // nil is fine
		if s.lock != nil && isEmpty(s.data) { // nothing was begun. A task that has the volume may write to it before the next one comes
			_ = os.Remove(filepath.Join(filepath.Dir(s.data), fillingFile))
		}
		s.lock.Close()
	}
}

// Tree returns the mount, attached nowhere, with the ids that the task has there. The caller closes it.
func (s *Source) Tree(ids IDs) (*os.File, error) {
	op := "mounting " + warden.Clip(cmp.Or(s.Mount.Source, "a volume"))
	deep := uint(0)
	if s.Type == taskspec.MountBind && !s.NonRecursive {
		deep = unix.AT_RECURSIVE
	}
	fd, err := unix.OpenTree(int(s.file.Fd()), "", unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC|unix.AT_EMPTY_PATH|deep)
	if err != nil {
		return nil, warden.Recode(warden.CodeInternal, op, os.NewSyscallError("open_tree", err))
	}
	tree := os.NewFile(uintptr(fd), s.Mount.Source)
	if err = s.setAttributes(fd, deep); err == nil {
		err = s.mapIDs(fd, deep, ids)
	}
	if err != nil {
		tree.Close()
		return nil, warden.Wrap(op, err)
	}
	return tree, nil
}

func (s *Source) setAttributes(fd int, deep uint) error {
	attr := unix.MountAttr{Attr_set: unix.MOUNT_ATTR_NOSUID | unix.MOUNT_ATTR_NODEV, Propagation: unix.MS_PRIVATE}
	if s.ReadOnly && s.Type == taskspec.MountBind && !s.WritableBelow { // a volume may have to be filled first
		attr.Attr_set |= unix.MOUNT_ATTR_RDONLY
	}
	err := unix.MountSetattr(fd, "", unix.AT_EMPTY_PATH|deep, &attr)
	if err == nil && s.WritableBelow {
		err = unix.MountSetattr(fd, "", unix.AT_EMPTY_PATH, &unix.MountAttr{Attr_set: unix.MOUNT_ATTR_RDONLY})
	}
	return os.NewSyscallError("mount_setattr", err)
}

// mapIDs maps the ids of the mount. Some file systems, such as those of the kernel, cannot do that: what is bound of them has nobody as its owner.
func (s *Source) mapIDs(fd int, deep uint, ids IDs) error {
	if ids.UIDs == nil {
		return nil
	}
	userns, err := ids.userns()
	if err != nil {
		return err
	}
	defer userns.Close()
	attr := unix.MountAttr{Attr_set: unix.MOUNT_ATTR_IDMAP, Userns_fd: uint64(userns.Fd())}
	err = unix.MountSetattr(fd, "", unix.AT_EMPTY_PATH|deep, &attr)
	if err != nil && deep != 0 {
		err = unix.MountSetattr(fd, "", unix.AT_EMPTY_PATH, &attr)
	}
	switch {
	case err == nil || s.Type == taskspec.MountBind:
		return nil
	case errors.Is(err, unix.EINVAL) || errors.Is(err, unix.EOPNOTSUPP):
		return warden.Hint(warden.Errorf(warden.CodeUnsupported, "", "the file system of the state directory cannot map the users of tasks: %w", err), "put it on ext4, XFS or Btrfs, with a recent kernel")
	}
	return os.NewSyscallError("mount_setattr", err)
}
