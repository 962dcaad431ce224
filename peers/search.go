package peers

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"warden"
	"warden/api"
)

// headStart is how long a search waits for the likeliest manager before it asks all the others.
const headStart = 100 * time.Millisecond

// An attempt asks one manager for the node, and returns gRPC's errors unconverted. It calls win
// before it hands anything to the caller. win returns true to only one attempt of a search, and
// ends the contexts of the others.
type attempt func(ctx context.Context, manager string, win func() bool) error

// A doubtful error may come from a manager that lacks the session, so it wins no search.
type doubtful struct{ error }

func (d doubtful) Unwrap() error { return d.error }

// search finds the manager that has a node's session. It begins with the manager claimed, or else
// with this one. The attempts run side by side, so a manager that hangs delays the winner by
// headStart at most.
//
// search returns the result of the attempt that wins. An attempt also wins by ending with an answer
// or a timeout. Without a winner, search waits for all attempts or for ctx, because a slow manager
// may have the session. If asksAgain is true, it meanwhile repeats the attempts that have ended,
// with growing pauses, and so finds a node that reconnects.
func (p *Peers) search(ctx context.Context, claimed string, asksAgain bool, try attempt) error {
	managers := p.managersFrom(cmp.Or(claimed, p.self.NodeID))
	decided, decide := context.WithCancel(context.Background())
	defer decide()
	var first sync.Once
	type result struct {
		manager string
		err     error
		hasWon  bool
	}
	ended, running := make(chan result, len(managers)), 0
	start := func(managers []string) {
		if decided.Err() != nil {
			return
		}
		running += len(managers)
		for _, manager := range managers {
			go func() { // ends with try
				ctx, cancel := context.WithCancel(ctx)
				defer cancel()
				r, spare := result{manager: manager}, context.AfterFunc(decided, cancel)
				win := func() bool {
					first.Do(func() { r.hasWon = true; spare(); decide() })
					return r.hasWon
				}
				err := try(ctx, manager, win)
				if r.err = api.FromError(err); isAnswer(err) || warden.CodeOf(r.err) == warden.CodeTimeout {
					win()
				}
				ended <- r
			}()
		}
	}
	start(managers[:1])
	var missed []string
	latest := map[string]error{} // by manager
	for unasked, pause, due := managers[1:], headStart, time.After(headStart); running > 0; unasked = nil {
		select {
		case r := <-ended:
			if running--; r.hasWon {
				return r.err
			}
			missed, latest[r.manager] = append(missed, r.manager), r.err
		case <-due:
			if asksAgain && decided.Err() == nil {
				start(missed)
				missed, pause = nil, min(4*pause, time.Minute)
				due = time.After(pause)
			}
		}
		start(unasked)
	}
	for _, manager := range managers {
		// Any other error tells the operator more than "no session".
		if warden.CodeOf(latest[manager]) != warden.CodeUnavailable {
			return latest[manager]
		}
	}
	return latest[managers[len(managers)-1]]
}

// managersFrom returns the IDs of all managers, beginning with first.
func (p *Peers) managersFrom(first string) []string {
	all := slices.Compact([]string{first, p.self.NodeID})
	for _, m := range List(p.store.View()).Managers {
		if !slices.Contains(all, m.NodeId) {
			all = append(all, m.NodeId)
		}
	}
	return all
}

// isAnswer reports whether the result of an attempt comes from the node or from its manager.
func isAnswer(err error) bool {
	code := warden.CodeOf(api.FromError(err))
	_, isDoubtful := err.(doubtful)
	return !isDoubtful && code != warden.CodeUnavailable && code != warden.CodeTimeout
}

// A nodeCall is a call to a node that has one reply.
type nodeCall[T any] struct {
	own   func(context.Context) (T, error)                 // makes the call through this manager
	relay func(context.Context, api.PeerClient) (T, error) // makes it through another manager
	// gets each reply but the first; may be nil
	discard func(T)
}

func (c nodeCall[T]) through(ctx context.Context, p *Peers, manager string) (none T, err error) {
	if manager == p.self.NodeID {
		return c.own(ctx)
	}
	client, err := p.Client(manager)
	if err != nil {
		return none, err
	}
	return c.relay(ctx, client)
}

// ask returns the node's first reply. The node may get the call through several managers.
func (c nodeCall[T]) ask(ctx context.Context, p *Peers, claimed string) (reply T, err error) {
	err = p.search(ctx, claimed, false, func(ctx context.Context, manager string, win func() bool) error {
		got, err := c.through(ctx, p, manager)
		if err == nil && win() {
			reply = got
		} else if err == nil && c.discard != nil {
			c.discard(got)
		}
		return err
	})
	return reply, err
}

// askOnce is ask for a call that deletes something. A manager that hangs could pass such a call on
// much later. So the search asks for the node's usage, which changes nothing, and only one manager
// that has answered gets the call.
//
// This manager is asked with the call itself. The managers take turns, and the search goes on only
// if this one reports no session. A session that ends during the call looks the same, so the node
// may then get the call again at once. The repeat arrives before the caller gets its answer, so it
// cannot delete what the caller creates later.
func (c nodeCall[T]) askOnce(ctx context.Context, p *Peers, claimed, nodeID string) (reply T, err error) {
	var turn sync.Mutex // held during the call; guards called
	called := false
	err = p.search(ctx, claimed, false, func(ctx context.Context, manager string, win func() bool) error {
		isOther := manager != p.self.NodeID
		if isOther {
			_, err := nodeCall[*api.NodeUsage]{relay: relayUsage(nodeID)}.through(ctx, p, manager)
			if warden.CodeOf(api.FromError(err)) == warden.CodeUnavailable {
				return err
			}
		}
		turn.Lock()
		defer turn.Unlock()
		if called {
			return context.Canceled
		}
		got, err := c.through(ctx, p, manager)
		called = isOther || warden.CodeOf(api.FromError(err)) != warden.CodeUnavailable
		if called && win() {
			reply = got
		}
		return err
	})
	return reply, err
}

// unreached gives timeouts and CodeUnavailable the same code and text.
func unreached(err error) error {
	if isAnswer(err) {
		return err
	}
	return warden.Errorf(warden.CodeUnavailable, "", "no manager can reach the node")
}
