package mounts

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"warden"
	"warden/internal/durable"
	"warden/taskspec"
)

// This file keeps the data that restores and reverts replace. A copy is the volume's whole former
// folder, in keptDir/VOLUME. Both folders get their files before one rename swaps them, so a crash
// leaves the state before or after the swap, and never a mix.
const (
	keptDir = ".replaced"
	// keptFile holds a Kept. It is read only below keptDir. A folder there without it is waste,
	// which Tend deletes.
	keptFile = "replaced.json"
	// arrivalFile holds an arrival. It is read only in a volume's current folder.
	arrivalFile = "arrival.json"
)

// keptMu guards the folders below keptDir, except the content of waste. Only the daemon uses them.
var keptMu sync.Mutex

// Kept is a copy of the data that a volume had before a restore or a revert.
type Kept struct {
	// Time is when the data was replaced, in whole seconds. It differs for each copy of a volume.
	Time     time.Time
	ByRevert bool
	// Restored is when the data came from an archive. It is zero for all other data.
	Restored time.Time
	// Foreign says that the data was restored from the archive of another volume.
	Foreign bool
	// Series is the same for the copies that restores have left between two reverts.
	Series string
	// Owner is the CLUSTER/ZONE that may have the data.
	Owner string
	// Default marks the oldest copy that a restore has left since the last revert.
	Default bool `json:"-"`

	path string
}

// arrival says how the volume got its current data. It is zero before the first restore.
type arrival struct {
	Time     time.Time
	ByRevert bool
	Foreign  bool
	Series   string
	byMove   bool // The replaced data must not become the default copy.
}

func readJSON(path string, into any) error {
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	return json.Unmarshal(text, into)
}

func writeJSON(path string, value any) error {
	text, err := json.Marshal(value)
	if err != nil {
		return err
	}
	return durable.WriteFile(path, text, 0o600)
}

func (n Node) arrivalOf(volume string) (a arrival) {
	// If the file cannot be read, no copy is the default.
	_ = readJSON(filepath.Join(n.Volumes, volume, arrivalFile), &a)
	return a
}

// copiesOf returns all copies of the volume, the oldest first. Waste has no time and no owner, and
// a damaged copy has no owner. The caller holds keptMu.
func (n Node) copiesOf(volume string) (copies []Kept, err error) {
	dir := filepath.Join(n.Volumes, keptDir, volume)
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, e := range entries {
		k := Kept{path: filepath.Join(dir, e.Name())}
		if err := readJSON(filepath.Join(k.path, keptFile), &k); err != nil && !errors.Is(err, fs.ErrNotExist) {
			info, err := e.Info()
			if err != nil {
				return nil, err
			}
			k = Kept{path: k.path, Time: info.ModTime()}
		}
		copies = append(copies, k)
	}
	slices.SortFunc(copies, func(a, b Kept) int { return a.Time.Compare(b.Time) })
	series := n.arrivalOf(volume).Series
	if i := slices.IndexFunc(copies, func(k Kept) bool { return k.Series == series }); i >= 0 && series != "" {
		copies[i].Default = true
	}
	return copies, nil
}

// Kept returns the copies of the volume m.Source that belong to the zone and the cluster of m. The
// oldest comes first.
func (n Node) Kept(m taskspec.Mount) ([]Kept, error) {
	keptMu.Lock()
	defer keptMu.Unlock()
	return n.keptFor(m)
}

func (n Node) keptFor(m taskspec.Mount) ([]Kept, error) {
	if err := taskspec.CheckVolumeName(m.Source); err != nil {
		return nil, err
	}
	copies, err := n.copiesOf(m.Source)
	return slices.DeleteFunc(copies, func(k Kept) bool { return k.Owner != m.Cluster+"/"+m.Zone }), err
}

// exchange swaps the volume's folder with next, which is below keptDir, and returns the time of the
// copy that results. If the volume then has more than most copies, one of the others becomes waste.
// exchange sets how.Time and how.Series. The caller holds keptMu and the volume's lock.
func (n Node) exchange(m taskspec.Mount, next string, how arrival, most int) (time.Time, error) {
	copies, err := n.keptFor(m)
	if err != nil {
		return time.Time{}, err
	}
	path, was := filepath.Join(n.Volumes, m.Source), n.arrivalOf(m.Source)
	// A signed line names a copy by its time, so no time may be used twice.
	times := []time.Time{time.Now().Truncate(time.Second), was.Time.Add(time.Second)}
	for _, k := range copies {
		times = append(times, k.Time.Add(time.Second))
	}
	old := Kept{Time: slices.MaxFunc(times, time.Time.Compare), ByRevert: how.ByRevert, Foreign: was.Foreign, Owner: m.Cluster + "/" + m.Zone}
	if !was.ByRevert {
		old.Restored = was.Time
	}
	if !how.ByRevert && !how.byMove {
		old.Series = cmp.Or(was.Series, rand.Text())
	}
	how.Time, how.Series = old.Time, old.Series
	if err := cmp.Or(writeJSON(filepath.Join(path, keptFile), old), writeJSON(filepath.Join(next, arrivalFile), how)); err != nil {
		return time.Time{}, err
	}
	if err := n.swapIn(next, m.Source, unix.RENAME_EXCHANGE); err != nil {
		return time.Time{}, err
	}
	if !how.ByRevert && len(copies) >= most {
		_ = slices.MinFunc(copies, byWorth).abandon() // Otherwise the copy expires.
	}
	return old.Time, nil
}

