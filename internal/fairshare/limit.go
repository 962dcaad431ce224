package fairshare

import (
	"context"
	"maps"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"
	"golang.org/x/time/rate"

	"warden"
)

// Limit bounds how many units of a resource each caller holds at a time. A caller that wants more
// queues behind its own earlier requests, and not in front of other callers. Safe for concurrent
// use.
type Limit struct {
	Each  int64 // the most that one caller holds
	Total int64 // the most that all callers hold together, or 0 for no such limit

	mu      sync.Mutex // guards the fields below, and account.users
	all     *semaphore.Weighted
	callers map[string]*account
}

// account exists while its caller holds or awaits units.
type account struct {
	own   *semaphore.Weighted
	users int
}

// Wait acquires n units for the caller, and returns the function that releases them. That function
// may be called more than once. Wait fails only if ctx ends. n must not exceed Each.
func (l *Limit) Wait(ctx context.Context, caller string, n int64) (release func(), err error) {
	release, ok := l.acquire(caller, n, func(w *semaphore.Weighted) bool { return w.Acquire(ctx, n) == nil })
	if !ok {
		return nil, ctx.Err()
	}
	return release, nil
}

// Try is like Wait, but reports false instead of waiting.
func (l *Limit) Try(caller string, n int64) (release func(), ok bool) {
	return l.acquire(caller, n, func(w *semaphore.Weighted) bool { return w.TryAcquire(n) })
}

func (l *Limit) acquire(caller string, n int64, take func(*semaphore.Weighted) bool) (release func(), ok bool) {
	own, all, leave := l.enter(caller)
	if !take(own) {
		leave()
		return nil, false
	}
	if all != nil && !take(all) {
		own.Release(n)
		leave()
		return nil, false
	}
	return sync.OnceFunc(func() {
		if all != nil {
			all.Release(n)
		}
		own.Release(n)
		leave()
	}), true
}

// enter keeps the caller's account until leave is called. all is nil if there is no total.
func (l *Limit) enter(caller string) (own, all *semaphore.Weighted, leave func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.callers == nil {
		if l.callers = map[string]*account{}; l.Total > 0 {
			l.all = semaphore.NewWeighted(l.Total)
		}
	}
	a := l.callers[caller]
	if a == nil {
		a = &account{own: semaphore.NewWeighted(l.Each)}
		l.callers[caller] = a
	}
	a.users++
	return a.own, l.all, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		if a.users--; a.users == 0 {
			delete(l.callers, caller)
		}
	}
}

// Pace limits how fast each caller uses up a resource, such as the processor's time. A caller that
// has been idle gets Burst units at once, and then PerSecond units a second. Safe for concurrent
// use.
type Pace struct {
	Burst, PerSecond int

	mu      sync.Mutex // guards callers
	callers map[string]*rate.Limiter
}

// Spend takes n units, and waits until the caller is within its pace again. It fails only if ctx
// ends. n must not exceed Burst.
func (p *Pace) Spend(ctx context.Context, caller string, n int) error {
	if !warden.Sleep(ctx, p.reserve(caller, n).Delay()) {
		return ctx.Err()
	}
	return nil
}

func (p *Pace) reserve(caller string, n int) *rate.Reservation {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.callers[caller] == nil {
		maps.DeleteFunc(p.callers, func(_ string, l *rate.Limiter) bool { return l.Tokens() >= float64(p.Burst) })
		if p.callers == nil {
			p.callers = map[string]*rate.Limiter{}
		}
		p.callers[caller] = rate.NewLimiter(rate.Limit(p.PerSecond), p.Burst)
	}
	return p.callers[caller].ReserveN(time.Now(), n)
}
