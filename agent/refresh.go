package agent

import (
	"context"
	"time"

	"warden"
)

// refreshPatience is how long a refresh takes at most that is not held up by the task's program.
const refreshPatience = 5 * time.Second

// poke has follow look at the record. Called with Agent.mu held.
func (t *task) poke() {
	select {
	case t.news <- struct{}{}:
	default:
	}
}

// follow gives the running task the versions of secrets and configs that its record names, whenever that has changed, until ctx ends or the task
// is told to stop.
func (t *task) follow(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	settled := onClose(ctx, t.stop, cancel)
	defer settled()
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

// refresh brings the task to its record of now, and tells the managers.
func (t *task) refresh(ctx context.Context) error {
	t.a.mu.Lock()
	record := t.record
	if record.GetRefreshes() == t.refreshes {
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
	if ctx.Err() != nil {
		return err
	}
	t.stale = ""
	if err != nil {
		t.stale = "it has old versions of its secrets and configs: " + err.Error()
		if hint := warden.HintOf(err); hint != "" {
			t.stale += ": " + hint
		}
		t.stale = reportable(t.stale)
	} else {
		t.refreshes = record.GetRefreshes()
		t.a.cfg.Logger.Info("gave a task new versions of its secrets and configs", "task_id", t.id)
	}
	t.retell()
	return err
}
