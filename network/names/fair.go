package names

import (
	"sync"
	"time"
)

// pool is a resource of size units that all tasks share.
type pool struct {
	size int

	mu   sync.Mutex // guards used, and claim.held of all claims on the pool
	used int
}

// claim is one task's share of a pool.
type claim struct {
	pool *pool
	held int
}

// take acquires one unit for the task and reports whether it succeeded. It fails if the task
// already holds more than a sixteenth of the free units. This leaves units for other tasks even if
// many tasks take all they can. A task that holds no unit always gets one.
func (c *claim) take() bool {
	c.pool.mu.Lock()
	defer c.pool.mu.Unlock()
	if c.held > max(0, c.pool.size-c.pool.used)/16 {
		return false
	}
	c.held++
	c.pool.used++
	return true
}

func (c *claim) give() {
	c.pool.mu.Lock()
	defer c.pool.mu.Unlock()
	c.held--
	c.pool.used--
}

// pace is a rate limiter. After an initial burst, it allows work for half of the elapsed time.
type pace struct {
	mu   sync.Mutex // guards paid
	paid time.Time  // the next work must wait until this time; a second of work adds two seconds
}

// done records work that took d, and returns how long the caller must pause.
func (p *pace) done(d time.Duration, now time.Time) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if full := now.Add(-burst); p.paid.Before(full) {
		p.paid = full
	}
	p.paid = p.paid.Add(2 * d)
	if rest := p.paid.Sub(now); rest > time.Millisecond { // a shorter pause is not worth a timer
		return rest
	}
	return 0
}
