package peers

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"warden"
	"warden/api"
)

// headStart is how long a search waits for the likeliest manager before it asks all the others.
const headStart = 100 * time.Millisecond

// An attempt asks one manager for the node, and returns gRPC's errors unconverted. It calls win
// before it hands anything to the caller. win returns true to only one attempt of a search, and
// ends the contexts of the others.
type attempt func(ctx context.Context, manager string, win func() bool) error

// search finds the manager that has a node's session. It begins with the manager claimed, or else
// with this one. The attempts run side by side, so a manager that hangs costs headStart at most.
//
// search returns the result of the attempt that wins. An attempt also wins by ending with an
// answer. Without a winner, search waits for all attempts, because a slow manager may have the
// session.
func (p *Peers) search(ctx context.Context, claimed string, try attempt) error {
	managers := p.managersFrom(cmp.Or(claimed, p.self.NodeID))
	decided, decide := context.WithCancel(context.Background())
	defer decide()
	var first sync.Once
	errs, wins := make([]error, len(managers)), make([]bool, len(managers))
	ended, missed := make(chan int, len(managers)), make(chan struct{})
	for i, manager := range managers {
		go func() { // ends with try
			if i > 0 {
				select {
				case <-decided.Done():
					return
				case <-missed:
				case <-time.After(headStart):
				}
			}
			ctx, cancel := context.WithCancel(ctx)
			defer cancel()
			spare := context.AfterFunc(decided, cancel)
			win := func() bool {
				first.Do(func() { wins[i] = true; spare(); decide() })
				return wins[i]
			}
			if errs[i] = try(ctx, manager, win); isAnswer(errs[i]) {
				win()
			}
			ended <- i
		}()
	}
	var telling error // says more than that a manager lacks the session
	for range managers {
		i := <-ended
		err := api.FromError(errs[i])
		if wins[i] {
			return err
		}
		if i == 0 {
			close(missed)
		}
		if warden.CodeOf(err) != warden.CodeUnavailable {
			telling = err
		}
	}
	return cmp.Or(telling, api.FromError(errs[len(errs)-1]))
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
	return code != warden.CodeUnavailable && code != warden.CodeTimeout && !lacksCall(err)
}

// lacksCall reports whether the manager is too old for the call. The error of a node that is too
// old has details, because its manager has passed it on.
func lacksCall(err error) bool {
	s := status.Convert(err)
	return s.Code() == codes.Unimplemented && len(s.Details()) == 0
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
	err = p.search(ctx, claimed, func(ctx context.Context, manager string, win func() bool) error {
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
// This manager, and those too old for RelayUsage, are asked with the call itself. They take turns,
// and the search goes on only if they report no session or lack the call.
func (c nodeCall[T]) askOnce(ctx context.Context, p *Peers, claimed, nodeID string) (reply T, err error) {
	var turn sync.Mutex // held during the call; guards called
	called := false
	err = p.search(ctx, claimed, func(ctx context.Context, manager string, win func() bool) error {
		hasSession := false
		if manager != p.self.NodeID {
			_, err := nodeCall[*api.NodeUsage]{relay: relayUsage(nodeID)}.through(ctx, p, manager)
			if warden.CodeOf(api.FromError(err)) == warden.CodeUnavailable {
				return err
			}
			hasSession = !lacksCall(err)
		}
		turn.Lock()
		defer turn.Unlock()
		if called {
			return context.Canceled
		}
		got, err := c.through(ctx, p, manager)
		called = hasSession || warden.CodeOf(api.FromError(err)) != warden.CodeUnavailable && !lacksCall(err)
		if called && win() {
			reply = got
		}
		return err
	})
	return reply, err
}

// unreached gives all errors of a search without an answer the same code and text.
func unreached(err error) error {
	if isAnswer(err) {
		return err
	}
	return warden.Errorf(warden.CodeUnavailable, "", "no manager can reach the node")
}
