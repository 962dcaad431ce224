package mounts

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"warden"
	"warden/taskspec"
)

// Filling describes how a new volume is filled with the files of the image.
type Filling struct {
	Volume *os.Root
	Owner  Owner // chooses the owner of each copied file
	// UID and GID become the owner of the whole volume, unless UID is negative. A task with strict
	// confinement needs this because it cannot change the owner of files itself.
	UID, GID int

	image *os.Root // if nil, the files come from the mount's target
}

// Attach moves the detached mount tree to m.Target, which must exist. The calling thread must be in
// the task's mount namespace and have the task's root. If f is not nil, Attach first fills the new
// volume with the files that the task has at the target.
func Attach(tree *os.File, m taskspec.Mount, f *Filling) error {
	op := "mounting " + warden.Clip(m.Target)
	if f != nil {
		if err := f.fill(m); err != nil {
			return warden.Recode(warden.CodeInternal, "filling the volume at "+warden.Clip(m.Target), err)
		}
	}
	dir, err := unix.Open(m.Target, unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		return warden.Recode(warden.CodeInternal, op, err)
	}
	defer unix.Close(dir)
	if m.Type == taskspec.MountVolume && m.ReadOnly {
		if err := unix.MountSetattr(int(tree.Fd()), "", unix.AT_EMPTY_PATH, &unix.MountAttr{Attr_set: unix.MOUNT_ATTR_RDONLY}); err != nil {
			return warden.Recode(warden.CodeInternal, op, err)
		}
	}
	return warden.Recode(warden.CodeInternal, op, unix.MoveMount(int(tree.Fd()), "", dir, "", unix.MOVE_MOUNT_F_EMPTY_PATH|unix.MOVE_MOUNT_T_EMPTY_PATH))
}

func (f *Filling) fill(m taskspec.Mount) error {
	if !m.NoCopy {
		image := f.image
		if image == nil {
			var err error
			if image, err = os.OpenRoot(m.Target); err != nil {
				return err
			}
			defer image.Close()
		}
		if err := fill(f.Volume, image, f.Owner, m.Source != ""); err != nil {
			return err
		}
	}
	if f.UID < 0 {
		return nil
	}
	return give(f.Volume, f.UID, f.GID)
}

// Memory mounts a tmpfs at m.Target, with the same options as Docker uses and with uid and gid as
// its owner. Like Attach, it must run inside the task.
func Memory(m taskspec.Mount, uid, gid int) error {
	options := []string{fmt.Sprintf("mode=%o,uid=%d,gid=%d", cmp.Or(m.TmpfsMode, 0o1777), uid, gid)}
	if m.TmpfsBytes > 0 {
		options = append(options, fmt.Sprintf("size=%d", m.TmpfsBytes))
	}
	flags := uintptr(unix.MS_NOSUID | unix.MS_NODEV | unix.MS_NOEXEC)
	if m.ReadOnly {
		flags |= unix.MS_RDONLY
	}
	return warden.Recode(warden.CodeInternal, "mounting "+warden.Clip(m.Target), unix.Mount("warden", m.Target, "tmpfs", flags, strings.Join(options, ",")))
}

// Targets checks the mount points of one task for conflicts. It resolves symlinks in the task's
// image and volumes before it compares paths.
type Targets struct {
	// Files lists the paths that only a tmpfs may contain, and that nothing may be mounted in, such
	// as the task's directory of secrets.
	Files []string
	// Above is true if Files are already mounted. A tmpfs that reaches one of their parents through
	// a symlink would then hide them.
	Above bool
	// taken maps the resolved target of each mount to the target in the spec, and placed does the
	// same for single files.
	taken, placed map[string]string
	shared        []string            // the resolved targets of volumes and bind mounts
	image         map[string]*os.Root // by target; see KeepImage
}

// Check validates the target of m, which is the next mount to be attached. It rejects a directory
// on a file, a file on a directory, a target that another mount has taken, and a target that
// collides with Files. err is the result of creating the target. Errors: CodeInvalid.
func (t *Targets) Check(m taskspec.Mount, isDir bool, err error) error {
	if err := checkTarget(m.Target, isDir, err); err != nil {
		return err
	}
	real := realPath(m.Target)
	whose := ""
	if other, taken := t.taken[real]; taken {
		whose = "the mount at " + warden.Clip(other)
	}
	for _, file := range t.Files {
		at := realPath(file)
		if taskspec.Within(real, at) || taskspec.Within(at, real) && (m.Type != taskspec.MountTmpfs || t.Above && real != m.Target) {
			whose = warden.Clip(file)
		}
	}
	if whose != "" {
		return warden.Hint(warden.Errorf(warden.CodeInvalid, "mounting "+warden.Clip(m.Target), "the target resolves to %s in the task, which collides with %s", warden.Clip(real), whose), "choose a target that is not a symbolic link in the image")
	}
	if t.taken == nil {
		t.taken = map[string]string{}
	}
	t.taken[real] = m.Target
	if m.Type != taskspec.MountTmpfs {
		t.shared = append(t.shared, real)
	}
	return nil
}

// realPath resolves the symlinks in path. The last elements of path need not exist.
func realPath(path string) string {
	for dir, rest := path, ""; dir != "/"; dir, rest = filepath.Dir(dir), filepath.Join(filepath.Base(dir), rest) {
		if real, err := filepath.EvalSymlinks(dir); err == nil {
			return filepath.Join(real, rest)
		}
	}
	return path
}

func checkTarget(target string, isDir bool, err error) error {
	if info, statErr := os.Stat(target); err == nil {
		if err = statErr; err == nil && info.IsDir() != isDir {
			err = unix.ENOTDIR
		}
	}
	if err == nil {
		return nil
	}
	return warden.Hint(warden.Errorf(warden.CodeInvalid, "mounting "+warden.Clip(target), "%w", err), "a directory can only be mounted on a directory, and a file on a file. Inside a read-only mount, the target must already exist")
}

// Root opens the data directory of a volume that the task has to fill.
func (s *Source) Root() (*os.Root, error) {
	root, err := os.OpenRoot(s.data)
	return root, warden.Recode(warden.CodeInternal, "opening a volume", err)
}
