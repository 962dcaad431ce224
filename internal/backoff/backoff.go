// Package backoff spaces out the pulls of a node after a registry has failed. All tasks and images
// share one pause for each registry and login. The caller decides what counts as a failure.
//
// If the registry limits pulls, all its images wait as long as Retry-After says, up to an hour. If
// it is unreachable, the failed images wait for a time that doubles up to a minute. If a Docker
// Engine fails for another reason, such as a full disk, the pause doubles from 30 seconds to 10
// minutes. While the daemon's own test downloads fail too, executor/docker lets the engine pull
// only every 30 minutes. A task waits for pauses as long as [Patience] allows.
//
// Invariants:
//   - While a registry's limit lasts, no pull reaches that registry.
//   - Without a limit, an image that has not failed never waits.
//   - The images that have failed share one attempt for each pause, and the success of any of them
//     ends the pause for all.
package backoff

import (
	"context"
	"errors"
	"maps"
	"sync"
	"time"

	"warden"
)

// A pause doubles with each failure, from its first value to its maximum.
const (
	pauseFirst = 500 * time.Millisecond
	pauseMax   = time.Minute
	// Docker Hub allows an address 100 anonymous pulls in six hours. costlyMax spends 36 of them.
	costlyFirst = 30 * time.Second
	costlyMax   = 10 * time.Minute
)

const (
	afterMax = time.Hour // the longest Retry-After, so that a wrong header needs no restart
	// wantedFor is how long an image keeps its place in the queue after a task has asked for it. It
	// is longer than warden.RestartDelayMax.
	wantedFor = 5 * time.Minute
	keptFor   = afterMax // how long the failure of an image is remembered after the last request
)

// Patience is how long the start of a task waits for pauses to end. The start occupies one of the
// node's few slots meanwhile, so it fails at once if the pause is longer.
const Patience = 8 * time.Second

// Failure marks an error after which the node pauses. It keeps the error's text, code and hint.
type Failure struct {
	Err error
	// Limit means that the registry has asked the node to slow down, for at least After. Pulls of
	// other images then fail with Err too.
	Limit bool
	After time.Duration
	// Costly means that each attempt counts against the registry's quota.
	Costly bool
	// Retry lets the same call of Do try again after the pause.
	Retry bool
}

func (f *Failure) Error() string { return f.Err.Error() }
func (f *Failure) Unwrap() error { return f.Err }

// Pull describes a call of Do.
type Pull struct {
	Registry string
	User     string // registries count the pulls of each login on their own
	Image    string
	Patience time.Duration // how long Do may wait in total
}

type account struct{ registry, user string }

// Registries holds the pauses of a node. The zero value is ready, and safe for concurrent use.
type Registries struct {
	mu      sync.Mutex // guards failing and all that it points to
	failing map[account]*registry
}

// registry is the state of a registry that has failed.
type registry struct {
	failures int       // attempts that overlap count once
	since    time.Time // the start of the pause: the last failure, or the last attempt after one
	limit    error     // why no pull goes out before until
	until    time.Time
	images   map[string]*image // those that have failed
}

type image struct {
	err           error
	costly        bool
	failed, asked time.Time
}

// Do calls try when the pause of the pull's registry is over. If the pause outlasts the pull's
// patience, Do returns the error that caused the pause, and says how long the pause lasts.
func (r *Registries) Do(ctx context.Context, p Pull, try func() error) error {
	for patience := p.Patience; ; {
		wait, failures, why := r.admit(p)
		if wait > patience {
			return warden.Hint(warden.Errorf(warden.CodeOf(why), "", "%w; the next attempt is in %s at the earliest",
				why, (wait+time.Second-1).Truncate(time.Second)), warden.HintOf(why))
		}
		if wait > 0 {
			if patience -= wait; !warden.Sleep(ctx, wait) {
				return ctx.Err()
			}
			continue
		}
		err := try()
		if ctx.Err() != nil {
			return err
		}
		f, _ := errors.AsType[*Failure](err)
		if r.record(p, failures, f, err); f == nil || !f.Retry {
			return err
		}
	}
}

// admit returns how long a pull must wait, and why. If the pull may go ahead, admit returns the
// registry's number of failures for record.
func (r *Registries) admit(p Pull) (wait time.Duration, failures int, why error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	r.expire(now)
	g := r.failing[account{p.Registry, p.User}]
	if g == nil {
		return 0, 0, nil
	}
	wait, why = g.until.Sub(now), g.limit
	if i := g.images[p.Image]; i != nil {
		i.asked = now
		pause := g.pause(i.costly)
		// Images take turns, so that a broken image with many tasks cannot take every attempt. The
		// other images wait until the task of the next image has had time to restart.
		if !g.isNext(i, now) {
			pause += min(2*pause, warden.RestartDelayMax)
		}
		if own := g.since.Add(pause).Sub(now); own > wait {
			wait, why = own, i.err
		}
		if wait <= 0 {
			g.since = now
		}
	}
	return wait, g.failures, why
}

// record stores the outcome of an attempt that began after the given number of failures. f is the
// Failure in err, or nil.
func (r *Registries) record(p Pull, failures int, f *Failure, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	key, now := account{p.Registry, p.User}, time.Now()
	g := r.failing[key]
	if f == nil {
		if g != nil && g.images[p.Image] != nil {
			// A download that began before the latest failure proves nothing about that failure.
			if delete(g.images, p.Image); err == nil && failures == g.failures && !now.Before(g.until) {
				delete(r.failing, key)
			}
		}
		return
	}
	if g == nil {
		if r.failing == nil {
			r.failing = map[account]*registry{}
		}
		g = &registry{images: map[string]*image{}}
		r.failing[key] = g
	}
	if failures >= g.failures {
		g.failures++
	}
	g.since, g.images[p.Image] = now, &image{err: err, costly: f.Costly, failed: now, asked: now}
	if until := now.Add(max(g.pause(false), min(f.After, afterMax))); f.Limit && until.After(g.until) {
		g.limit, g.until = f.Err, until
	}
}

// Forget ends the pause of the images whose last error wraps cause. Call it when the cause is gone.
func (r *Registries) Forget(cause error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, g := range r.failing {
		maps.DeleteFunc(g.images, func(_ string, i *image) bool { return errors.Is(i.err, cause) })
	}
}

// expire drops the failures that no longer matter. The caller must hold mu.
func (r *Registries) expire(now time.Time) {
	maps.DeleteFunc(r.failing, func(_ account, g *registry) bool {
		maps.DeleteFunc(g.images, func(_ string, i *image) bool { return now.Sub(i.asked) > keptFor })
		return len(g.images) == 0 && now.After(g.until)
	})
}

func (g *registry) pause(costly bool) time.Duration {
	doublings := min(g.failures-1, 16) // more would overflow
	if costly {
		return min(costlyFirst<<doublings, costlyMax)
	}
	return min(pauseFirst<<doublings, pauseMax)
}

// isNext reports whether no image that tasks still want has waited longer than i.
func (g *registry) isNext(i *image, now time.Time) bool {
	for _, other := range g.images {
		if other.failed.Before(i.failed) && now.Sub(other.asked) < wantedFor {
			return false
		}
	}
	return true
}
