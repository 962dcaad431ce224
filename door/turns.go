package door

import (
	"container/list"
	"context"
	"sync"
)

// turns lets as many handshakes use the CPU as there are processors. If hundreds of handshakes are
// ready, the rest wait instead of competing with the manager's other goroutines, which would delay
// heartbeats. Safe for concurrent use.
//
// The order keeps the port working while clients arrive faster than it can serve them. Handshakes
// that the manager has answered come first, so that this work is not lost. The others are served
// oldest first. But in a long queue the oldest are about to be evicted, so the newest come first.
type turns struct {
	mu              sync.Mutex // guards the fields below
	free            int
	answered, fresh list.List // of channels, each closed to give a turn; oldest first
}

// longQueue is the number of waiting handshakes from which the newest is served first.
const longQueue = handshakesMax / 2

// take waits for a turn, or returns the error of ctx.
func (q *turns) take(ctx context.Context, answered bool) error {
	q.mu.Lock()
	if q.free > 0 {
		q.free--
		q.mu.Unlock()
		return nil
	}
	queue, given := &q.fresh, make(chan struct{})
	if answered {
		queue = &q.answered
	}
	place := queue.PushBack(given)
	q.mu.Unlock()
	select {
	case <-given:
		return nil
	case <-ctx.Done():
	}
	q.mu.Lock()
	queue.Remove(place)
	q.mu.Unlock()
	select {
	case <-given: // The turn came before the place was removed.
		q.release()
	default:
	}
	return ctx.Err()
}

// release passes a turn on.
func (q *turns) release() {
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case q.answered.Len() > 0:
		close(q.answered.Remove(q.answered.Front()).(chan struct{}))
	case q.fresh.Len() >= longQueue:
		close(q.fresh.Remove(q.fresh.Back()).(chan struct{}))
	case q.fresh.Len() > 0:
		close(q.fresh.Remove(q.fresh.Front()).(chan struct{}))
	default:
		q.free++
	}
}

// A turn is one handshake's permission to use the CPU. Not safe for concurrent use.
type turn struct {
	ctx      context.Context // the handshake's context
	of       *turns
	held     bool
	answered bool // the manager has written to the client
	favours  int  // turns requested since answered was set
}

// favoursMax keeps a client that sends its reply byte by byte from always coming first.
const favoursMax = 8

// begin waits for a turn. It returns the context's error if the handshake's context ends first.
// The zero turn never waits.
func (t *turn) begin() error {
	if t.held || t.of == nil {
		return nil
	}
	if t.answered {
		t.favours++
	}
	err := t.of.take(t.ctx, t.answered && t.favours <= favoursMax)
	t.held = err == nil
	return err
}

// end releases the turn, if it is held.
func (t *turn) end() {
	if t.held {
		t.held = false
		t.of.release()
	}
}
