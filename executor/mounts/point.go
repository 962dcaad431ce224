package mounts

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"warden"
	"warden/taskspec"
)

// File is a secret or a config that is a mount of its own.
type File struct {
	Target   string
	IsSecret bool
	Edition  uint32 // of the task's service
}

// Point opens the mount point of f with O_PATH. If the point is missing, Point creates an empty
// file and the folders on the way. The calling thread must be locked, and have the task's root with
// all mounts that Check has accepted. If a folder outside the task's volumes and bind mounts is
// read-only, Point calls unlock, unless it is nil, to make the folder writable.
//
// Symlinks are read as text and resolved inside the task, so not even a link in /proc leads out of
// it. A symlink in a volume or a bind mount may not lead out of that mount: another task may have
// made the link. Errors: CodeInvalid.
func (t *Targets) Point(f File, unlock func(dir string) error) (*os.File, error) {
	op, noun := "placing the config "+warden.Clip(f.Target), "config"
	if f.IsSecret {
		op, noun = "placing the secret "+warden.Clip(f.Target), "secret"
	}
	refuse := func(hint, format string, args ...any) (*os.File, error) {
		return nil, warden.Hint(warden.Errorf(warden.CodeInvalid, op, format, args...), hint)
	}
	real, links, err := resolveText("", f.Target)
	if err != nil {
		return refuse("choose another target=", "%w", err)
	}
	for _, link := range links {
		if mount := t.sharedAt(link); mount != "" && !taskspec.Within(real, mount) {
			return refuse("remove the link, or choose another target=", "the symbolic link %s leads out of the mount at %s", warden.Clip(link), warden.Clip(t.taken[mount]))
		}
	}
	if whose := t.collides(f, real); whose != "" {
		return refuse("choose a target that does not lead through a symbolic link", "the target resolves to %s in the task, which collides with %s", warden.Clip(real), whose)
	}
	point, dir, err := t.create(real, false)
	if errors.Is(err, unix.EROFS) && unlock != nil && t.sharedAt(real) == "" {
		if err = unlock(dir); err != nil {
			return nil, warden.Recode(warden.CodeInternal, op, err)
		}
		point, _, err = t.create(real, false)
	}
	switch {
	case errors.Is(err, unix.ENOTDIR), errors.Is(err, unix.EISDIR):
		return refuse("choose another target=", "the target is a directory, or one of its parent directories is a file")
	case errors.Is(err, unix.EROFS):
		return refuse("create an empty file there first, or make the mount writable", "the target does not exist, and %s is read-only", warden.Clip(dir))
	case errors.Is(err, os.ErrPermission), errors.Is(err, unix.EOVERFLOW), errors.Is(err, unix.ENAMETOOLONG):
		return refuse("create an empty file there first, or choose another target=", "making a mount point for the %s in %s: %w", noun, warden.Clip(dir), err)
	case err != nil:
		return nil, warden.Recode(warden.CodeInternal, op, err)
	}
	if t.placed == nil {
		t.placed = map[string]string{}
	}
	t.placed[real] = "the " + noun + " " + warden.Clip(f.Target)
	return point, nil
}

// Folder creates the folder target and the folders on the way, for a caller whose own ids may have
// no meaning in the task's volumes. The calling thread must be as for Point.
func (t *Targets) Folder(target string) error {
	err := os.MkdirAll(target, 0o755)
	if !errors.Is(err, unix.EOVERFLOW) {
		return err
	}
	real, err := Resolve(target)
	if err != nil {
		return err
	}
	folder, _, err := t.create(real, true)
	folder.Close() // closing a nil file is harmless
	return err
}

// collides names what keeps f from being at the resolved path real, or returns "".
func (t *Targets) collides(f File, real string) string {
	for _, at := range slices.Sorted(maps.Keys(t.taken)) {
		if taskspec.Within(at, real) {
			return "the mount at " + warden.Clip(t.taken[at])
		}
	}
	// A config of an older service may cover another file, but no file in the folder of the
	// identity or in warden.NextDir.
	inFolder := slices.ContainsFunc(t.Files, func(dir string) bool { return dir != warden.SecretsDir && taskspec.Within(real, dir) })
	if !f.IsSecret && f.Edition < warden.FirstEdition && !inFolder {
		return ""
	}
	for _, dir := range t.Files {
		if taskspec.Within(real, realPath(dir)) {
			return dir
		}
	}
	// If the task has no directory of secrets, that path is as good as any other.
	if dir := taskspec.ReservedFor(real); dir != "" && dir != warden.SecretsDir {
		return dir
	}
	return t.placed[real]
}

