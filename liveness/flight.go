package liveness

import (
	"context"
	"sync"
)

// flight lets concurrent callers share one run of a function. Unlike with singleflight, a caller
// only gets the result of a run that began after its call. Runs never overlap. Many nodes that dial
// at once, or guess tokens, thus cause one request to the leader instead of one each. The zero
// value is ready to use.
type flight struct {
	mu      sync.Mutex // guards all below; not held while f runs
	running bool
	next    *run // the run that has not begun yet; nil if nobody waits for one
}

type run struct {
	done chan struct{}
	err  error // valid once done is closed
}

// join returns the result of a run of f that began after this call. All callers must pass the same
// f, and f must have its own timeout.
func (fl *flight) join(ctx context.Context, f func() error) error {
	fl.mu.Lock()
	r := fl.next
	if r == nil {
		r = &run{done: make(chan struct{})}
		fl.next = r
		if !fl.running {
			fl.running = true
			go fl.fly(f) // ends when no further run is requested
		}
	}
	fl.mu.Unlock()
	select {
	case <-r.done:
		return r.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (fl *flight) fly(f func() error) {
	for {
		fl.mu.Lock()
		r := fl.next
		fl.next = nil
		if r == nil {
			fl.running = false
			fl.mu.Unlock()
			return
		}
		fl.mu.Unlock()
		r.err = f()
		close(r.done)
	}
}
