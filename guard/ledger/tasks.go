package ledger

import (
	"os"
	"path/filepath"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/guard"
)

// tasksDir has one file for each task that the node has started. Without these files, a manager
// could tell a restarted daemon that a running task belongs to another service. The task would then
// get that service's ports and secrets. The files are not synced, because no task outlives a crash
// of the host.
const tasksDir = "tasks"

// Binding is what a started task runs. Its file has the field Values, followed by the record.
type Binding struct {
	*api.Task
	// Values is the sum of the hashes of the task's secrets and configs. Names and versions are not
	// enough, because a secret that is removed and created again starts at version 1.
	Values guard.Hash
}

// Covered returns the listed orders that cover the task with its values. Errors: CodeDenied.
func (b Binding) Covered(c *guard.Charter) ([]*guard.Order, error) {
	spec := b.GetSpec()
	_, orders, err := c.Match(b.GetServiceName(), spec)
	if err != nil {
		return nil, err
	}
	var hashes []byte
	for i, r := range spec.Files() {
		hashes = append(hashes, c.Value(i >= len(spec.Secrets), r.SecretName, r.Version).GetHash()...)
	}
	if guard.Sum(hashes) != b.Values {
		return nil, warden.Errorf(warden.CodeDenied, "", "the task has a secret or config that the signers have removed")
	}
	return orders, nil
}

// Bind records what a task runs.
func (l *Ledger) Bind(task Binding) error {
	data, err := proto.MarshalOptions{}.MarshalAppend(task.Values.Bytes(), task.Task)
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
func (l *Ledger) Bound(exists func(taskID string) bool) map[string]Binding {
	all := map[string]Binding{}
	// The node stops a task without a record.
	files, _ := os.ReadDir(filepath.Join(l.dir, tasksDir))
	for _, file := range files {
		id := file.Name()
		if !exists(id) {
			l.Unbind(id)
			continue
		}
		if binding, ok := l.readBinding(id); ok {
			all[id] = binding
		}
	}
	return all
}

// readBinding returns the record of a task, unless its file is damaged or is for another task.
func (l *Ledger) readBinding(taskID string) (_ Binding, ok bool) {
	const n = len(guard.Hash{})
	data, err := os.ReadFile(filepath.Join(l.dir, tasksDir, taskID))
	if err != nil || len(data) <= n {
		return Binding{}, false
	}
	task := &api.Task{}
	if proto.Unmarshal(data[n:], task) != nil || task.Id != taskID {
		return Binding{}, false
	}
	return Binding{task, guard.HashOf(data[:n])}, true
}
