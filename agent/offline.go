package agent

import (
	"context"
	"fmt"
	"time"

	"warden/executor"
)

// Offline tracks how long this node has been without contact to a manager, and compares that time
// with the offline limit of its zone. Its state survives a restart of the daemon. Implementations
// are safe for concurrent use.
type Offline interface {
	// Heard records contact with a manager. It does not block.
	Heard()
	// SetLimit sets the offline limit of the node's zone, where 0 means no limit. The limit is on
	// disk when SetLimit returns, unless the disk fails.
	SetLimit(time.Duration)
	// Await blocks until there is a cut other than last, and returns it. It returns an existing cut
	// even if ctx has already ended. It returns nil if ctx ends first.
	Await(ctx context.Context, last *Cut) *Cut
}

// Cut describes a period without contact to a manager that exceeded the offline limit. At is the
// time at which the limit was exceeded.
type Cut struct {
	At    time.Time
	Limit time.Duration
}

// forEver is an Offline without a limit.
type forEver struct{}

func (forEver) Heard()                 {}
func (forEver) SetLimit(time.Duration) {}
func (forEver) Await(ctx context.Context, _ *Cut) *Cut {
	<-ctx.Done()
	return nil
}

// reason returns the error text for a task that was stopped because of the cut.
func (c *Cut) reason() string {
	return fmt.Sprintf("the node had no contact with a manager for longer than %s, the offline limit of its zone", c.Limit)
}

// atOnce is an already cancelled context, for calls that must not block.
var atOnce = func() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}()

// watchOffline ends the tasks at each new cut, until ctx ends.
func (a *Agent) watchOffline(ctx context.Context, last *Cut) {
	for {
		cut := a.cfg.Offline.Await(ctx, last)
		if cut == nil {
			return
		}
		a.cutOff(cut)
		last = cut
	}
}

// cutOff orders all tasks to stop, and wipes the secrets that this node holds for starting tasks.
// It also ends any hanging session, so that the next session sends the secrets again. A nil cut is
// a no-op.
func (a *Agent) cutOff(cut *Cut) {
	if cut == nil {
		return
	}
	ends := 0
	a.mu.Lock()
	for _, t := range a.tasks {
		if !t.stopping && !t.status.GetState().Ended() {
			t.cut = cut
			t.order(false)
			ends++
		}
	}
	for _, s := range []*session{a.session, a.next} {
		if s != nil {
			s.finish()
		}
	}
	a.session, a.next = nil, nil
	a.secrets.keep(nil)
	a.wipeMade()
	a.viewRefusal = errViewCut
	a.mu.Unlock()
	a.ruleView()
	a.cfg.Logger.Warn("reached the offline limit of the zone: this node has had no contact with a manager for too long, so it stops its tasks and wipes their secrets", "limit", cut.Limit, "tasks", ends)
}

// hadEnded reports whether the task was told to stop because of a cut, but had already exited while
// no daemon supervised it.
func (t *task) hadEnded() bool {
	t.a.mu.Lock()
	cut := t.cut
	t.a.mu.Unlock()
	if cut == nil {
		return false
	}
	_, err := t.exec.Wait(atOnce)
	return err == nil
}

// endedByCut reports whether the task exited after the node was cut off, which means that an
// earlier daemon stopped it because of the cut.
func (t *task) endedByCut(exit executor.Exit) bool {
	t.a.mu.Lock()
	defer t.a.mu.Unlock()
	return t.cut != nil && exit.Error == "" && !exit.At.Before(t.cut.At)
}