// swapIn makes the folder the volume's folder, and syncs that. how has the flags of renameat2.
func (n Node) swapIn(folder, volume string, how uint) error {
	if err := unix.Renameat2(unix.AT_FDCWD, folder, unix.AT_FDCWD, filepath.Join(n.Volumes, volume), how); err != nil {
		return os.NewSyscallError("renameat2", err)
	}
	return cmp.Or(durable.SyncDir(n.Volumes), durable.SyncDir(filepath.Dir(folder)))
}

// Revert gives the volume m.Source its copy with the time to, and keeps the current data as a copy.
// It returns the time of that copy, or zero if the volume was missing. origin becomes
// Stored.Origin. No task may use the volume. Errors: CodeNotFound.
func (n Node) Revert(ctx context.Context, m taskspec.Mount, to time.Time, origin string) (kept time.Time, err error) {
	if _, err := n.Look(m); err != nil {
		return kept, err
	}
	lock, err := lockVolume(ctx, filepath.Join(n.Volumes, m.Source))
	if err == nil {
		defer lock.Close()
	} else if !errors.Is(err, fs.ErrNotExist) {
		return kept, err
	}
	keptMu.Lock()
	defer keptMu.Unlock()
	copies, err := n.keptFor(m)
	i := slices.IndexFunc(copies, func(k Kept) bool { return k.Time.Equal(to) })
	if i < 0 {
		return kept, cmp.Or(err, warden.Errorf(warden.CodeNotFound, "",
			"the node no longer has the data that was replaced at %s", warden.FormatTime(to)))
	}
	next := copies[i].path
	if err := cmp.Or(markUsed(next), durable.WriteFile(filepath.Join(next, originFile), []byte(origin), 0o600), ctx.Err()); err != nil {
		return kept, err
	}
	if lock != nil {
		return n.exchange(m, next, arrival{ByRevert: true}, 0)
	}
	if err := writeJSON(filepath.Join(next, arrivalFile), arrival{Time: copies[len(copies)-1].Time, ByRevert: true}); err != nil {
		return kept, err
	}
	return kept, n.swapIn(next, m.Source, unix.RENAME_NOREPLACE)
}

// Discard deletes those copies of the volume m.Source that have one of the times.
func (n Node) Discard(m taskspec.Mount, times []time.Time) error {
	if err := taskspec.CheckVolumeName(m.Source); err != nil {
		return err
	}
	return n.removeCopies(m.Source, func(k Kept) bool { return k.Owner == m.Cluster+"/"+m.Zone && slices.ContainsFunc(times, k.Time.Equal) })
}

// removeCopies deletes the chosen copies of the volume, and the two folders above them if these are
// empty. Deleting many files takes long, so removeCopies releases keptMu meanwhile.
func (n Node) removeCopies(volume string, chosen func(Kept) bool) error {
	keptMu.Lock()
	copies, err := n.copiesOf(volume)
	var waste []string
	for _, k := range copies {
		if !chosen(k) {
			continue
		}
		if failed := k.abandon(); failed != nil {
			err = errors.Join(err, failed)
		} else {
			waste = append(waste, k.path)
		}
	}
	keptMu.Unlock()
	for _, path := range waste {
		err = errors.Join(err, os.RemoveAll(path))
	}
	keptMu.Lock()
	defer keptMu.Unlock()
	if all := filepath.Join(n.Volumes, keptDir); os.Remove(filepath.Join(all, volume)) == nil {
		_ = os.Remove(all)
	}
	return err
}

// abandon turns the copy into waste, so that a partly deleted copy never comes back.
func (k Kept) abandon() error {
	if k.Time.IsZero() { // It is waste already, and its folder may vanish at any moment.
		return nil
	}
	return durable.RemoveAll(filepath.Join(k.path, keptFile))
}
