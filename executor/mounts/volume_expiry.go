package mounts

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"warden"
	"warden/internal/diskspace"
	"warden/taskspec"
)

// This file deletes the copies of replaced data when they expire, and when the disk runs short.

// tendPeriod is short, because tasks must not use up the disk's reserve between two looks.
const tendPeriod = time.Second

// byWorth sorts copies in the order of deletion, with default copies last. Restored data is also in
// its archive, apart from later writes, so the copy that was in use for the shortest time is first.
// Pure.
func byWorth(a, b Kept) int {
	switch {
	case a.Default && !b.Default:
		return 1
	case b.Default && !a.Default:
		return -1
	}
	// If Restored is zero, Sub returns the longest duration.
	return cmp.Or(cmp.Compare(a.Time.Sub(a.Restored), b.Time.Sub(b.Restored)), a.Time.Compare(b.Time))
}

// allCopies returns the copies of all volumes, sorted by byWorth.
func (n Node) allCopies() (all []Kept, err error) {
	keptMu.Lock()
	defer keptMu.Unlock()
	volumes, err := os.ReadDir(filepath.Join(n.Volumes, keptDir))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, v := range volumes {
		copies, failed := n.copiesOf(v.Name())
		all, err = append(all, copies...), errors.Join(err, failed)
	}
	slices.SortFunc(all, byWorth)
	return all, err
}

// Room returns diskspace.Space.Room of the volumes' disk. A disk that cannot be measured has no
// limit.
func (n Node) Room() int64 {
	s, err := diskspace.Of(n.Volumes)
	if err != nil {
		return math.MaxInt64
	}
	return s.Room()
}

// CopiesCannotHelp reports whether the node has copies, and the disk would lack the bytes even
// without them. It may look at every file of the copies.
func (n Node) CopiesCannotHelp(bytes int64) bool {
	all, _ := n.allCopies()
	s, err := diskspace.Of(n.Volumes)
	if len(all) == 0 || err != nil {
		return false
	}
	bytes -= s.Free
	_ = filepath.WalkDir(filepath.Join(n.Volumes, keptDir), func(path string, _ fs.DirEntry, _ error) error {
		if bytes <= 0 {
			return fs.SkipAll
		}
		var stat unix.Stat_t
		if unix.Lstat(path, &stat) == nil {
			bytes -= stat.Blocks * 512
		}
		return nil
	})
	return bytes > 0
}

// KeptVolumes returns the sorted names of the volumes that have replaced data of m's zone.
func (n Node) KeptVolumes(m taskspec.Mount) (names []string) {
	all, _ := n.allCopies()
	for _, k := range all {
		if k.Owner == m.Cluster+"/"+m.Zone {
			names = append(names, k.volume())
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func (k Kept) volume() string { return filepath.Base(filepath.Dir(k.path)) }

// Tend deletes each copy of replaced data after the time keep, or earlier if the disk runs short.
// It returns when ctx ends.
func (n Node) Tend(ctx context.Context, keep time.Duration, log *slog.Logger) {
	for failing := false; warden.Sleep(ctx, tendPeriod); {
		all, err := n.allCopies()
		expired := slices.DeleteFunc(slices.Clone(all), func(k Kept) bool { return time.Since(k.Time) <= keep })
		for _, k := range expired {
			err = errors.Join(err, n.deleteCopy(k, log.Info, "deleting replaced data that has expired"))
		}
		if len(expired) > 0 {
			all, _ = n.allCopies() // Other copies may have become the default ones.
		}
		err = errors.Join(err, n.deleteWhile(n.shortWhileIdle, all, log))
		if err != nil && !failing {
			log.Warn("could not delete replaced data", "error", err)
		}
		failing = err != nil
	}
}

// MakeRoom deletes copies of replaced data for as long as short returns true.
func (n Node) MakeRoom(short func() bool, log *slog.Logger) error {
	all, err := n.allCopies()
	return errors.Join(err, n.deleteWhile(short, all, log))
}

func (n Node) deleteWhile(short func() bool, copies []Kept, log *slog.Logger) (err error) {
	for _, k := range copies {
		if !short() {
			break
		}
		err = errors.Join(err, n.deleteCopy(k, log.Warn, "deleting replaced data, because the disk is short of space"))
	}
	return err
}

func (n Node) deleteCopy(k Kept, log func(string, ...any), message string) error {
	if !k.Time.IsZero() {
		log(message, "volume", k.volume(), "replaced_at", warden.FormatTime(k.Time))
	}
	// A revert may have put other data at the path, or another call may be deleting the copy.
	same := func(now Kept) bool { return now.path == k.path && (now.Time.Equal(k.Time) || now.Time.IsZero()) }
	err := n.removeCopies(k.volume(), same)
	if err == nil {
		n.settle()
	}
	return err
}

// settle syncs the disk, because some file systems count deleted data as free only then.
func (n Node) settle() {
	if dir, err := os.Open(n.Volumes); err == nil {
		_ = unix.Syncfs(int(dir.Fd()))
		dir.Close()
	}
}

// shortWhileIdle reports whether the disk is short while no Replacement is open. An archive is
// verified only at its end, so its bytes must not push copies out. Whoever fills a Replacement
// watches the disk meanwhile.
func (n Node) shortWhileIdle() bool {
	dir, err := os.Open(n.Volumes)
	if err != nil {
		return false
	}
	defer dir.Close()
	return !errors.Is(unix.Flock(int(dir.Fd()), unix.LOCK_EX|unix.LOCK_NB), unix.EWOULDBLOCK) && n.Room() < 0
}
