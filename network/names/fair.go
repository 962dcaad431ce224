package names

import (
	"sync"
	"time"
)

// pool is a resource that all tasks share. There are size of it.
type pool struct {
	size int

	mu   sync.Mutex // guards used, and held of all claims
	used int
}

// claim is the part of a pool that one task has.
type claim struct {
	pool *pool
	held int
}

// take takes one for the task, unless the task already has more than a sixteenth of what is left. So something is left for the other tasks, even if
// many take as much as they can, and a task that has none gets one.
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

// pace limits work to half of the time, after a burst.
type pace struct {
	mu   sync.Mutex // guards paid
	paid time.Time  // until when the next work has to wait: each second of work costs two
}

// done notes work that took d, and returns how long to rest before the next.
func (p *pace) done(d time.Duration, now time.Time) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if full := now.Add(-burst); p.paid.Before(full) {
		p.paid = full
	}
	p.paid = p.paid.Add(2 * d)
	if rest := p.paid.Sub(now); rest > time.Millisecond { // less is not worth a timer
		return rest
	}
	return 0
}
