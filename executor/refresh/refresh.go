// Package refresh gives a running task new versions of its secrets and configs, and tells its program.
//
// It does so from outside: it enters the task's mount namespace and puts a new mount in the place of the old one. Neither the program nor what
// supervises it takes part, so that tasks which an older daemon started are refreshed, too. All secrets of a task are one mount, so that a key and its
// certificate change together. Each config is a mount of its own; they change one after the other.
//
// What must always hold: a reader finds the whole old file or the whole new one, with the same owner and mode; one that has the old file open keeps it.
// The program gets each signal after all files are in place, and gets it though the daemon dies in between. What the task can change, such as the links
// in a path, leads to no other mount than its own secret or config.
//
// It trusts the executor to say which process is the task's. References: move_mount(2), openat2(2), mount_namespaces(7).
package refresh

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"golang.org/x/sys/unix"

	"warden"
	"warden/executor"
	"warden/internal/durable"
	"warden/internal/thread"
	"warden/tmpfsmount"
)

// pendingFile, in the directory of a task, names the signals that its program has yet to get.
const pendingFile = "refresh.json"

type pending struct{ Signals []string }

// Init is process 1 of a task: its process ID on the host, and a pidfd that was certainly the task's when that was opened.
type Init struct{ PID, FD int }

// Files makes the task of init have these secrets and configs, all of those that it was started with. Those that have the value already stay. dir is a directory of the task's own. Errors: CodeUnsupported where the kernel cannot; CodeConflict where the task has something else in the
// place of a file; the error of ctx where it ended before the program was told. The call can be made again after each.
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
	if len(c.secrets)+len(c.configs) > 0 {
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
	if err := tell(ctx, init, p.Signals); err != nil {
		return warden.Wrap("telling the program of new versions of its files", err)
	}
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return warden.Recode(warden.CodeInternal, op, err)
	}
	return nil
}

// change is what is to be replaced in a task.
type change struct {
	secrets []tmpfsmount.File // all of the task, or none
	configs []tmpfsmount.File // named by their numbers, as tmpfsmount wants names
	targets []string          // of the configs
	signals []string          // that the program gets for it
}

// compare finds out which files have another value. The new ones get the owner and mode that the old ones have.
func compare(pidfd int, secrets, configs []executor.SecretFile) (c change, err error) {
	err = thread.Inside(pidfd, func() error {
		var all []tmpfsmount.File
		changed := false
		if len(secrets) > 0 {
			dir, err := find(warden.SecretsDir)
			if err != nil {
				return err
			}
			defer dir.close()
			for _, s := range secrets {
				f, same, err := old(dir.entry, s.Target, s)
				if err != nil {
					return err
				}
				all = append(all, f)
				if !same {
					changed = true
					c.signals = append(c.signals, s.Signal)
				}
			}
		}
		if changed {
			c.secrets = all
		}
		for _, s := range configs {
			at, err := find(s.Target)
			if err != nil {
				return err
			}
			f, same, err := old(at.parent, at.name, s)
			at.close()
			if err != nil {
				return err
			}
			if !same {
				f.Name = strconv.Itoa(len(c.configs))
				c.configs, c.targets, c.signals = append(c.configs, f), append(c.targets, s.Target), append(c.signals, s.Signal)
			}
		}
		return nil
	})
	c.signals = slices.DeleteFunc(c.signals, func(s string) bool { return s == "" })
	return c, err
}

// old returns the file with the new value and the owner and mode that it has now, and whether its value is the same.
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

// replace puts the new files in the place of the old ones.
func (c change) replace(pidfd int) error {
	secrets, err := tmpfsmount.NewPlan(c.secrets)
	if err != nil {
		return err
	}
	configs, err := tmpfsmount.NewConfigPlan(c.configs)
	if err != nil {
		return err
	}
	var mounts []*os.File
	defer func() {
		for _, m := range mounts {
			m.Close()
		}
	}()
	var targets []string
	if !configs.Empty() {
		m, err := tmpfsmount.Build(configs)
		if err != nil {
			return err
		}
		defer m.Close()
		if mounts, err = apart(m, len(c.configs)); err != nil {
			return err
		}
		targets = c.targets
	}
	if !secrets.Empty() {
		m, err := tmpfsmount.Build(secrets)
		if err != nil {
			return err
		}
		mounts, targets = append(mounts, m), append(slices.Clone(targets), warden.SecretsDir)
	}
	return thread.Inside(pidfd, func() error {
		for i, target := range targets {
			at, err := find(target)
			if err != nil {
				return err
			}
			err = at.put(int(mounts[i].Fd()))
			at.close()
			if err != nil {
				return warden.Recode(warden.CodeInternal, "replacing "+target, err)
			}
		}
		return nil
	})
}

// apart returns the n files of a mount as mounts of their own. A kernel makes them only of a mount that is somewhere: for a moment, this one is at
// the root of a namespace that nobody else is in.
func apart(mount *os.File, n int) (files []*os.File, err error) {
	err = thread.Run(func() error {
		if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
			return err
		}
		if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
			return err
		}
		if err := tmpfsmount.Attach(mount, "/"); err != nil {
			return err
		}
		for i := range n {
			fd, err := unix.OpenTree(int(mount.Fd()), strconv.Itoa(i), unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC)
			if err != nil {
				return err
			}
			files = append(files, os.NewFile(uintptr(fd), "config"))
		}
		return nil
	})
	return files, warden.Recode(warden.CodeInternal, "mounting new configs", err)
}
