package mounts

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"warden"
	"warden/internal/durable"
	"warden/taskspec"
)

const (
	unusedFile = "unused" // holds Stored.CopyOf; removed when a task gets the volume
	originFile = "origin" // holds Stored.Origin
)

// Stored describes a volume on the node's disk.
type Stored struct {
	// Data is the folder that tasks mount. It is empty if the volume is missing, or has no data
	// because no program has run with it yet.
	Data string
	// ID identifies the folder. A folder that is created again at the same path gets another ID. It
	// is empty if the folder cannot be read.
	ID string
	// CopyOf names the source of the data, as it was passed to Commit. It is empty once a task has
	// mounted the volume.
	CopyOf string
	// Origin identifies the signed restore or move that last replaced the data, as it was passed to
	// Commit. It is empty unless the node is guarded.
	Origin string
	// Maker names the service that has made the volume, on a guarded node; see admitService.
	Maker string
	// Unwritten is true if a read-only mount has created the volume, and it is still empty.
	Unwritten bool
}

// folderID returns Stored.ID for the volume at path: the inode of its data, and when that was made.
// If the file system does not record that time, the file that was written with the volume tells it.
func folderID(path string) string {
	var data, labels unix.Statx_t
	if unix.Statx(unix.AT_FDCWD, filepath.Join(path, dataDir), 0, unix.STATX_INO|unix.STATX_BTIME, &data) != nil {
		return ""
	}
	made := data.Btime
	if data.Mask&unix.STATX_BTIME == 0 || made.Sec == 0 {
		if unix.Statx(unix.AT_FDCWD, filepath.Join(path, labelsFile), 0, unix.STATX_MTIME, &labels) != nil {
			return ""
		}
		made = labels.Mtime
	}
	return fmt.Sprintf("%x.%x.%x", data.Ino, made.Sec, made.Nsec)
}

// Look describes the volume m.Source. Errors: CodeInvalid if its data belongs to another zone or
// cluster than m.
func (n Node) Look(m taskspec.Mount) (s Stored, err error) {
	path := filepath.Join(n.Volumes, m.Source)
	if err := taskspec.CheckVolumeName(m.Source); err != nil || !n.Has(m.Source) {
		return s, err
	}
	has := func(name string) bool {
		_, err := os.Lstat(filepath.Join(path, name))
		return err == nil
	}
	read := func(name string) string {
		text, failed := os.ReadFile(filepath.Join(path, name))
		if !errors.Is(failed, fs.ErrNotExist) {
			err = cmp.Or(err, failed)
		}
		return string(text)
	}
	s = Stored{Data: filepath.Join(path, dataDir), CopyOf: read(unusedFile), Origin: read(originFile), Maker: read(serviceFile)}
	s.ID = folderID(path)
	s.Unwritten = has(readFile) && isEmpty(s.Data)
	if has(fillingFile) || has(newFile) && isEmpty(s.Data) {
		s.Data = ""
	}
	if has(ownerFile) {
		err = cmp.Or(err, admit(path, m))
	}
	return s, err
}

// markUsed clears Stored.CopyOf.
func markUsed(path string) error {
	if err := os.Remove(filepath.Join(path, unusedFile)); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	return durable.SyncDir(path)
}

// Replacement is a new folder beside a volume, which takes the volume's place in one step. After a
// crash, Sweep deletes whichever of the two folders is not the volume.
type Replacement struct {
	// Data is an empty folder, which the caller fills.
	Data string
	// KeepMost makes Commit keep the old data, as one of at most so many copies; see Kept.
	KeepMost int
	// Foreign says that the new data is from another volume.
	Foreign bool
	// Moved says that the new data comes from a move, and not from a restore.
	Moved bool
	// KeptAt is the time of the copy that Commit has kept, or zero.
	KeptAt time.Time

	node       Node
	mount      taskspec.Mount
	temp, path string
	volumes    *os.File // holds off Sweep
}

// Replace begins to replace or create the volume m.Source, for the zone and the cluster of m. The
// caller must call Close.
func (n Node) Replace(m taskspec.Mount) (r *Replacement, err error) {
	if err := cmp.Or(taskspec.CheckVolumeName(m.Source), n.makeVolumes()); err != nil {
		return nil, err
	}
	r = &Replacement{node: n, mount: m, path: filepath.Join(n.Volumes, m.Source)}
	var all, one unix.Stat_t
	if unix.Stat(n.Volumes, &all) == nil && unix.Stat(filepath.Join(r.path, dataDir), &one) == nil && all.Dev != one.Dev {
		return nil, warden.Errorf(warden.CodeUnsupported, "", "%s is on a file system of its own, so it cannot be replaced in one step",
			r.path)
	}
	if r.volumes, err = n.holdOffSweep(); err != nil {
		return nil, err
	}
	if r.temp, err = os.MkdirTemp(n.Volumes, making); err == nil {
		r.Data = filepath.Join(r.temp, dataDir)
		err = errors.Join(os.Mkdir(r.Data, 0o755), os.Chmod(r.Data, 0o755))
	}
	if err != nil {
		return nil, errors.Join(err, r.Close())
	}
	return r, nil
}

// Commit syncs the new data, and puts it in the volume's place. No task may use the volume. copyOf,
// origin and maker become the fields of Stored.
func (r *Replacement) Commit(ctx context.Context, copyOf, origin, maker string) error {
	labels, err := json.Marshal(r.mount.Labels)
	if err != nil {
		return err
	}
	files := map[string]string{labelsFile: string(labels), ownerFile: r.mount.Cluster + "/" + r.mount.Zone, unusedFile: copyOf,
		originFile: origin}
	if maker != "" {
		files[serviceFile] = maker
	}
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(r.temp, name), []byte(text), 0o600); err != nil {
			return err
		}
	}
	// syncfs reports only the write errors since its descriptor was opened. r.volumes was opened
	// before the first write.
	if err := cmp.Or(os.NewSyscallError("syncfs", unix.Syncfs(int(r.volumes.Fd()))), ctx.Err()); err != nil {
		return err
	}
	how := uint(unix.RENAME_NOREPLACE)
	if lock, err := lockVolume(ctx, r.path); err == nil {
		defer lock.Close()
		if r.KeepMost > 0 {
			return r.keepOld()
		}
		how = unix.RENAME_EXCHANGE
	} else if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return r.node.swapIn(r.temp, r.mount.Source, how)
}

// keepOld moves the new folder to where the old one will stay, and swaps the two.
func (r *Replacement) keepOld() (err error) {
	keptMu.Lock()
	defer keptMu.Unlock()
	all := filepath.Join(r.node.Volumes, keptDir)
	next := filepath.Join(all, r.mount.Source, warden.NewID())
	if err := cmp.Or(durable.MkdirPrivate(all), durable.MkdirPrivate(filepath.Dir(next)), os.Rename(r.temp, next)); err != nil {
		return err
	}
	r.KeptAt, err = r.node.exchange(r.mount, next, arrival{Foreign: r.Foreign, byMove: r.Moved}, r.KeepMost)
	return err
}

// Close deletes the temporary folder. Before Commit, that folder holds the new data. Afterwards, it
// holds any old data that Commit has not kept.
func (r *Replacement) Close() error {
	err := os.RemoveAll(r.temp)
	if r.node.Room() < 0 { // Tend must not count the deleted data.
		r.node.settle()
	}
	return errors.Join(err, r.volumes.Close())
}
