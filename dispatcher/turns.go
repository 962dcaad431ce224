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

// take waits for a turn, or until ctx ends. The turn lasts until end is called, but at most for
// t.longest.
func (t turns) take(ctx context.Context) (end func()) {
	if !t.enter(ctx) {
		return func() {}
	}
	expiry := time.AfterFunc(t.longest, func() { <-t.slots })
	return func() {
		if expiry.Stop() {
			<-t.slots
		}
	}
}

// await is like take, but the turn ends with ctx.
func (t turns) await(ctx context.Context) {
	if t.enter(ctx) {
		turn, cancel := context.WithTimeout(ctx, t.longest)
		context.AfterFunc(turn, func() { cancel(); <-t.slots })
	}
}

// enter waits for a free slot and fills it. It returns false if ctx ends first.
func (t turns) enter(ctx context.Context) bool {
	select {
	case t.slots <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}

const (
	// pushesAtOnce is how many sessions of a zone may send an assignment at once. The same limit
	// applies separately to large network sets.
	pushesAtOnce = 64
	// pushTurn is how long an assignment may hold a turn.
	pushTurn = time.Second
	// setTurn is how long a network set may hold a turn. A send goes on after its turn has expired,
	// so a shorter time would let too many sets share a busy link.
	setTurn = 5 * time.Second
)

// zoneTurns are the turns of one zone. They are separate, so that an order to stop a task does not
// queue behind the network sets of other nodes.
type zoneTurns struct{ assignments, networkSets turns }

// turnsOf returns the turns of a zone. Each zone has its own, so that slow or hostile nodes delay
// no other zone.
func (d *Dispatcher) turnsOf(zone string) zoneTurns {
	d.mu.Lock()
	defer d.mu.Unlock()
	if _, known := d.pushes[zone]; !known {
		d.pushes[zone] = zoneTurns{newTurns(pushesAtOnce, pushTurn), newTurns(pushesAtOnce, setTurn)}
	}
	return d.pushes[zone]
}
