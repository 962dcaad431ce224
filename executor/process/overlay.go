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

// The supervisor makes the root of an image's task, since that takes rights on the host: an overlay of the image's layers, below what the
// task writes. The layers are mounted with the ids of the task's user namespace, so that the image's root is the task's, and tasks of
// different ids share them. What the task writes has its ids on disk: the kernel writes to no upper layer with ids of another namespace.

// layersMax is what the kernel takes; an image has 127 at most, by convention.
const layersMax = 500

// makeRoot returns the root of the task as a detached mount. userns is the task's user namespace.
func (j job) makeRoot(userns *os.File) (root *os.File, err error) {
	err = thread.Run(func() (err error) {
		root, err = j.mountRoot(userns)
		return err
	})
	return root, warden.Recode(warden.CodeInternal, "mounting the image", err)
}

func (j job) mountRoot(userns *os.File) (*os.File, error) {
	if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
		return nil, os.NewSyscallError("unshare", err)
	}
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return nil, os.NewSyscallError("making mounts private", err)
	}
	// What is below base is found before something is mounted there.
	var lower []*os.File
	defer func() {
		for _, f := range lower {
			f.Close()
		}
	}()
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
	upper, err := j.openLayer()
	if err != nil {
		return nil, err
	}
	defer upper.Close() // nil is fine
	if err := unix.Mount("warden", base, "tmpfs", unix.MS_NODEV|unix.MS_NOSUID, "mode=0700,size="+strconv.Itoa(rootBytesMax)); err != nil {
		return nil, os.NewSyscallError("mounting a tmpfs", err)
	}
	if err := unix.Chdir(base); err != nil { // so that the task, which can read the options of its root, sees no path of the host
		return nil, err
	}
	names := make([]string, 0, len(lower))
	for i, f := range lower {
		names = append(names, strconv.Itoa(i))
		if err := moveTo(f, names[i]); err != nil {
			return nil, err
		}
	}
	if len(names) == 0 { // an overlay has one at least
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
		err = errors.Join(err, os.Mkdir(d, 0o755), os.Chmod(d, 0o755), os.Chown(d, int(j.IDBase), int(j.IDBase))) // whatever the umask
	}
	if err != nil {
		return nil, err
	}
	options := "lowerdir=" + strings.Join(names, ":") + ",upperdir=w/upper,workdir=w/work,volatile"
	if err := unix.Mount("warden", "root", "overlay", unix.MS_NODEV|unix.MS_NOSUID, options); err != nil {
		return nil, os.NewSyscallError("mounting the overlay", err)
	}
	return openTree("root")
}

// overlaid returns the folders as overlayfs wants them: the topmost first, and each once. Images repeat layers; of two alike, the lower one
// changes nothing. Pure.
func overlaid(layers []string) (dirs []string) {
	for _, dir := range slices.Backward(layers) {
		if !slices.Contains(dirs, dir) {
			dirs = append(dirs, dir)
		}
	}
	return dirs
}

// openLayer returns the mount of what the task writes; nil where it can write nothing that need be kept on disk.
func (j job) openLayer() (*os.File, error) {
	path := filepath.Join(j.Dir, layerFile)
	switch {
	case j.Container.ReadOnly && len(j.Writable) == 0:
		return nil, nil
	case j.Blank == "":
		if err := os.Mkdir(path, 0o700); err != nil {
			return nil, err
		}
		return openTree(path)
	}
	if err := mountLayer(j.Blank, path, base); err != nil {
		return nil, err
	}
	tree, err := openTree(base)
	return tree, errors.Join(err, unix.Unmount(base, unix.MNT_DETACH))
}

// openTree returns a copy of the mount at path, with path as its root, that is attached nowhere.
func openTree(path string) (*os.File, error) {
	fd, err := unix.OpenTree(unix.AT_FDCWD, path, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("open_tree "+path, err)
	}
	return os.NewFile(uintptr(fd), path), nil
}

// moveTo attaches a mount to a new folder.
func moveTo(mount *os.File, dir string) error {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	return os.NewSyscallError("move_mount", unix.MoveMount(int(mount.Fd()), "", unix.AT_FDCWD, dir, unix.MOVE_MOUNT_F_EMPTY_PATH))
}
