package docker

import (
	"context"
	"os"
	"path/filepath"
	"time"

	"warden/executor"
	"warden/executor/health"
	"warden/executor/internal/gate"
	"warden/executor/refresh"
)

// releaseFirst tells the gate to become the program, and returns when it has. The task is recorded
// first, because no gate remains that could end the container if the daemon died.
func (t *task) releaseFirst(ctx context.Context, g *gateConn) error {
	t.record.First = true
	if err := g.ask(ctx, gate.WordRunner, gate.WordHere); err != nil {
		return err
	}
	// The program has not started, so the runner is the gate's only child.
	children, _ := refresh.Children(g.pid)
	for _, pid := range children {
		t.protect(pid)
	}
	if err := t.save(); err != nil {
		return err
	}
	err := g.ask(ctx, gate.WordRun, "")
	if err != nil {
		_ = os.Remove(filepath.Join(t.e.taskDir(t.id), recordFile)) // a sweep skips recorded tasks
	}
	return err
}

// shutdownTime is how long a task may outlive its runner and still count as shutting down. An init
// such as s6 kills all processes just before it exits.
const shutdownTime = 10 * time.Second

// followFirst runs the health checks of a task whose program is process 1. If the task lives on
// without its runner, it is reported as unhealthy, because it would otherwise run unchecked.
func (t *task) followFirst(ctx context.Context, f func(executor.Health)) error {
	var last executor.HealthState
	err := health.Follow(ctx, t.e.taskDir(t.id), func(h executor.Health) {
		last = h.State
		f(h)
	})
	if err != nil || last == executor.HealthUnchecked || last == executor.HealthUnhealthy {
		return err
	}
	within, cancel := context.WithTimeout(ctx, shutdownTime)
	defer cancel()
	_ = executor.Await(within, t.done)
	t.mu.Lock()
	stopping := !t.record.StopBy.IsZero()
	t.mu.Unlock()
	if ctx.Err() == nil && !stopping && t.isAlive() {
		f(executor.Health{State: executor.HealthUnhealthy, Failure: "the health check could not run: " + gate.RunnerName + " has been killed"})
	}
	return nil
}