// sharedAt returns the resolved target of the innermost volume or bind mount that contains the
// resolved path real, or "".
func (t *Targets) sharedAt(real string) (mount string) {
	for _, at := range t.shared {
		if taskspec.Within(real, at) && len(at) > len(mount) {
			mount = at
		}
	}
	return mount
}

// create opens the file or folder at the resolved path real, and creates what is missing. It
// follows no symlink, so a link that has appeared in the meantime is an error. dir is the last
// folder that create has reached.
func (t *Targets) create(real string, isDir bool) (point *os.File, dir string, err error) {
	const flags = unix.O_PATH | unix.O_NOFOLLOW | unix.O_CLOEXEC
	fd, err := unix.Open("/", flags, 0)
	if err != nil {
		return nil, "/", err
	}
	names, at := strings.Split(real[1:], "/"), "/"
	for i, name := range names {
		parent := fd
		dir, at = at, path.Join(at, name)
		if fd, err = unix.Openat(parent, name, flags, 0); errors.Is(err, unix.ENOENT) {
			add := func() error { return unix.Mkdirat(parent, name, 0o755) }
			if i == len(names)-1 && !isDir {
				add = func() error { return unix.Mknodat(parent, name, unix.S_IFREG|0o644, 0) }
			}
			if t.sharedAt(dir) != "" {
				err = asOwner(parent, add)
			} else {
				err = add()
			}
			// Another task that has the volume may have been faster.
			if err == nil || errors.Is(err, unix.EEXIST) {
				fd, err = unix.Openat(parent, name, flags, 0)
			}
		}
		unix.Close(parent)
		if err != nil {
			return nil, dir, err
		}
	}
	point = os.NewFile(uintptr(fd), real)
	info, err := point.Stat()
	switch {
	case err != nil:
	case info.IsDir() && !isDir:
		err = unix.EISDIR
	case info.Mode()&os.ModeSymlink != 0:
		err = fmt.Errorf("%s has just become a symbolic link", warden.Clip(real))
	default:
		return point, dir, nil
	}
	point.Close()
	return nil, dir, err
}

// asOwner calls add as the owner of the open folder dir. A new entry in a volume thus belongs to
// the user that its surroundings belong to. Besides, the caller's own ids may have no meaning on an
// id-mapped mount.
func asOwner(dir int, add func() error) error {
	var st unix.Stat_t
	if err := unix.Fstat(dir, &st); err != nil {
		return err
	}
	// The kernel also reports Nobody for an owner that the caller cannot become, as on a network
	// share. The entry then gets the caller's own ids, if the folder allows that.
	if st.Uid == Nobody && !hasKnownOwner(dir) && add() == nil {
		return nil
	}
	return asUser(int(st.Uid), int(st.Gid), add)
}

// asUser calls f with the rights that uid and gid have on files. The calling thread must be locked.
func asUser(uid, gid int, f func() error) error {
	// A change of ids resets whether the whole process may dump its memory (prctl(2)).
	dumpable, err := unix.PrctlRetInt(unix.PR_GET_DUMPABLE, 0, 0, 0, 0)
	if err != nil {
		return err
	}
	become := func(uid, gid int) error {
		return errors.Join(unix.Setfsgid(gid), unix.Setfsuid(uid), unix.Prctl(unix.PR_SET_DUMPABLE, uintptr(dumpable&1), 0, 0, 0))
	}
	if err = become(uid, gid); err == nil {
		err = f()
	}
	return errors.Join(err, become(unix.Geteuid(), unix.Getegid()))
}

// hasKnownOwner reports whether the owner of the open folder dir has a uid in the caller's user
// namespace. Only then does the kernel let a privileged caller use O_NOATIME (open(2)).
func hasKnownOwner(dir int) bool {
	fd, err := unix.Openat(dir, ".", unix.O_RDONLY|unix.O_NOATIME|unix.O_CLOEXEC, 0)
	if err == nil {
		unix.Close(fd)
	}
	return err == nil
}
