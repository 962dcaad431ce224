package docker

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"warden"
	"warden/executor"
	"warden/executor/internal/netshare"
	"warden/executor/internal/nextdir"
	"warden/internal/durable"
)

// Time limits for cleaning up after a daemon that died.
const (
	adoptTime   = 5 * time.Second // how long Adopt waits for the engine
	sweepPause  = 2 * time.Second // first pause between background sweeps
	sweepPauses = 30 * time.Second
)

// Adopt returns the recorded tasks; see executor.Executor. It works without the engine, because the
// kernel knows whether a task is running. The exit status of a task is fetched when the engine is
// reachable. Partly created and partly removed tasks are cleaned up at once, or as soon as the
// engine responds. Errors: CodeCorrupt if a record cannot be parsed.
func (e *Executor) Adopt(ctx context.Context) ([]executor.Task, error) {
	const op = "adopting tasks"
	entries, err := os.ReadDir(e.dir) // sorted by name, which is the task ID
	if err != nil {
		return nil, warden.Recode(warden.CodeInternal, op, err)
	}
	var tasks []executor.Task
	unfinished := false
	for _, entry := range entries {
		if !entry.IsDir() || !warden.ValidID(entry.Name()) {
			continue
		}
		t, err := e.adopt(entry.Name())
		if err != nil {
			return nil, warden.Wrap(op, err)
		}
		if t != nil {
			tasks = append(tasks, t)
		} else {
			unfinished = true
		}
	}
	e.noteDockerd()
	bounded, cancel := context.WithTimeout(ctx, adoptTime)
	defer cancel()
	if err := e.sweep(bounded); ctx.Err() != nil {
		return nil, warden.Wrap(op, ctx.Err())
	} else if err != nil {
		// A host without an engine is normal and needs no warning.
		if warden.CodeOf(err) != warden.CodeUnavailable {
			e.logger.Warn("failed to look for orphaned containers", "error", err)
		}
		unfinished = true
	}
	if unfinished {
		e.sweepLater()
	}
	return tasks, nil
}

// adopt returns the task with the given ID. It returns nil if the task is still starting or if its
// start never finished.
func (e *Executor) adopt(id string) (*task, error) {
	if e.claim(id) != nil {
		e.mu.Lock()
		defer e.mu.Unlock()
		return e.tasks[id], nil
	}
	defer e.unclaim(id)
	op := "adopting task " + id
	r, err := loadRecord(e.taskDir(id))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	t := &task{e: e, id: id, record: r, done: make(chan struct{}), running: make(chan struct{}), over: make(chan struct{})}
	close(t.running)
	nextdir.Adopt(&t.Holder, e.taskDir(id))
	if r.Exit == nil {
		if t.pidfd, err = r.findProcess(); err != nil {
			return nil, warden.Recode(warden.CodeInternal, op, err)
		}
		if !r.StopBy.IsZero() {
			t.order(r.StopBy, true)
		}
	}
	e.mu.Lock()
	e.tasks[id] = t
	e.mu.Unlock()
	t.watch()
	e.logger.Info("adopted task", "task_id", id, "container_id", r.Container, "running", t.pidfd != nil)
	return t, nil
}

// sweep removes this executor's containers and task directories that belong to no recorded task.
func (e *Executor) sweep(ctx context.Context) error {
	entries, err := os.ReadDir(e.dir)
	if err != nil {
		return warden.Recode(warden.CodeInternal, "sweeping", err)
	}
	ids := map[string]bool{}
	for _, entry := range entries {
		if entry.IsDir() && warden.ValidID(entry.Name()) {
			ids[entry.Name()] = true
		}
	}
	containers, err := e.engine.mine(ctx, e.mark, "")
	if err != nil {
		return err
	}
	for _, id := range containers {
		ids[id] = true
	}
	for id := range ids {
		if _, err := os.Lstat(filepath.Join(e.taskDir(id), recordFile)); err == nil || e.claim(id) != nil {
			continue // the task is recorded or is being started
		}
		err := e.discard(ctx, id)
		e.unclaim(id)
		if err != nil {
			return err
		}
	}
	return nil
}

// discard removes the containers and the directory that an unfinished start left behind. The caller
// must have claimed the ID.
func (e *Executor) discard(ctx context.Context, id string) error {
	containers, err := e.engine.mine(ctx, e.mark, id)
	if err != nil {
		return err
	}
	for c := range containers {
		if err := e.engine.remove(ctx, c); err != nil {
			return err
		}
	}
	if len(containers) > 0 {
		e.logger.Info("removed the container of an unfinished start", "task_id", id)
	}
	if err := netshare.AwaitWrites(ctx, e.taskDir(id)); err != nil {
		return err
	}
	return e.wipeDir(id)
}

func (e *Executor) wipeDir(id string) error {
	if !warden.ValidID(id) {
		return nil // the ID comes from a container label that Warden did not write
	}
	forbidPrograms(e.taskDir(id))
	return durable.RemoveAll(e.taskDir(id))
}

// sweepLater sweeps in the background until a sweep succeeds that began at least workTime after
// this call. Until then, the engine may still create a container for a request that was abandoned.
// At most one goroutine sweeps at a time.
func (e *Executor) sweepLater() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.sweepUntil = time.Now().Add(workTime)
	if e.sweeping {
		return
	}
	e.sweeping = true
	go func() { // ends after the final successful sweep
		ctx := context.Background()
		for wait := sweepPause; ; wait = min(2*wait, sweepPauses) {
			warden.Sleep(ctx, wait)
			asked := time.Now()
			if err := e.sweep(ctx); err == nil && e.swept(asked) {
				return
			}
		}
	}()
}

// swept reports whether a successful sweep that started at began was the last one needed. If so, it
// clears e.sweeping.
func (e *Executor) swept(began time.Time) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.sweeping = began.Before(e.sweepUntil)
	return !e.sweeping
}
