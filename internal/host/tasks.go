package host

import (
	"errors"
	"io/fs"
	"os"
	"sync"

	"warden"
)

// Tasks returns the IDs of the tasks that have a folder in an executor's directory. A missing
// directory has no tasks. After an error, Tasks returns the IDs that it has read.
func Tasks(dir string) (ids []string, err error) {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, entry := range entries {
		if entry.IsDir() && warden.ValidID(entry.Name()) {
			ids = append(ids, entry.Name())
		}
	}
	return ids, err
}

// HasTasks reports whether an executor has left tasks in its directory.
func HasTasks(dir string) bool {
	ids, _ := Tasks(dir)
	return len(ids) > 0
}

// StopTasks calls stop for all tasks of an executor's directory at once. It returns when all calls
// have returned.
func StopTasks(dir string, stop func(id string) error) error {
	ids, err := Tasks(dir)
	failures := make([]error, len(ids))
	var stopping sync.WaitGroup
	for i, id := range ids {
		// The goroutine ends when stop returns.
		stopping.Go(func() { failures[i] = warden.Wrap("stopping task "+id, stop(id)) })
	}
	stopping.Wait()
	return errors.Join(append(failures, err)...)
}
