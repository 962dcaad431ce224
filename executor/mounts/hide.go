package mounts

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"warden"
	"warden/taskspec"
)

// hiddenInSys lists the firmware's tables, and the energy counters that leak what other programs
// compute. A task's own /sys hides them, so a mount of the node's /sys must hide them too.
var hiddenInSys = []string{"firmware", "devices/virtual/powercap"}

// hiddenFrom classifies the existing paths of n.Hidden for a bind mount of the resolved path
// source. around has the paths that contain the source, which the caller treats like guarded paths.
// below has the paths that the mount must hide, relative to the source. allowed has the resolved
// paths that the zone allows.
func (n Node) hiddenFrom(source string, allowed []string) (around, below []string) {
	var all []string
	for _, path := range n.Hidden {
		if real, err := filepath.EvalSymlinks(path); err == nil {
			all = append(all, real)
		}
	}
	slices.Sort(all)
	all = slices.Compact(all)
	for i, path := range all {
		switch {
		case slices.ContainsFunc(all[:i], func(folder string) bool { return taskspec.Within(path, folder) }):
			// The decision about the folder holds for all that is in it.
		case taskspec.Within(source, path):
			around = append(around, path)
		case taskspec.Within(path, source) && !slices.Contains(allowed, path):
			relative, _ := filepath.Rel(source, path) // Both paths are absolute.
			below = append(below, relative)
		}
	}
	return around, below
}

// waysToHidden returns the entries of the resolved folder source that lead to a path of n.Hidden
// which the zone does not allow. The path need not exist: its file system may be mounted later.
func (n Node) waysToHidden(source string, allowed []string) (names []string) {
	for _, path := range resolve(n.Hidden) {
		if path != source && taskspec.Within(path, source) && !slices.Contains(allowed, path) {
			relative, _ := filepath.Rel(source, path) // Both paths are absolute.
			name, _, _ := strings.Cut(relative, "/")
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// Pin keeps the node's later mounts out of the folders of Source.Pinned, because such a mount could
// expose a hidden path. It covers each folder with a private copy. Attach must have attached the
// tree. Pin has the same requirements on the calling thread as Attach.
func Pin(tree *os.File, names []string) error {
	for _, name := range names {
		if err := pin(int(tree.Fd()), name); err != nil {
			return warden.Recode(warden.CodeInternal, "keeping later mounts out of "+warden.Clip(name)+" in a bind mount", err)
		}
	}
	return nil
}

func pin(tree int, name string) error {
	point, err := unix.Openat(tree, name, unix.O_PATH|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ENOTDIR) {
		return nil
	} else if err != nil {
		return err
	}
	defer unix.Close(point)
	const all = unix.AT_EMPTY_PATH | unix.AT_RECURSIVE
	private, err := unix.OpenTree(point, "", unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC|all)
	if err != nil {
		return err
	}
	defer unix.Close(private)
	if err := unix.MountSetattr(private, "", all, &unix.MountAttr{Propagation: unix.MS_PRIVATE}); err != nil {
		return err
	}
	return unix.MoveMount(private, "", point, "", unix.MOVE_MOUNT_F_EMPTY_PATH|unix.MOVE_MOUNT_T_EMPTY_PATH)
}

// Hide covers the paths of Source.Hidden in a tree that Attach has attached: a folder with an empty
// one, and a file with /dev/null. Hide has the same requirements on the calling thread as Attach.
func Hide(tree *os.File, paths []string) error {
	for _, path := range paths {
		op := "hiding " + warden.Clip(path) + " in a bind mount"
		if err := cover(int(tree.Fd()), path); errors.Is(err, unix.EACCES) {
			return warden.Errorf(warden.CodeInvalid, op, "the task's root user may not search the source of the mount, "+
				"which holds a credential of the node: move the credential to /etc/warden, or mount another folder")
		} else if err != nil {
			return warden.Recode(warden.CodeInternal, op, err)
		}
	}
	return nil
}

func cover(tree int, path string) error {
	how := unix.OpenHow{Flags: unix.O_PATH | unix.O_CLOEXEC, Resolve: unix.RESOLVE_BENEATH | unix.RESOLVE_NO_SYMLINKS}
	point, err := unix.Openat2(tree, path, &how)
	switch {
	case errors.Is(err, unix.ENOENT): // The mount may lack the file system of the path.
		return nil
	case errors.Is(err, unix.EACCES) && filepath.Dir(path) != ".":
		// Root of a user namespace cannot search a folder whose owner has no uid there. The task
		// may still be in the folder's group, so the whole folder is hidden.
		return cover(tree, filepath.Dir(path))
	case err != nil:
		return err
	}
	defer unix.Close(point)
	var st unix.Stat_t
	if err := unix.Fstat(point, &st); err != nil {
		return err
	}
	var empty int
	if st.Mode&unix.S_IFMT == unix.S_IFDIR {
		empty, err = emptyFolder()
	} else {
		empty, err = unix.OpenTree(unix.AT_FDCWD, os.DevNull, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC)
	}
	if err != nil {
		return err
	}
	defer unix.Close(empty)
	return unix.MoveMount(empty, "", point, "", unix.MOVE_MOUNT_F_EMPTY_PATH|unix.MOVE_MOUNT_T_EMPTY_PATH)
}

// emptyFolder returns a detached mount of an empty, read-only file system.
func emptyFolder() (int, error) {
	fs, err := unix.Fsopen("tmpfs", unix.FSOPEN_CLOEXEC)
	if err != nil {
		return 0, err
	}
	defer unix.Close(fs)
	if err := errors.Join(unix.FsconfigSetString(fs, "mode", "755"), unix.FsconfigCreate(fs)); err != nil {
		return 0, err
	}
	return unix.Fsmount(fs, unix.FSMOUNT_CLOEXEC, unix.MOUNT_ATTR_RDONLY|unix.MOUNT_ATTR_NOSUID|unix.MOUNT_ATTR_NODEV|unix.MOUNT_ATTR_NOEXEC)
}
