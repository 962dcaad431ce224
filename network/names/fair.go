package names

import (
	"sync"
	"time"
)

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
