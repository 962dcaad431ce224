package dashboard

import (
	"context"
	"errors"
	"sync"
	"time"

	"warden"
	"warden/api"
	"warden/policy"
)

// The pace of a subscriber.
const (
	// After a pass of reads, the subscriber rests restFactor times as long as the pass took, within
	// restMin and idlePass. Events that arrive meanwhile share the next pass.
	restFactor = 10
	restMin    = 250 * time.Millisecond
	// idlePass is the time between passes without events. Such a pass reads what has no events,
	// and notices a manager that hangs.
	idlePass = 5 * time.Second
	// overdue is how long a pass may take before the page is told that its rows are stale.
	overdue = 5 * time.Second
	// callMax is above the 10 s that a manager waits for a leader, and above the time for a long
	// list.
	callMax = time.Minute

	// The pause before a new attempt doubles between these bounds. Managers record each refused key
	// in the audit log, so attempts after a refusal are rare.
	retryMin, retryMax     = 250 * time.Millisecond, 5 * time.Second
	refusedMin, refusedMax = time.Minute, time.Hour
)

// errAgain ends an attempt whose records must all be read again, although nothing is wrong.
var errAgain = errors.New("the manager or the operator's grants have changed")

// subscriber keeps the board's picture current. One goroutine uses it.
type subscriber struct {
	Config
	board *board
}

// run follows the cluster until ctx ends. It starts again after each failure, and pauses while no
// page is open.
func (f *subscriber) run(ctx context.Context) {
	var retry, refused time.Duration
	for ctx.Err() == nil {
		if f.board.deserted() {
			f.board.show(link{State: linkConnecting}, nil)
			f.awaitPage(ctx, refusedMax)
			continue
		}
		began := time.Now()
		admitted, err := f.attempt(ctx)
		if admitted {
			refused = 0
		}
		if time.Since(began) > retryMax {
			retry = 0
		}
		retry = min(max(retryMin, 2*retry), retryMax)
		if err != nil && !errors.Is(err, errAgain) {
			explaining, cancel := context.WithTimeout(ctx, overdue)
			err = f.Explain(explaining, err)
			cancel()
			if !admitted && isRefusal(err) {
				f.board.show(linkOf(linkDenied, err), nil)
				refused = min(max(refusedMin, 2*refused), refusedMax)
				f.awaitPage(ctx, refused)
				continue
			}
			f.showStale(err)
		}
		warden.Sleep(ctx, retry)
	}
}

// awaitPage waits until a page opens or is reloaded, for at most the given time.
func (f *subscriber) awaitPage(ctx context.Context, most time.Duration) {
	select {
	case <-f.board.opened: // an earlier page
		if p, _ := f.board.current(); p.link.State == linkConnecting {
			return
		}
	default:
	}
	select {
	case <-f.board.opened:
	case <-time.After(most):
	case <-ctx.Done():
	}
}

// isRefusal reports whether err says that the caller has no access to the cluster.
func isRefusal(err error) bool {
	switch warden.CodeOf(err) {
	case warden.CodeDenied, warden.CodeExpired, warden.CodeRevoked, warden.CodeWrongKey, warden.CodeWrongCluster, warden.CodeNotFound:
		return true
	}
	return false
}

func linkOf(state string, err error) link {
	return link{State: state, Text: err.Error(), Hint: warden.HintOf(err)}
}

// showStale keeps the rows, and says why they may be out of date.
func (f *subscriber) showStale(err error) {
	p, _ := f.board.current()
	s := p.scene
	// Only a manager's own socket says that the manager is locked.
	if locked := warden.CodeOf(err) == warden.CodeLocked; s != nil && s.locked != locked {
		s = new(*s)
		s.locked = locked
	}
	f.board.show(linkOf(linkStale, err), s)
}

// attempt reads all records from one manager, and then follows their changes until a call fails or
// no page is open. admitted reports whether the caller had the right to view.
func (f *subscriber) attempt(ctx context.Context) (admitted bool, err error) {
	var receiving sync.WaitGroup
	defer receiving.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	r := &reader{control: f.Control}
	if err := f.patiently(func() error { return r.readCaller(ctx) }); err != nil {
		return false, err
	}
	// Asking the policy here leaves no refusal in the audit log.
	if err := policy.Permit(r.me.GetName(), r.me.GetGrants(), api.Control_Status_FullMethodName, ""); err != nil {
		return false, err
	}
	if p, _ := f.board.current(); p.scene != nil && !sameSight(p.scene.me, r.me) {
		f.board.show(link{State: linkConnecting}, nil)
	}
	var news *inbox
	if err := f.patiently(func() (err error) {
		if err = r.readCluster(ctx); err == nil {
			news, err = openInbox(ctx, f.Control, &receiving)
		}
		return err
	}); err != nil {
		return true, err
	}
	for c := (changes{all: true}); !f.board.deserted(); {
		began := time.Now()
		if err := f.pass(ctx, r, c); err != nil {
			return true, err
		}
		rest := min(max(restMin, restFactor*time.Since(began)), idlePass)
		if c.all { // The first pass says little about the cost of the next.
			rest = min(rest, time.Second)
		}
		if c, err = news.take(ctx, rest, idlePass); err != nil {
			return true, err
		}
	}
	return true, nil
}

// sameSight reports whether two callers see the same records.
func sameSight(a, b *api.WhoAmIReply) bool {
	return a.GetClusterId() == b.GetClusterId() && a.GetOperatorId() == b.GetOperatorId() && api.SameGrants(a.GetGrants(), b.GetGrants())
}

// pass reads what has changed and shows the result. The rows are live only if a leader confirms
// that the manager's copy is current.
func (f *subscriber) pass(ctx context.Context, r *reader, c changes) error {
	if err := f.patiently(func() error { return r.read(ctx, c) }); err != nil {
		return err
	}
	s := newScene(r.records, f.Config, time.Now())
	if r.status.GetLeaderId() == "" {
		f.board.show(link{State: linkStale, Text: "the managers have no leader, so this is one manager's last copy of the state"}, s)
		// The call waits for a leader. If it fails, a context moves to another manager.
		if err := r.confirm(ctx); err != nil {
			return err
		}
		return errAgain
	}
	if err := f.patiently(func() error { return r.confirm(ctx) }); err != nil {
		return err
	}
	f.board.show(link{State: linkLive}, s)
	return nil
}

// patiently runs calls, and marks live rows as stale if the calls are overdue.
func (f *subscriber) patiently(calls func() error) error {
	done := make(chan error, 1)
	go func() { done <- calls() }() // Each call ends within callMax.
	select {
	case err := <-done:
		return err
	case <-time.After(overdue):
		if p, _ := f.board.current(); p.link.State == linkLive {
			f.showStale(errors.New("the manager is slow to answer"))
		}
		return <-done
	}
}
