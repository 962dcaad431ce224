package agent_test

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"warden"
	"warden/executor"
	"warden/taskspec"
)

// fakeExecutor simulates a machine. Its tasks outlive the agents that use it.
type fakeExecutor struct {
	mu      sync.Mutex
	tasks   map[string]*fakeTask
	started []string                     // IDs of the started tasks, in order
	secrets map[string]map[string]string // by task ID: values by target
	files   []executor.SecretFile        // the secret files of all started tasks
	// blocks the start of the image "slow" until it is closed
	hold       chan struct{}
	fail       error                         // the error that Adopt returns
	containers map[string]taskspec.Container // the settings of the started tasks, by ID
	mounts     map[string][]taskspec.Mount   // the mounts of the started tasks, by ID
	deleted    []string                      // names of the deleted volumes
	leaseDir   string                        // keeps the lease of the one task that has a lease
}

var _ executor.Executor = (*fakeExecutor)(nil)

func newFakeExecutor() *fakeExecutor {
	return &fakeExecutor{mounts: map[string][]taskspec.Mount{}, containers: map[string]taskspec.Container{}, tasks: map[string]*fakeTask{}, secrets: map[string]map[string]string{}, hold: make(chan struct{})}
}

func (e *fakeExecutor) Name() string                                   { return "fake" }
func (e *fakeExecutor) SecretMounts() string                           { return "detached" }
func (e *fakeExecutor) Ability(string) (a executor.Ability, able bool) { return a, false }

