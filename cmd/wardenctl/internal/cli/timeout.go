package cli

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
)

// WithTimeout applies --timeout. For a command that may ask a signer, the deadline can be paused.
func (c *Run) WithTimeout(cmd *cobra.Command) (context.Context, context.CancelFunc) {
	if cmd.Flags().Lookup("yes") == nil {
		return context.WithTimeout(cmd.Context(), c.Timeout)
	}
	return c.WithPauses(cmd.Context())
}

// WithPauses returns a context that ends after --timeout, not counting the time for which
// c.Signing.Deadline is paused.
func (c *Run) WithPauses(ctx context.Context) (context.Context, context.CancelFunc) {
	ends, cancel := context.WithCancelCause(ctx)
	p := &pausable{Context: ctx, ends: ends, timer: time.AfterFunc(c.Timeout, func() { cancel(context.DeadlineExceeded) })}
	p.at.Store(new(time.Now().Add(c.Timeout)))
	c.Signing.Deadline = p
	return p, func() { p.timer.Stop(); cancel(nil) }
}

// pausable is a context whose deadline moves by the time that a person takes to answer.
type pausable struct {
	// Context is the parent. If pausable embedded the field ends instead, package context would
	// find that context through Value. Derived contexts would then report Canceled in place of
	// DeadlineExceeded.
	context.Context
	ends  context.Context
	timer *time.Timer
	at    atomic.Pointer[time.Time] // nil during a pause
}

// Deadline implements context.Context.
func (p *pausable) Deadline() (time.Time, bool) {
	if at := p.at.Load(); at != nil {
		return *at, true
	}
	return time.Time{}, false
}

// Done implements context.Context.
func (p *pausable) Done() <-chan struct{} { return p.ends.Done() }

// Err implements context.Context.
func (p *pausable) Err() error {
	err := p.ends.Err()
	if err != nil && context.Cause(p.ends) == context.DeadlineExceeded {
		return context.DeadlineExceeded
	}
	return err
}

// Pause stops the clock until resume is called. p may be nil.
func (p *pausable) Pause() (resume func()) {
	if p == nil || !p.timer.Stop() {
		return func() {}
	}
	left := time.Until(*p.at.Swap(nil))
	return func() {
		p.at.Store(new(time.Now().Add(left)))
		p.timer.Reset(left)
	}
}
