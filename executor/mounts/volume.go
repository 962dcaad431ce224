package mounts

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"warden"
	"warden/internal/durable"
	"warden/internal/shellword"
	"warden/taskspec"
)

// Each volume is a directory that has the volume's name and contains these files.
const (
	dataDir    = "data"        // the directory that tasks mount
	labelsFile = "labels.json" // the labels that the volume was created with
	ownerFile  = "zone"        // the CLUSTER/ZONE that owns the data
	newFile    = "new"         // exists until a task has filled the volume
	// exists while only tasks with read-only mounts have filled the volume
	readFile    = "read"
	lockFile    = "lock"       // locked while the volume is being filled or removed
	fillingFile = "filling"    // exists while a task fills the volume
	making      = ".new-"      // name prefix of a volume that is being created
	removing    = ".removing-" // name prefix of a volume that is being removed
)

// Remove deletes a volume with its replaced data; see executor.Volumes.
func (n Node) Remove(ctx context.Context, name string) error {
	if err := n.RemoveCurrent(ctx, name); err != nil {
		return err
	}
	return warden.Wrap("removing the replaced data of volume "+name, n.removeCopies(name, func(Kept) bool { return true }))
}

// RemoveCurrent is like Remove, but leaves the replaced data until it expires.
func (n Node) RemoveCurrent(ctx context.Context, name string) error {
	op := "removing volume " + warden.Clip(name)
	if err := taskspec.CheckVolumeName(name); err != nil {
		return warden.Wrap(op, err)
	}
	path, gone := filepath.Join(n.Volumes, name), filepath.Join(n.Volumes, removing+name)
	lock, err := lockVolume(ctx, path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return warden.Wrap(op, err)
	default:
		defer lock.Close()
		if err := durable.RemoveAll(gone); err != nil {
			return warden.Wrap(op, err)
		}
		if err := os.Rename(path, gone); err != nil {
			return warden.Recode(warden.CodeInternal, op, err)
		}
	}
	if _, err := os.Lstat(gone); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return warden.Wrap(op, durable.RemoveAll(gone))
}

// use returns the data directory of a volume, and creates the volume if necessary. If the task has
// to fill the volume, use also returns the volume's lock, for which other tasks wait. Otherwise
// lock is nil.
func (n Node) use(ctx context.Context, m taskspec.Mount) (data string, lock *os.File, err error) {
	path := filepath.Join(n.Volumes, m.Source)
	if err := n.make(path, m.Labels); err != nil {
		return "", nil, warden.Recode(warden.CodeInternal, "making volume "+m.Source, err)
	}
	if lock, err = lockVolume(ctx, path); err != nil {
		return "", nil, warden.Wrap("opening volume "+m.Source, err)
	}
	if err = admit(path, m); err == nil {
		err = admitService(path, m)
	}
	if err == nil {
		err = markUsed(path)
	}
	if err != nil {
		lock.Close()
		return "", nil, err
	}
	data = filepath.Join(path, dataDir)
	_, cut := os.Lstat(filepath.Join(path, fillingFile))
	_, isNew := os.Lstat(filepath.Join(path, newFile))
	// A reader that came first must not decide who owns the volume, so the first writer fills it
	// again.
	if !m.ReadOnly && os.Remove(filepath.Join(path, readFile)) == nil {
		isNew = nil
	} else if m.ReadOnly && isNew == nil {
		// A failed write must not stop this task, which does not use the file.
		_ = os.WriteFile(filepath.Join(path, readFile), nil, 0o600)
	}
	// Fill the volume if an earlier fill was interrupted, or if the volume is new and empty. Data
	// that was restored by hand counts as filled.
	if cut == nil || isNew == nil && isEmpty(data) {
		if err = os.WriteFile(filepath.Join(path, fillingFile), nil, 0o600); err == nil {
			return data, lock, nil
		}
	}
	return data, nil, errors.Join(err, lock.Close())
}

