package workloadapi

import (
	"os"
	"sync"

	"warden/executor"
	"warden/internal/chans"
	"warden/internal/sensitive"
)

// table holds the tasks that the child should serve, and tracks what the child has yet to learn.
type table struct {
	changed chan struct{} // holds a value after a task became stale

	mu      sync.Mutex // guards the maps and the entries
	entries map[string]*entry
	known   map[string]*entry // the entries whose sockets the child has
	stale   map[string]bool   // the tasks for which the child needs a request
}

// entry is the daemon's record of one task.
type entry struct {
	listener *os.File
	files    sensitive.Bytes // from encodeFiles
	version  int             // counts the changes of files
	awaited  *delivery       // nil unless an Update has waited for files
}

// delivery is the outcome of passing files to the child.
type delivery struct {
	done chan struct{}
	err  error // valid after done is closed
}

func (e *entry) settle(err error) {
	if d := e.awaited; d != nil {
		d.err, e.awaited = err, nil
		close(d.done)
	}
}

func (e *entry) release() {
	e.listener.Close()
	e.files.Wipe()
	e.settle(nil)
}

func newTable() *table {
	return &table{changed: make(chan struct{}, 1), entries: map[string]*entry{}, known: map[string]*entry{}, stale: map[string]bool{}}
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
		t.markStale(id)
	}
}

// update sets the files of a task. It returns nil if the table lacks the task.
func (t *table) update(id string, files executor.IdentityFiles) *delivery {
	t.mu.Lock()
	defer t.mu.Unlock()
	e := t.entries[id]
	if e == nil {
		return nil
	}
	e.files.Wipe()
	e.files = encodeFiles(files)
	e.version++
	if e.awaited == nil {
		e.awaited = &delivery{done: make(chan struct{})}
	}
	t.markStale(id)
	return e.awaited
}

func (t *table) markStale(id string) {
	t.stale[id] = true
	chans.Notify(t.changed)
}

// next returns the request for one stale task, or nil. The caller must clear the request's files,
// and pass the child's verdict to answered.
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
		version := e.version
		return r, func(refusal error) {
			t.mu.Lock()
			defer t.mu.Unlock()
			if e.version == version {
				e.settle(refusal)
			}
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
		t.markStale(id)
	}
}

// each calls f for every entry, with the lock held.
func (t *table) each(f func(*entry)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, e := range t.entries {
		f(e)
	}
}

func (t *table) isEmpty() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.entries) == 0
}
