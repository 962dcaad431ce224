package agent

import (
	"context"
	"sync"
	"time"

	"warden/internal/chans"
)

// refreshPatience is the longest that a refresh normally takes. After that, the agent reports that
// the task's program is holding up the refresh.
const refreshPatience = 5 * time.Second

// poke wakes follow, so that it checks the task's record. The caller holds Agent.mu.
func (t *task) poke() {
	if start := t.startFollow; start != nil && t.record.GetRefreshes() != t.refreshes {
		t.startFollow = nil
		start()
	}
	chans.Notify(t.news)
}

// followLater runs follow in wg once the task's record asks for a refresh. After cancel, follow is
// not started. Most tasks are never refreshed, and so need no goroutine for refreshes.
func (t *task) followLater(ctx context.Context, wg *sync.WaitGroup) (cancel func()) {
	t.a.mu.Lock()
	defer t.a.mu.Unlock()
	t.startFollow = func() { wg.Go(func() { t.follow(ctx) }) } // ends with ctx
	if len(t.news) > 0 {
		t.poke()
	}
	return func() {
		t.a.mu.Lock()
		defer t.a.mu.Unlock()
		t.startFollow = nil
	}
}

// follow refreshes the secrets and configs of the running task whenever its record changes. It
// returns when ctx ends or the task is told to stop.
func (t *task) follow(ctx context.Context) {
	ctx, cancel := t.untilStop(ctx)
	defer cancel()
	for {
		select {
		case <-t.news:
			t.insist(ctx, "giving a task new versions of its secrets and configs", func() error { return t.refresh(ctx) })
		case <-ctx.Done():
			return
		}
	}
}

// refresh gives the task the versions of secrets and configs that its current record names, and
// reports the result to the managers.
func (t *task) refresh(ctx context.Context) error {
	t.a.mu.Lock()
	record := t.record
	if record.GetRefreshes() == t.reload.placed {
		t.a.mu.Unlock()
		return nil
	}
	spec, err := t.spec(record)
	t.a.mu.Unlock()
	defer wipe(spec)
	done := false // guarded by Agent.mu
	slow := time.AfterFunc(refreshPatience, func() {
		t.a.mu.Lock()
		defer t.a.mu.Unlock()
		if !done {
			t.stale = "its program has yet to handle the signal for new versions of its secrets and configs"
			t.retell()
		}
	})
	defer slow.Stop()
	if err == nil {
		err = t.exec.Refresh(ctx, spec.Secrets, spec.Configs)
	}
	t.a.mu.Lock()
	defer t.a.mu.Unlock()
	done = true
	if err == nil {
		err = t.bind(record)
	}
	if ctx.Err() != nil {
		return err
	}
	t.stale = ""
	if err != nil {
		t.stale = reportable("it has old versions of its secrets and configs: " + withHint(err))
	} else {
		t.reload.placed = record.GetRefreshes()
		// If a file asks for the reload command, the refresh counts when the command has succeeded.
		if !reloadsFiles(record.GetSpec()) {
			t.refreshes = t.reload.placed
		}
		if len(record.GetSpec().GetReloadCommand()) > 0 {
			t.reload.wake()
		}
		t.a.cfg.Logger.Info("gave a task new versions of its secrets and configs", "task_id", t.id)
	}
	t.retell()
	return err
}
