package workloadapi

import (
	"os"
	"sync"

	"warden/executor"
	"warden/internal/sensitive"
)

// table holds the tasks that the child should serve, and tracks what the child has yet to learn.
type table struct {
	mu      sync.Mutex // guards the maps and the entries
	entries map[string]*entry
	known   map[string]*entry // the entries whose sockets the child has
	stale   map[string]bool   // the tasks for which the child needs a request
}

// entry is the daemon's record of one task.
type entry struct {
	listener *os.File
	files    sensitive.Bytes // from encodeFiles
	refusal  error           // the child's answer to the latest request
}

func (e *entry) release() {
	e.listener.Close()
	e.files.Wipe()
}

func newTable() *table {
	return &table{entries: map[string]*entry{}, known: map[string]*entry{}, stale: map[string]bool{}}
}

// replace sets the entry of a task. If e is nil, replace removes the task.
func (t *table) replace(id string, e *entry) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if old := t.entries[id]; old != nil {
		old.release()
		delete(t.entries, id)
		delete(t.stale, id)
	}
	if e != nil {
		t.entries[id] = e
	}
	if e != nil || t.known[id] != nil {
		t.stale[id] = true
	}
}

// update sets the files of a task. It returns false if the table lacks the task.
func (t *table) update(id string, files executor.IdentityFiles) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	e := t.entries[id]
	if e == nil {
		return false
	}
	e.files.Wipe()
	e.files = encodeFiles(files)
	t.stale[id] = true
	return true
}

// refusal returns the child's answer to the latest request for a task.
func (t *table) refusal(id string) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if e := t.entries[id]; e != nil {
		return e.refusal
	}
	return nil
}

// next returns the request for one stale task, or nil. The caller must send the request, and pass
// the child's verdict to answered.
func (t *table) next() (r *request, answered func(refusal error)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for id := range t.stale {
		delete(t.stale, id)
		r = &request{task: id}
		e := t.entries[id]
		if e == nil {
			delete(t.known, id)
			return r, func(error) {}
		}
		if t.known[id] != e {
			t.known[id], r.listener = e, e.listener
		}
		r.files = reveal(e.files)
		return r, func(refusal error) {
			t.mu.Lock()
			defer t.mu.Unlock()
			e.refusal = refusal
		}
	}
	return nil, nil
}

// forget records that the child has ended, so that the next child gets all tasks.
func (t *table) forget() {
	t.mu.Lock()
	defer t.mu.Unlock()
	clear(t.known)
	clear(t.stale)
	for id := range t.entries {
		t.stale[id] = true
	}
}

// release closes all sockets and wipes all keys. The table must not be used afterwards.
func (t *table) release() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, e := range t.entries {
		e.release()
	}
}

func (t *table) hasTasks() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.entries) > 0
}
