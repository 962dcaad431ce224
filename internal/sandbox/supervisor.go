package sandbox

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"warden"
	"warden/internal/chans"
)

// A child is steady once it has worked for pauseMax. The pause before a child is replaced doubles
// with each child that was not steady. After failuresMax failures in a row, Faults reports them.
const (
	pauseMin    = 50 * time.Millisecond
	pauseMax    = 10 * time.Second
	failuresMax = 5
)

// Timing holds the periods of a Supervisor. A zero field stands for its default.
type Timing struct {
	Probe  time.Duration // how often the child must show that it still answers; 5 s
	Answer time.Duration // a child that takes longer to answer is replaced; 15 s
	Idle   time.Duration // how long a child stays when it is not needed; a minute
}

// Work is what a Supervisor needs from its owner. One goroutine calls the functions.
type Work struct {
	// Needed reports whether a child should run.
	Needed func() bool
	// Feed sends the child what it has yet to learn. An error has the child replaced.
	Feed func(*Child) error
	// Forget records that the child has ended, so that Feed sends everything to the next one.
	Forget func()
}

// A Supervisor keeps a child running while it is needed, and replaces one that ends, hangs or
// floods. Safe for concurrent use.
type Supervisor struct {
	program *Program
	log     *slog.Logger
	timing  Timing
	work    Work

	woken    chan struct{}
	cancel   context.CancelFunc
	done     chan struct{} // closed when run has returned
	failures int           // since a child was steady; only run uses it

	mu      sync.Mutex   // guards waiting
	waiting []chan error // one for each call of Sync
}

// Supervise returns a running supervisor. The caller must stop it.
func Supervise(p *Program, log *slog.Logger, t Timing, w Work) *Supervisor {
	t = Timing{Probe: cmp.Or(t.Probe, 5*time.Second), Answer: cmp.Or(t.Answer, answerTime), Idle: cmp.Or(t.Idle, time.Minute)}
	ctx, cancel := context.WithCancel(context.Background())
	s := &Supervisor{program: p, log: log, timing: t, work: w, woken: make(chan struct{}, 1), cancel: cancel, done: make(chan struct{})}
	go s.run(ctx) // ends with Stop
	return s
}

// Wake tells the supervisor that the work has changed. It does not block.
func (s *Supervisor) Wake() { chans.Notify(s.woken) }

// Sync is like Wake, but waits until a child has been fed, no child is needed, or the supervisor
// has stopped. It fails if ctx ends, if no child can start, or if children keep failing.
func (s *Supervisor) Sync(ctx context.Context) error {
	fed := make(chan error, 1)
	s.mu.Lock()
	s.waiting = append(s.waiting, fed)
	s.mu.Unlock()
	s.Wake()
	select {
	case err := <-fed:
		return err
	case <-s.done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// waiters returns a function that ends the calls of Sync that have begun so far.
func (s *Supervisor) waiters() (release func(error)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := len(s.waiting)
	return func(err error) {
		s.mu.Lock()
		defer s.mu.Unlock()
		for _, fed := range s.waiting[:n] {
			fed <- err
		}
		s.waiting = s.waiting[n:]
	}
}

// Stop returns when the child has ended. The caller must hold no lock that the Work takes.
func (s *Supervisor) Stop() {
	s.cancel()
	<-s.done
}

func (s *Supervisor) run(ctx context.Context) {
	defer close(s.done)
	defer s.clearFailures()
	for ctx.Err() == nil {
		if release := s.waiters(); !s.work.Needed() {
			s.clearFailures()
			release(nil)
			select {
			case <-s.woken:
			case <-ctx.Done():
			}
			continue
		}
		c, err := s.program.Start(Options{})
		if err == nil {
			err = s.keep(ctx, c)
			if end := c.Stop(); err != nil {
				err = fmt.Errorf("%w (%v)", err, end)
			}
			s.work.Forget()
		}
		if err != nil && ctx.Err() == nil {
			s.fail(err, c != nil)
			warden.Sleep(ctx, min(pauseMin<<min(s.failures-1, 10), pauseMax))
		}
	}
}

// fail records that a child has failed, or could not start.
func (s *Supervisor) fail(err error, started bool) {
	process := "the process of " + s.program.Kind.Name
	s.log.Warn(process+" failed, and will be replaced", "error", err)
	s.failures++
	switch {
	case !started:
		err = warden.Errorf(warden.CodeUnavailable, "", "%s cannot start: %v", process, err)
	case s.failures >= failuresMax:
		err = warden.Errorf(warden.CodeUnavailable, "", "%s keeps failing: %v", process, err)
	default:
		return
	}
	if s.failures == failuresMax { // A text that stays the same causes no further reports.
		setFault(s, err)
	}
	s.waiters()(err)
}

func (s *Supervisor) clearFailures() {
	s.failures = 0
	setFault(s, nil)
}

// keep feeds and probes a child. It returns nil when the child has been idle for long enough.
func (s *Supervisor) keep(ctx context.Context, c *Child) error {
	defer context.AfterFunc(ctx, c.Close)()
	c.Timeout = s.timing.Answer
	probes := time.NewTicker(s.timing.Probe)
	defer probes.Stop()
	began, lastNeeded := time.Now(), time.Now()
	for s.Wake(); ; {
		select {
		case <-s.woken:
			release := s.waiters()
			if err := s.work.Feed(c); err != nil {
				return err
			}
			release(nil)
			if s.work.Needed() {
				lastNeeded = time.Now()
			}
		case <-probes.C:
			if s.work.Needed() {
				lastNeeded = time.Now()
			} else if time.Since(lastNeeded) >= s.timing.Idle {
				return nil
			}
			if err := c.Probe(); err != nil {
				return err
			}
			if time.Since(began) > pauseMax {
				s.clearFailures()
			}
		case <-c.Exited():
			return errors.New("the process has ended")
		case <-ctx.Done():
			return nil
		}
	}
}
