package discovery

import (
	"context"
	"time"
)

// headStart is how long First waits for one address before it also tries the next. All addresses
// are under way after spreadMax.
const (
	headStart = 2 * time.Second
	spreadMax = 8 * time.Second
)

// First calls try with the addresses in their order, and returns the first result without an
// error. The calls overlap, so that hosts that never answer cannot keep the caller from a manager.
// An error for which final is true ends the search, too.
//
// If no call succeeds, failures has the errors in the order of the addresses, or only the final
// error. All calls have ended when First returns. addresses must not be empty.
func First[T any](ctx context.Context, addresses []string, try func(ctx context.Context, address string) (T, error), final func(error) bool) (result T, failures []error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results, failures := make([]T, len(addresses)), make([]error, len(addresses))
	ended := make(chan int)
	started, winner, verdict := 0, -1, -1
	for running := 0; ; {
		var next <-chan time.Time
		if i := started; i < len(addresses) && (i == 0 || ctx.Err() == nil) {
			started, running, next = started+1, running+1, time.After(min(headStart, spreadMax/time.Duration(len(addresses))))
			go func() { // ends with ctx
				results[i], failures[i] = try(ctx, addresses[i])
				ended <- i
			}()
		}
		if running == 0 {
			break
		}
		select {
		case <-next:
		case i := <-ended:
			if running--; failures[i] == nil && winner < 0 {
				winner = i
				cancel()
			} else if failures[i] != nil && verdict < 0 && final(failures[i]) {
				verdict = i
				cancel()
			}
		}
	}
	switch {
	case winner >= 0:
		return results[winner], nil
	case verdict >= 0:
		return result, failures[verdict : verdict+1]
	}
	return result, failures[:started]
}
