// Package refresh gives a running task new versions of its secrets, its configs and its identity,
// and signals its program or runs its reload command.
//
// The package works from outside the task: it enters the task's mount namespace and replaces the
// old mount with a new one. Neither the program nor its supervisor takes part, so tasks that an
// older daemon started can be refreshed too. The secrets below warden.SecretsDir share one mount,
// so that a key and its certificate change together. Each other secret and each config is a
// separate mount, so these files change one after another. The mount of an identity stays, and its
// files change through a second, writable mount that only the daemon has (identity.go).
//
// Invariants:
//   - A reader sees either the whole old file or the whole new one, with the same owner and mode.
//     A reader that has the old file open keeps it.
//   - The program gets each signal after all files are in place, even if the daemon dies in
//     between. The same holds for the reload command.
//   - Nothing that the task can change, such as a symlink in a path, can redirect the refresh to a
//     mount other than the task's own secret, config or identity.
//
// The package trusts the executor to identify the task's process. References: move_mount(2),
// openat2(2), mount_namespaces(7).
package refresh

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"warden"
	"warden/executor"
	"warden/executor/mounts"
	"warden/internal/durable"
	"warden/internal/thread"
	"warden/tmpfsmount"
)

// pendingFile is the file in a task's directory that lists the signals that have not been sent to
// the program yet.
const pendingFile = "refresh.json"

type pending struct{ Signals []string }

// Init identifies process 1 of a task. PID is its process ID on the host, and FD is a pidfd that
// the caller has verified to refer to that process.
type Init struct {
	PID, FD   int
	IsProgram bool // whether this process is the program itself, and not its parent
}

// Files updates the secrets and configs of the task whose process 1 is init. The caller passes all
// files that the task was started with. Files that already have the given value are left alone. dir
// is the task's directory.
//
// Errors: CodeUnsupported if the kernel cannot replace the files; CodeConflict if the task has put
// something else in a file's place; the error of ctx if ctx is done before the program is
// signalled. The call can be retried after any error.
func Files(ctx context.Context, dir string, init Init, secrets, configs []executor.SecretFile) error {
	const op = "giving the task new versions of its files"
	c, err := compare(init.FD, secrets, configs)
	if err != nil {
		return warden.Wrap(op, err)
	}
	path := filepath.Join(dir, pendingFile)
	var p pending
	if b, err := os.ReadFile(path); err == nil {
		_ = json.Unmarshal(b, &p)
	}
	if len(c.secrets)+len(c.singles) > 0 {
		for _, s := range c.signals {
			if !slices.Contains(p.Signals, s) {
				p.Signals = append(p.Signals, s)
			}
		}
		if len(p.Signals) > 0 {
			b, _ := json.Marshal(p)
			if err := durable.WriteFile(path, b, 0o600); err != nil {
				return warden.Wrap(op, err)
			}
		}
		if err := c.replace(init.FD); err != nil {
			return warden.Wrap(op, err)
		}
	}
	if len(p.Signals) == 0 {
		return nil
	}
	if err := tell(ctx, init, p.Signals, dir); err != nil {
		return warden.Wrap("signalling the program after its files were replaced", err)
	}
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return warden.Recode(warden.CodeInternal, op, err)
	}
	return nil
}

// change lists the files to replace in a task.
type change struct {
	secrets []tmpfsmount.File // all secrets below warden.SecretsDir, or none if none has changed
	singles []single
	signals []string // signals to send to the program afterwards
}

// single is a new version of a file that is a mount of its own.
type single struct {
	tmpfsmount.File
	target string
	old    inode // the file that it replaces
}

// compare finds the files whose values differ from those in the task. Each new file keeps the owner
// and mode of the old one.
func compare(pidfd int, secrets, configs []executor.SecretFile) (c change, err error) {
	err = thread.Inside(pidfd, func() error {
		together, apart, err := split(secrets)
		if err != nil {
			return err
		}
		if err := c.compareFolder(together); err != nil {
			return err
		}
		return c.compareSingles(configs, apart)
	})
	c.signals = slices.DeleteFunc(c.signals, func(s string) bool { return s == "" })
	return c, err
}