// Start starts a task whose behaviour depends on its image. "host" runs until it is stopped.
// "exit0", "exit3" and "big" exit at once. "invalid", "broken" and "missing" fail to start. "slow"
// starts only after e.hold is closed.
func (e *fakeExecutor) Start(ctx context.Context, s executor.Spec) (executor.Task, error) {
	e.mu.Lock()
	e.started, e.containers[s.TaskID] = append(e.started, s.TaskID), s.Container
	e.mounts[s.TaskID] = s.Mounts
	e.mu.Unlock()
	switch s.Image {
	case "invalid":
		return nil, warden.Errorf(warden.CodeInvalid, "starting", "no such program")
	case "broken":
		return nil, errors.New("the machine is broken")
	case "no-engine":
		return nil, warden.Wrap("starting", executor.ErrInterrupted)
	case "slow":
		select {
		case <-e.hold:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	if s.Lease != nil {
		if err := s.Lease.Keep(e.leaseDir); err != nil {
			return nil, err
		}
	}
	values := map[string]string{}
	for _, f := range s.Secrets {
		if err := f.Data.Use(func(b []byte) error { values[f.Target] = string(b); return nil }); err != nil {
			return nil, err
		}
	}
	if s.Connect != nil {
		if err := s.Connect(ctx, "/netns/"+s.TaskID); err != nil {
			return nil, err
		}
	}
	t := &fakeTask{e: e, id: s.TaskID, ended: make(chan struct{}), stubborn: s.Image == "stubborn", own: cmp.Or(s.StopGrace, warden.StopGraceDefault)}
	if t.big = s.Image == "big"; s.Attach != nil {
		if err := s.Attach(ctx, t); err != nil {
			return nil, err
		}
	}
	if s.Identity != nil {
		t.identity = s.Identity.Files()
	}
	if s.Image == "missing" {
		return nil, &executor.ProgramError{Code: executor.CodeNotFound, Err: warden.Errorf(warden.CodeInvalid, "starting", "no such program")}
	}
	if s.Image == "checked" {
		t.health, t.known = make(chan executor.Health), executor.Health{State: executor.HealthStarting}
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.tasks[t.id], e.secrets[t.id] = t, values
	e.files = append(e.files, s.Secrets...)
	switch s.Image {
	case "exit0":
		t.end(executor.Exit{})
	case "exit3", "big":
		t.end(executor.Exit{Code: 3})
	case "oom":
		t.end(executor.Exit{Code: 137, Signal: "SIGKILL", OutOfMemory: true})
	case "oom-in-child":
		t.end(executor.Exit{Code: 137, OutOfMemory: true})
	case "oom-then-exit3":
		t.end(executor.Exit{Code: 3, OutOfMemory: true})
	case "oom-then-segv":
		t.end(executor.Exit{Code: 139, Signal: "SIGSEGV", OutOfMemory: true})
	}
	return t, nil
}

func (e *fakeExecutor) Adopt(context.Context) ([]executor.Task, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	var all []executor.Task
	for _, id := range slices.Sorted(maps.Keys(e.tasks)) {
		all = append(all, e.tasks[id])
	}
	return all, e.fail
}

func (e *fakeExecutor) has(id string) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.tasks[id] != nil
}

func (e *fakeExecutor) starts() int {
	e.mu.Lock()
	defer e.mu.Unlock()
	return len(e.started)
}

func (e *fakeExecutor) task(id string) *fakeTask {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.tasks[id]
}

type fakeTask struct {
	e        *fakeExecutor
	id       string
	once     sync.Once
	ended    chan struct{}
	exit     executor.Exit // set before ended is closed
	command  fakeCommand
	stubborn bool          // ends only when it is killed
	big      bool          // leaves much output behind
	own      time.Duration // the grace period in the task's spec
	grace    time.Duration // grace period of the last Stop; guarded by e.mu
	signals  []string      // signals sent by Refresh and RenewIdentity; guarded by e.mu

	identity executor.IdentityFiles // guarded by e.mu
	jammed   error                  // the error of each access to identity; guarded by e.mu

	next fakeNext

	health chan executor.Health // results of health checks; nil unless the image is "checked"
	known  executor.Health      // the latest result; guarded by e.mu

	readings atomic.Uint64 // calls of Usage
	silent   []string      // the silent servers; guarded by e.mu
}

func (t *fakeTask) end(x executor.Exit) {
	t.once.Do(func() {
		t.exit = x
		close(t.ended)
	})
}

func (t *fakeTask) ID() string    { return t.id }
func (t *fakeTask) Netns() string { return "/netns/" + t.id }

// Refresh replaces the values of the secrets, and records the signal of each changed secret.
func (t *fakeTask) Refresh(_ context.Context, secrets, configs []executor.SecretFile) error {
	t.e.mu.Lock()
	defer t.e.mu.Unlock()
	for _, f := range secrets {
		if err := f.Data.Use(func(b []byte) error {
			if t.e.secrets[t.id][f.Target] != string(b) {
				t.e.secrets[t.id][f.Target] = string(b)
				t.signals = append(t.signals, f.Signal)
			}
			return nil
		}); err != nil {
			return err
		}
	}
	return nil
}

func (t *fakeTask) Wait(ctx context.Context) (executor.Exit, error) {
	if err := executor.Await(ctx, t.ended); err != nil {
		return executor.Exit{}, err
	}
	return t.exit, nil
}

func (t *fakeTask) Stop(ctx context.Context, grace time.Duration) error {
	if grace == executor.OwnGrace {
		grace = t.own
	}
	t.e.mu.Lock()
	t.grace = grace
	t.e.mu.Unlock()
	if t.stubborn {
		timer := time.NewTimer(grace)
		defer timer.Stop()
		select {
		case <-timer.C:
		case <-t.ended:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	t.end(executor.Exit{Code: 143, Signal: "SIGTERM"})
	return nil
}

// Health passes the results that the test sends on t.health to f. It returns at once for a task
// without a health check.
func (t *fakeTask) Health(ctx context.Context, f func(executor.Health)) error {
	if t.health == nil {
		return nil
	}
	t.e.mu.Lock()
	known := t.known
	t.e.mu.Unlock()
	// A caller whose context has ended asks only for the last result. That caller must not take a
	// result that the test is sending.
	for f(known); ctx.Err() == nil; f(known) {
		select {
		case known = <-t.health:
			t.e.mu.Lock()
			t.known = known
			t.e.mu.Unlock()
		case <-ctx.Done():
			return nil
		}
	}
	return nil
}

func (t *fakeTask) Logs(ctx context.Context, o executor.LogOptions, f func(executor.Line) error) error {
	for _, line := range []string{"one", "two"} {
		if err := f(executor.Line{Time: time.Unix(1, 0), Data: []byte(line)}); err != nil {
			return err
		}
	}
	if o.Follow {
		select {
		case <-t.ended:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

func (t *fakeTask) Remove(context.Context) error {
	t.end(executor.Exit{Code: 137, Signal: "SIGKILL"})
	t.e.mu.Lock()
	defer t.e.mu.Unlock()
	delete(t.e.tasks, t.id)
	return nil
}
