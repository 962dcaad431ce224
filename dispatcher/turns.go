package dispatcher

import (
	"context"
	"time"
)

// turns limits how many sessions do one kind of work at once. One change can give work to thousands
// of sessions. If all of them ran, raft's heartbeats would wait behind them, and the managers would
// hold an election. A turn ends by itself, which limits how long slow nodes delay others. Safe for
// concurrent use.
type turns struct {
	slots   chan struct{}
	longest time.Duration
}

func newTurns(atOnce int, longest time.Duration) turns {
	return turns{make(chan struct{}, atOnce), longest}
}

// await waits for a turn, or until ctx ends. The turn lasts until ctx ends, but at
// most for t.longest.
func (t turns) await(ctx context.Context) {
	select {
	case t.slots <- struct{}{}:
		turn, end := context.WithTimeout(ctx, t.longest)
		context.AfterFunc(turn, func() { end(); <-t.slots })
	case <-ctx.Done():
	}
}