// split is like executor.SplitSecrets, but follows the task's symlinks into warden.SecretsDir, as
// the executor did when it started the task. It must run inside the task.
func split(secrets []executor.SecretFile) (together, apart []executor.SecretFile, err error) {
	together, others := executor.SplitSecrets(secrets)
	if len(together) == 0 {
		return nil, others, nil
	}
	// A file in the shared mount is no mount itself. See executor.PlacingSecrets.
	if at, err := find(path.Join(warden.SecretsDir, together[0].Target)); err == nil {
		at.close()
		for i, s := range together {
			together[i].Target = path.Join(warden.SecretsDir, s.Target)
		}
		return nil, append(together, others...), nil
	}
	for _, s := range others {
		switch name := mounts.InSecretsDir("", s.Target, nil); {
		case name == "":
			apart = append(apart, s)
		case slices.ContainsFunc(together, func(other executor.SecretFile) bool { return other.Target == name }):
			return nil, nil, misplaced(s.Target, errOther)
		default:
			s.Target = name
			together = append(together, s)
		}
	}
	return together, apart, nil
}

// compareFolder is the part of compare about the secrets below warden.SecretsDir.
func (c *change) compareFolder(secrets []executor.SecretFile) error {
	if len(secrets) == 0 {
		return nil
	}
	dir, err := find(warden.SecretsDir)
	if err != nil {
		return err
	}
	defer dir.close()
	// If the folder lies in a volume, another task can replace it by a link to some other mount.
	if !dir.isSealed() {
		return misplaced(warden.SecretsDir, errOther)
	}
	var all []tmpfsmount.File
	changed := false
	for _, s := range secrets {
		f, same, err := old(dir.entry, s.Target, s)
		if err != nil {
			return err
		}
		all = append(all, f)
		if !same {
			changed, c.signals = true, append(c.signals, s.Signal)
		}
	}
	if changed {
		c.secrets = all
	}
	return nil
}

// compareSingles is the part of compare about the files that are mounts of their own.
func (c *change) compareSingles(configs, secrets []executor.SecretFile) error {
	seen := map[inode]bool{}
	for i, s := range slices.Concat(configs, secrets) {
		at, err := find(s.Target)
		if err != nil {
			return err
		}
		// Whoever shares a volume with the task can put a symlink in a secret's way. The secret
		// must not follow the link to another file, which the program may well publish.
		if i >= len(configs) && (seen[at.inode] || !at.isSealed()) {
			at.close()
			return misplaced(s.Target, errOther)
		}
		seen[at.inode] = true
		f, same, err := old(at.parent, at.name, s)
		at.close()
		if err != nil {
			return err
		}
		if !same {
			c.singles, c.signals = append(c.singles, single{f, s.Target, at.inode}), append(c.signals, s.Signal)
		}
	}
	return nil
}

// old inspects the existing file name in dir. It returns a File with the value of s and the
// existing owner and mode, and reports whether the existing file already has that value.
func old(dir int, name string, s executor.SecretFile) (f tmpfsmount.File, same bool, err error) {
	fd, err := unix.Openat(dir, name, unix.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return f, false, misplaced(s.Target, err)
	}
	file := os.NewFile(uintptr(fd), name)
	defer file.Close()
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil || st.Mode&unix.S_IFMT != unix.S_IFREG {
		return f, false, misplaced(s.Target, errors.Join(err, unix.EINVAL))
	}
	f = tmpfsmount.File{Name: name, UID: st.Uid, GID: st.Gid, Mode: st.Mode & 0o777, Data: s.Data}
	if st.Size != int64(s.Data.Len()) {
		return f, false, nil
	}
	has := make([]byte, st.Size)
	defer clear(has)
	if _, err := io.ReadFull(file, has); err != nil {
		return f, false, warden.Recode(warden.CodeInternal, "reading "+s.Target, err)
	}
	err = s.Data.Use(func(b []byte) error { same = bytes.Equal(b, has); return nil })
	return f, same, err
}

// replace mounts the new files in place of the old ones.
func (c change) replace(pidfd int) error {
	secrets, err := tmpfsmount.NewPlan(c.secrets)
	if err != nil {
		return err
	}
	var built []*os.File
	defer func() {
		for _, m := range built {
			m.Close()
		}
	}()
	var targets []string
	for _, s := range c.singles {
		m, err := tmpfsmount.BuildFile(s.File)
		if err != nil {
			return err
		}
		built, targets = append(built, m), append(targets, s.target)
	}
	if !secrets.Empty() {
		m, err := tmpfsmount.Build(secrets)
		if err != nil {
			return err
		}
		built, targets = append(built, m), append(targets, warden.SecretsDir)
	}
	return thread.Inside(pidfd, func() error {
		for i, target := range targets {
			at, err := find(target)
			if err != nil {
				return err
			}
			if i < len(c.singles) && at.inode != c.singles[i].old {
				at.close()
				return misplaced(target, errOther)
			}
			err = at.put(int(built[i].Fd()))
			at.close()
			if err != nil {
				return warden.Recode(warden.CodeInternal, "replacing "+target, err)
			}
		}
		return nil
	})
}
