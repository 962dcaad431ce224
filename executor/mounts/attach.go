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

// Filling is how a task fills a new volume.
type Filling struct {
	Volume *os.Root
	Owner  Owner // of the copies
	// UID and GID get all of the volume, unless they are negative: a task with strict confinement has nobody who could give it away.
	UID, GID int
}

// Attach moves a mount to its target, which exists, in the mount namespace of the calling thread, whose root is the task's. Before, it fills a new volume with
// what the task has at the target.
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
		image, err := os.OpenRoot(m.Target)
		if err != nil {
			return err
		}
		defer image.Close()
		if err := fill(f.Volume, image, f.Owner, m.Source != ""); err != nil {
			return err
		}
	}
	if f.UID < 0 {
		return nil
	}
	return give(f.Volume, f.UID, f.GID)
}

// Memory mounts a tmpfs at its target, as Attach does, with the options that Docker gives it. uid and gid own it.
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

// Targets are the places of a task's mounts, in the task. They are where links of its image and volumes lead.
type Targets struct {
	Files []string // where the task has secrets and configs
	Above bool     // these are there already: memory that comes over them by a link would hide them
	taken map[string]string
}

// Check refuses a target that is no place for the mount, which comes next: of a folder on a file, or a file on a folder; on another mount; or where secrets and
// configs are. err is what came of making the target. Errors: CodeInvalid.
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
		return warden.Hint(warden.Errorf(warden.CodeInvalid, "mounting "+warden.Clip(m.Target), "it leads to %s in the task, which is the place of %s", warden.Clip(real), whose), "choose a target that is no link of the image")
	}
	if t.taken == nil {
		t.taken = map[string]string{}
	}
	t.taken[real] = m.Target
	return nil
}

// realPath returns where a path leads, of which the end may not exist.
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
	return warden.Hint(warden.Errorf(warden.CodeInvalid, "mounting "+warden.Clip(target), "%w", err), "a folder is mounted on a folder, and a file on a file. In a read-only mount, the target has to exist")
}

// Root opens a volume that the task has to fill.
func (s *Source) Root() (*os.Root, error) {
	root, err := os.OpenRoot(s.data)
	return root, warden.Recode(warden.CodeInternal, "opening a volume", err)
}
