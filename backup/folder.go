package backup

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"warden/internal/lazy"
)

const (
	nameTime = "20060102T150405Z"
	// nameID is how many characters of the IDs of the cluster and the node a file's name has.
	nameID = 12
)

// entry is a scheduled backup, as its name describes it. The schedule stores nothing else.
//
// The name is warden-CLUSTER-TIME-NODE-KEY-MARK[-change].age, with the time in UTC.
type entry struct {
	time   time.Time
	keyID  string // of the first recipient
	mark   string // see markOf
	change bool   // written because of a change, before the interval had passed
}

// folder is the part of a directory that belongs to one manager of one cluster.
type folder struct {
	dir, clusterID, nodeID string
}

// namePattern finds the fields of an entry, also in the name of a temporary file.
var namePattern = lazy.Regexp(`^\.?(warden-[0-9a-z]+-([0-9T]{15}Z)-[0-9a-z]+-([0-9a-f]{16})-([0-9a-f]{8})(-change)?\.age)(\.tmp-[0-9a-f]{16})?$`)

func (f folder) name(e entry) string {
	suffix := ""
	if e.change {
		suffix = "-change"
	}
	return fmt.Sprintf("warden-%.*s-%s-%.*s-%s-%s%s.age", nameID, f.clusterID, e.time.UTC().Format(nameTime), nameID, f.nodeID, e.keyID, e.mark, suffix)
}

// list returns this manager's backups, oldest first, and the names of its unfinished files. It
// leaves out backups that are dated after until, which a clock that was ahead may have named.
func (f folder) list(until time.Time) (entries []entry, unfinished []string, _ error) {
	files, err := os.ReadDir(f.dir)
	for _, file := range files {
		m := namePattern().FindStringSubmatch(file.Name())
		if m == nil || !file.Type().IsRegular() {
			continue
		}
		at, err := time.Parse(nameTime, m[2])
		switch e := (entry{at, m[3], m[4], m[5] != ""}); {
		case err != nil || m[1] != f.name(e):
		case m[6] != "":
			unfinished = append(unfinished, file.Name())
		case m[1] == file.Name() && !at.After(until):
			entries = append(entries, e)
		}
	}
	return entries, unfinished, err
}

// prune removes the unfinished files. Of the backups up to the time until, it keeps the newest keep
// of each kind, so that a burst of changes displaces no periodic backup. Once there are keep
// periodic backups, prune also removes every older backup that followed a change.
func (f folder) prune(until time.Time, keep int) error {
	entries, surplus, err := f.list(until)
	var periodic, changes int
	for _, e := range slices.Backward(entries) {
		switch {
		case periodic == keep, e.change && changes == keep:
			surplus = append(surplus, f.name(e))
		case e.change:
			changes++
		default:
			periodic++
		}
	}
	for _, name := range surplus {
		if failure := os.Remove(filepath.Join(f.dir, name)); err == nil && !errors.Is(failure, fs.ErrNotExist) {
			err = failure
		}
	}
	return err
}
