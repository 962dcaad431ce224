package agent

import (
	"context"
	"fmt"
	"time"

	"warden/executor"
)

// Offline measures how long this node has heard no manager, against the limit of its zone. What it knows outlives the daemon. Safe for
// concurrent use.
type Offline interface {
	// Heard notes a word of a manager. It does not block.
	Heard()
	// SetLimit takes over the limit of the node's zone; 0: none. It is durable when SetLimit returns, unless the disk fails.
	SetLimit(time.Duration)
	// Await returns a cut that is not last as soon as there is one, also if ctx has ended; nil: ctx has ended before.
	Await(ctx context.Context, last *Cut) *Cut
}

// Cut is a time for which no manager was heard, from when it had lasted longer than the limit.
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

// reason says why a task had to end.
func (c *Cut) reason() string {
	return fmt.Sprintf("the node had no contact with a manager for longer than %s, the offline limit of its zone", c.Limit)
}

// atOnce is a context that has ended, for what is to return at once.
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

// cutOff has all tasks end, and wipes the values that this node holds for tasks to come. A session that hangs is ended: the next one brings
// them again.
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
	a.mu.Unlock()
	a.cfg.Logger.Warn("reached the offline limit of the zone: this node has heard no manager for too long, so it stops its tasks and wipes their secrets", "limit", cut.Limit, "tasks", ends)
}

// hadEnded reports whether the task was told to end because its node was cut off, and had ended before: nobody attended it then.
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

// endedByCut reports whether a task that had ended before did so because its node was cut off already: a former daemon has stopped it.
func (t *task) endedByCut(exit executor.Exit) bool {
	t.a.mu.Lock()
	defer t.a.mu.Unlock()
	return t.cut != nil && exit.Error == "" && !exit.At.Before(t.cut.At)
}
