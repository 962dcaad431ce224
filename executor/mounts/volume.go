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
	"warden/taskspec"
)

// Files of a volume's folder, which has the volume's name.
const (
	dataDir     = "data"        // what tasks see
	labelsFile  = "labels.json" // as asked for when it was made
	ownerFile   = "zone"        // CLUSTER/ZONE whose data it has
	newFile     = "new"         // there until a task has filled it
	lockFile    = "lock"        // locked while a task fills it, or somebody removes it
	fillingFile = "filling"     // there while a task fills it
	removing    = ".removing-"  // before the name of a volume on its way out
)

// Remove deletes a volume, as executor.Volumes says.
func (n Node) Remove(ctx context.Context, name string) error {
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

// use returns the data folder of a volume, which it makes if need be. lock is nil unless the task has to fill it, and
// others wait meanwhile.
func (n Node) use(ctx context.Context, m taskspec.Mount) (data string, lock *os.File, err error) {
	path := filepath.Join(n.Volumes, m.Source)
	if err := n.make(path, m.Labels); err != nil {
		return "", nil, warden.Recode(warden.CodeInternal, "making volume "+m.Source, err)
	}
	if lock, err = lockVolume(ctx, path); err != nil {
		return "", nil, warden.Wrap("opening volume "+m.Source, err)
	}
	if err = admit(path, m); err != nil {
		lock.Close()
		return "", nil, err
	}
	data = filepath.Join(path, dataDir)
	_, cut := os.Lstat(filepath.Join(path, fillingFile))
	_, isNew := os.Lstat(filepath.Join(path, newFile))
	if cut == nil || isNew == nil && isEmpty(data) { // who restored data by hand has filled it
		if err = os.WriteFile(filepath.Join(path, fillingFile), nil, 0o600); err == nil {
			return data, lock, nil
		}
	}
	return data, nil, errors.Join(err, lock.Close())
}

// admit refuses a task of another zone or cluster than the one whose data the volume has. A volume
// without ownerFile gets the task's zone: operators remove that file to hand the data over.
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
	if zone == "" { // The advice below would destroy data that may be this zone's own.
		return warden.Errorf(warden.CodeCorrupt, "", "the file that names the zone of volume %s is damaged: if zone %s may have the volume's data, run `printf %s >%s` on the node", m.Source, m.Zone, mine, file)
	}
	if cluster != m.Cluster {
		zone += " of another cluster"
	}
	return warden.Errorf(warden.CodeInvalid, "", "volume %s of this node has data of zone %s, which tasks of zone %s do not get: delete it with `wardenctl volume rm --force --node %s %s`", m.Source, zone, m.Zone, m.Node, m.Source)
}

// make makes the volume's folder in one step, so that none is there in part.
func (n Node) make(path string, labels map[string]string) error {
	if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := durable.MkdirPrivate(n.Volumes); err != nil {
		return err
	}
	temp, err := os.MkdirTemp(n.Volumes, ".new-")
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
	if err := os.Rename(temp, path); err != nil && !errors.Is(err, fs.ErrExist) && !errors.Is(err, unix.ENOTEMPTY) { // else another task was faster
		return err
	}
	return durable.SyncDir(n.Volumes)
}

// lockPause is how often a locked volume is tried: a task takes milliseconds to fill one, unless its image has much there.
const lockPause = 10 * time.Millisecond

func lockVolume(ctx context.Context, path string) (*os.File, error) {
	lock, err := os.OpenFile(filepath.Join(path, lockFile), os.O_RDONLY|os.O_CREATE, 0o600) // one that was restored by hand may have none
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

// filled notes that the volume has what the task gave it, and lets others have it. That lasts when it returns: else a loss of power would have the next task
// fill it again, over what the first one has written.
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