// admit rejects a task if the volume's data belongs to another zone or cluster. A volume without
// ownerFile is assigned to the task's zone, so operators can remove that file to hand the data
// over.
func admit(path string, m taskspec.Mount) error {
	mine, file := m.Cluster+"/"+m.Zone, filepath.Join(path, ownerFile)
	text, err := os.ReadFile(file)
	owner, missing := strings.TrimSpace(string(text)), errors.Is(err, fs.ErrNotExist)
	switch {
	case missing && m.Zone == "":
		return nil
	case missing:
		return durable.WriteFile(file, []byte(mine), 0o600)
	case err != nil || owner == mine:
		return err
	}
	cluster, zone, _ := strings.Cut(owner, "/")
	// The owner is unknown. The advice below, to delete the volume, could destroy this zone's own
	// data.
	if zone == "" {
		return warden.Errorf(warden.CodeCorrupt, "", "the file that names the zone of volume %s is damaged: "+
			"if zone %s may have the volume's data, run `printf %s >%s` on the node", m.Source, m.Zone, mine, shellword.Quote(file))
	}
	if cluster != m.Cluster {
		zone += " of another cluster"
	}
	return warden.Errorf(warden.CodeInvalid, "", "volume %s of this node has data of zone %s, which tasks of zone %s may not use: "+
		"give the service's volume another name, or delete that data with `wardenctl volume rm --force --node %s %s`",
		m.Source, zone, m.Zone, shellword.Quote(m.Node), m.Source)
}

// makeVolumes creates the directory of all volumes. An operator may have mounted a disk there, with
// any mode. That has exposed no data, because each volume's directory is private too.
func (n Node) makeVolumes() error {
	if info, err := os.Lstat(n.Volumes); err == nil && info.IsDir() && info.Mode().Perm() != 0o700 {
		_ = os.Chmod(n.Volumes, 0o700) // MkdirPrivate reports a mode that stays wide.
	}
	return durable.MkdirPrivate(n.Volumes)
}

// make creates the volume's directory atomically, so that a partly created volume is never visible.
func (n Node) make(path string, labels map[string]string) error {
	if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := n.makeVolumes(); err != nil {
		return err
	}
	hold, err := n.holdOffSweep()
	if err != nil {
		return err
	}
	defer hold.Close()
	temp, err := os.MkdirTemp(n.Volumes, making)
	if err != nil {
		return err
	}
	defer os.RemoveAll(temp)
	text, err := json.Marshal(labels)
	if err != nil {
		return err
	}
	data := filepath.Join(temp, dataDir)
	if err := errors.Join(os.Mkdir(data, 0o755), os.Chmod(data, 0o755),
		os.WriteFile(filepath.Join(temp, lockFile), nil, 0o600), os.WriteFile(filepath.Join(temp, newFile), nil, 0o600), durable.WriteFile(filepath.Join(temp, labelsFile), text, 0o600)); err != nil {
		return err
	}
	// If the directory exists, another task has created the volume first, which is fine.
	if err := os.Rename(temp, path); err != nil && !errors.Is(err, fs.ErrExist) && !errors.Is(err, unix.ENOTEMPTY) {
		return err
	}
	return durable.SyncDir(n.Volumes)
}

// lockPause is the interval between attempts to lock a volume. Filling a volume takes only
// milliseconds, unless the image has a lot of data at the target.
const lockPause = 10 * time.Millisecond

func lockVolume(ctx context.Context, path string) (*os.File, error) {
	// Create the lock file if necessary, because a volume that was restored by hand may lack it.
	lock, err := os.OpenFile(filepath.Join(path, lockFile), os.O_RDONLY|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	for {
		err := unix.Flock(int(lock.Fd()), unix.LOCK_EX|unix.LOCK_NB)
		if err == nil {
			return lock, nil
		}
		if !errors.Is(err, unix.EWOULDBLOCK) && !errors.Is(err, unix.EINTR) || !warden.Sleep(ctx, lockPause) {
			lock.Close()
			return nil, errors.Join(ctx.Err(), err)
		}
	}
}

// filled marks the volume as filled and releases its lock. The change is synced to disk. Otherwise,
// after a power loss, the next task would fill the volume again and overwrite the first task's
// data.
func filled(data string, lock *os.File) error {
	path := filepath.Dir(data)
	err := os.Remove(filepath.Join(path, newFile))
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	return errors.Join(err, os.Remove(filepath.Join(path, fillingFile)), durable.SyncDir(path), lock.Close())
}

func isEmpty(dir string) bool {
	d, err := os.Open(dir)
	if err != nil {
		return false
	}
	defer d.Close()
	_, err = d.Readdirnames(1)
	return errors.Is(err, io.EOF)
}
