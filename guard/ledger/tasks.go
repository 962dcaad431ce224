package ledger

import (
	"os"
	"path/filepath"

	"google.golang.org/protobuf/proto"

	"warden/api"
)

// tasksDir has one file for each task that the node has started. Without these files, a manager
// could tell a restarted daemon that a running task belongs to another service. The task would then
// get that service's ports and secrets. The files are not synced, because no task outlives a crash
// of the host.
const tasksDir = "tasks"

// Bind records what a task runs.
func (l *Ledger) Bind(task *api.Task) error {
	data, err := proto.Marshal(task)
	if err != nil {
		return err
	}
	path := filepath.Join(l.dir, tasksDir, task.Id)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	if err := os.WriteFile(path+".new", data, 0o600); err != nil {
		return err
	}
	return os.Rename(path+".new", path)
}

// Unbind removes the record of a task.
func (l *Ledger) Unbind(taskID string) {
	_ = os.Remove(filepath.Join(l.dir, tasksDir, taskID)) // Bound removes what is left.
}

// Bound returns the records of the tasks that exist, by ID, and removes all other records.
func (l *Ledger) Bound(exists func(taskID string) bool) map[string]*api.Task {
	all := map[string]*api.Task{}
	files, _ := os.ReadDir(filepath.Join(l.dir, tasksDir)) // The node stops a task without a record.
	for _, file := range files {
		id, task := file.Name(), &api.Task{}
		if !exists(id) {
			l.Unbind(id)
		} else if data, err := os.ReadFile(filepath.Join(l.dir, tasksDir, id)); err == nil && proto.Unmarshal(data, task) == nil && task.Id == id {
			all[id] = task
		}
	}
	return all
}
