// Package fairshare divides a resource so that greedy users cannot take all of it. A Pool serves
// the tasks of a node. A Limit and a Pace serve the callers of a manager.
package fairshare

import "sync"

// Pool is a resource of Size units that all tasks share.
type Pool struct {
	Size int

	mu   sync.Mutex // guards used, and Claim.held of all claims on the pool
	used int
}

// Used returns how many units of the pool the tasks hold.
func (p *Pool) Used() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.used
}

// Claim is one task's share of a pool.
type Claim struct {
	Pool *Pool
	Own  int // the task gets this many units before it draws on the pool

	held int
}

// Take acquires one unit for the task and reports whether it succeeded. It fails if the task
// already holds more than a sixteenth of the free units. This leaves units for other tasks even if
// many tasks take all they can. A task that holds no unit of the pool always gets one.
func (c *Claim) Take() bool {
	c.Pool.mu.Lock()
	defer c.Pool.mu.Unlock()
	if c.held-c.Own > max(0, c.Pool.Size-c.Pool.used)/16 {
		return false
	}
	c.held++
	if c.held > c.Own {
		c.Pool.used++
	}
	return true
}

// Give returns one unit.
func (c *Claim) Give() {
	c.Pool.mu.Lock()
	defer c.Pool.mu.Unlock()
	if c.held > c.Own {
		c.Pool.used--
	}
	c.held--
}
