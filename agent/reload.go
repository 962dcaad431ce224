package agent

import (
	"context"
	"slices"
	"sync"
	"time"

	"warden/api"
	"warden/executor"
	"warden/internal/chans"
	"warden/internal/keys/firstfiles"
	"warden/internal/running/reads"
)

// reload is the state of a task's reload command. One goroutine runs the command for the identity,
// the secrets and the configs, so that two runs never overlap and no run holds up newer files.
type reload struct {
	wake    func()         // tells that goroutine that a run may be due
	placed  uint32         // the Refreshes counter of the record whose files are in place
	version *reads.Version // the identity that is in place, if the command runs for it
	failure executor.ReloadFailure
}

// reloadLater sets reload.wake, whose first call starts followCommand in wg. Most tasks have no
// reload command, and so need no goroutine for it.
func (t *task) reloadLater(ctx context.Context, wg *sync.WaitGroup) {
	news := make(chan struct{}, 1)
	start := sync.OnceFunc(func() { wg.Go(func() { t.followCommand(ctx, news) }) }) // ends with ctx
	t.a.mu.Lock()
	defer t.a.mu.Unlock()
	t.reload.placed, t.reload.wake = t.refreshes, func() { start(); chans.Notify(news) }
}

// followCommand runs the reload command whenever a run is due, until ctx ends. It retries a failure
// with backoff, because the program may still be starting.
func (t *task) followCommand(ctx context.Context, news <-chan struct{}) {
	var retry <-chan time.Time
	for backoff := wipeBackoffMin; ; {
		select {
		case <-news:
		case <-retry:
		case <-ctx.Done():
			return
		}
		if t.runCommand(ctx) {
			retry, backoff = nil, wipeBackoffMin
		} else {
			retry, backoff = time.After(backoff), min(2*backoff, wipeBackoffMax)
		}
	}
}

// runCommand runs the reload command if a run is due. It returns false if that run has failed.
func (t *task) runCommand(ctx context.Context) bool {
	t.a.mu.Lock()
	command, placed, version := t.record.GetSpec().GetReloadCommand(), t.reload.placed, t.reload.version
	loaded := func() {}
	if t.identity != nil {
		loaded = t.identity.Loading()
	}
	t.a.mu.Unlock()
	failure := executor.ReloadFailure{Reason: "not started", Output: "the node's executor cannot run commands"}
	if reloader, able := t.exec.(executor.Reloader); able {
		var err error
		if failure, err = reloader.Reload(ctx, command); err != nil && failure.Reason == "" {
			failure = executor.ReloadFailure{Reason: "an error on the node", Output: reportable(err.Error())}
		}
	}
	t.reads.Prompted(version)
	t.a.mu.Lock()
	defer t.a.mu.Unlock()
	if failure.Reason == "" {
		loaded()
		t.refreshes = max(t.refreshes, placed)
	} else if ctx.Err() != nil || t.stopping {
		return false
	}
	// Each change of the status goes into the raft log. A retry that fails for the same reason
	// therefore keeps the earlier output.
	if was := t.reload.failure; failure.Reason != was.Reason || was.Output == "" {
		t.reload.failure = failure
	}
	t.retell()
	if failure.Reason != "" {
		t.a.cfg.Logger.Warn("the reload command of a task has failed", "task_id", t.id, "reason", failure.Reason)
	}
	return failure.Reason == ""
}

// resumeCommand takes over the failure that an earlier daemon has reported for an adopted task.
func (t *task) resumeCommand(ctx context.Context) {
	if reloader, able := t.exec.(executor.Reloader); able {
		failure := reloader.LastReload(ctx)
		t.a.mu.Lock()
		defer t.a.mu.Unlock()
		if failure.Reason != "" {
			t.reload.failure = failure
			t.retell()
		}
	}
}

// signalFor returns what the executor must send after a file with these settings has changed.
func signalFor(onChange api.OnChange, signal string) string {
	if onChange == api.OnChange_ON_CHANGE_COMMAND {
		return executor.SignalReload
	}
	return signal
}

// reloadsFiles reports whether a secret or a config of the spec asks for the reload command.
func reloadsFiles(spec *api.TaskSpec) bool {
	return slices.ContainsFunc(spec.Files(), (*api.SecretReference).RunsCommand)
}

// reloading returns TaskStatus.Reloading for a task in the given state. The caller holds Agent.mu.
func (t *task) reloading(state api.TaskState) *api.Reloading {
	r := &api.Reloading{}
	if t.unread != nil && firstfiles.MustRead(t.record.GetSpec()) {
		r = api.Shallow(t.unread)
	}
	r.CommandFailure, r.CommandOutput = t.reload.failure.Reason, t.reload.failure.Output
	return (&api.TaskStatus{State: state, Reloading: r}).CutReloading()
}
