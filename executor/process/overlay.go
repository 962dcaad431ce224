package process

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"warden"
	"warden/internal/thread"
)

// The root of a task that runs an image is an overlay of the image's layers with a writable layer
// on top. The supervisor creates it, because that needs privileges on the host. The image's layers
// are id-mapped to the task's user namespace, so that the image's root user is the task's root user
// and tasks with different ids can share the layers. The writable layer stores the task's host ids,
// because the kernel does not write to an upper layer with the ids of another namespace.

// layersMax is the kernel's limit on the layers of an overlay. By convention, an image has at most
// 127.
const layersMax = 500

// makeRoot returns the root of the task as a detached mount. userns is the task's user namespace.
// makeRoot mounts l, which is nil unless the task has a layer on a loop device.
func (j job) makeRoot(userns *os.File, l *layer) (root *os.File, err error) {
	err = thread.Run(func() (err error) {
		root, err = j.mountRoot(userns, l)
		return err
	})
	return root, warden.Recode(warden.CodeInternal, "mounting the image", err)
}

func (j job) mountRoot(userns *os.File, l *layer) (*os.File, error) {
	if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
		return nil, os.NewSyscallError("unshare", err)
	}
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return nil, os.NewSyscallError("making mounts private", err)
	}
	// Open the layers before mounting anything on base, because they may be located below base.
	var lower []*os.File
	defer func() { closeAll(lower) }()
	for _, dir := range overlaid(j.Layers) {
		f, err := openTree(dir)
		if err != nil {
			return nil, err
		}
		lower = append(lower, f)
		attr := unix.MountAttr{Attr_set: unix.MOUNT_ATTR_IDMAP | unix.MOUNT_ATTR_RDONLY, Userns_fd: uint64(userns.Fd())}
		if err := unix.MountSetattr(int(f.Fd()), "", unix.AT_EMPTY_PATH, &attr); err != nil {
			return nil, os.NewSyscallError("mapping the ids of "+dir, err)
		}
	}
	upper, err := j.openLayer(l)
	if err != nil {
		return nil, err
	}
	defer upper.Close() // closing a nil file is harmless
	if err := unix.Mount("warden", base, "tmpfs", unix.MS_NODEV|unix.MS_NOSUID, "mode=0700,size="+strconv.Itoa(rootBytesMax)); err != nil {
		return nil, os.NewSyscallError("mounting a tmpfs", err)
	}
	// Use relative paths, because the task can read the mount options of its root and must not see
	// paths of the host.
	if err := unix.Chdir(base); err != nil {
		return nil, err
	}
	names := make([]string, 0, len(lower))
	for i, f := range lower {
		names = append(names, strconv.Itoa(i))
		if err := moveTo(f, names[i]); err != nil {
			return nil, err
		}
	}
	if len(names) == 0 { // an overlay needs at least one lower layer
		names = []string{"0"}
		if err := os.Mkdir("0", 0o755); err != nil {
			return nil, err
		}
	}
	if upper != nil {
		err = moveTo(upper, "w")
	} else {
		err = os.Mkdir("w", 0o755)
	}
	if err != nil {
		return nil, err
	}
	err = os.Mkdir("root", 0o755)
	for _, d := range []string{"w/upper", "w/work"} {
		// Chmod sets the mode regardless of the umask.
		err = errors.Join(err, os.Mkdir(d, 0o755), os.Chmod(d, 0o755), os.Chown(d, int(j.IDBase), int(j.IDBase)))
	}
	if err != nil {
		return nil, err
	}
	options := "lowerdir=" + strings.Join(names, ":") + ",upperdir=w/upper,workdir=w/work,volatile"
	if err := unix.Mount("warden", "root", "overlay", rootFlags(j.Program), options); err != nil {
		return nil, os.NewSyscallError("mounting the overlay", err)
	}
	return openTree("root")
}

// overlaid returns the layer directories as overlayfs expects them: topmost first, and without
// duplicates. If an image repeats a layer, the lower copy has no effect and is dropped.
func overlaid(layers []string) (dirs []string) {
	for _, dir := range slices.Backward(layers) {
		if !slices.Contains(dirs, dir) {
			dirs = append(dirs, dir)
		}
	}
	return dirs
}

// writes reports whether the task can write to some part of its image.
func (j job) writes() bool { return !j.Container.ReadOnly || len(j.Writable) > 0 }

// openLayer returns the detached mount that stores the task's writes, or nil if it cannot write.
func (j job) openLayer(l *layer) (*os.File, error) {
	path := filepath.Join(j.Dir, layerFile)
	switch {
	case !j.writes():
		return nil, nil
	case l == nil:
		if err := os.Mkdir(path, 0o700); err != nil {
			return nil, err
		}
		return openTree(path)
	}
	if err := l.mount(j.Blank, path, base); err != nil {
		return nil, err
	}
	tree, err := openTree(base)
	return tree, errors.Join(err, unix.Unmount(base, unix.MNT_DETACH))
}

// openTree returns a detached bind mount of path.
func openTree(path string) (*os.File, error) {
	fd, err := unix.OpenTree(unix.AT_FDCWD, path, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("open_tree "+path, err)
	}
	return os.NewFile(uintptr(fd), path), nil
}

// moveTo creates the directory dir and attaches a detached mount there.
func moveTo(mount *os.File, dir string) error {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	return os.NewSyscallError("move_mount", unix.MoveMount(int(mount.Fd()), "", unix.AT_FDCWD, dir, unix.MOVE_MOUNT_F_EMPTY_PATH))
}
