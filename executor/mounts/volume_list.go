package mounts

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"warden/taskspec"
)

// Has reports whether the volume's data directory exists. An error counts as yes, so that the task
// fails with that error instead of replacing the volume.
func (n Node) Has(name string) bool {
	_, err := os.Stat(filepath.Join(n.Volumes, name, dataDir))
	return !errors.Is(err, fs.ErrNotExist)
}

// List returns the volumes whose data tasks of the cluster can get, with the zone of each. The zone
// is empty if an operator has handed the data over. List skips what it cannot read, and volumes
// that no task has filled yet.
func (n Node) List(cluster string) map[string]string {
	zones, _ := n.Inventory(cluster)
	return zones
}

// Inventory is like List, and also reports whether it could read everything.
func (n Node) Inventory(cluster string) (zones map[string]string, complete bool) {
	entries, err := os.ReadDir(n.Volumes)
	zones, complete = make(map[string]string, len(entries)), err == nil || errors.Is(err, fs.ErrNotExist)
	for _, e := range entries {
		path := filepath.Join(n.Volumes, e.Name())
		if taskspec.CheckVolumeName(e.Name()) != nil || !n.Has(e.Name()) {
			continue
		}
		if _, err := os.Lstat(filepath.Join(path, newFile)); err == nil && isEmpty(filepath.Join(path, dataDir)) {
			continue
		}
		text, err := os.ReadFile(filepath.Join(path, ownerFile))
		zone, ours := strings.CutPrefix(strings.TrimSpace(string(text)), cluster+"/")
		if ours && zone != "" || errors.Is(err, fs.ErrNotExist) {
			zones[e.Name()] = zone
		} else if err != nil {
			complete = false
		}
	}
	return zones, complete
}
