package reads

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"warden/api"
	"warden/control/internal/core"
	"warden/internal/clients/browse"
	"warden/store"
)

// statesInterval is the time between two questions to the leader. The states of nodes are in the
// leader's memory and not in the log, so a detailed stream of events must poll them. The stream can
// miss a state that lasts less than the interval, and has no past states.
const statesInterval = time.Second

// statePolls lets all streams of one caller share their questions to the leader. The zero value is
// ready for use.
type statePolls struct {
	mu       sync.Mutex // guards byCaller, and the field streams of each poll
	byCaller map[string]*statePoll
}

type statePoll struct {
	streams int

	mu     sync.Mutex // guards the following, and is held while the leader is asked
	asked  time.Time
	states map[string]*api.NodeState // by node ID; nil if no leader answered; never changed
}

// stateWatch turns the changes of the nodes' states into events for one stream.
type stateWatch struct {
	call *core.Call
	poll *statePoll
	told map[string]*api.NodeState // nil until a leader has answered
	due  time.Time
}

// watchStates returns a watch that starts at the current states, and the function that ends it. The
// watch is nil if the request does not ask for states.
func watchStates(ctx context.Context, s *core.Call, r *api.EventsRequest, kinds []api.Kind) (*stateWatch, func()) {
	if !r.Detailed || !slices.Contains(kinds, api.Kind_KIND_NODE) {
		return nil, func() {}
	}
	polls, caller := core.Kept[statePolls](s), s.Actor.Kind+":"+s.Actor.Id
	polls.mu.Lock()
	if polls.byCaller == nil {
		polls.byCaller = map[string]*statePoll{}
	}
	if polls.byCaller[caller] == nil {
		polls.byCaller[caller] = &statePoll{}
	}
	w := &stateWatch{call: s, poll: polls.byCaller[caller]}
	w.poll.streams++
	polls.mu.Unlock()
	w.events(ctx, s.Seen())
	return w, func() {
		polls.mu.Lock()
		defer polls.mu.Unlock()
		if w.poll.streams--; w.poll.streams == 0 {
			delete(polls.byCaller, caller)
		}
	}
}

// next is like changes.Next, but returns no changes when the states are due.
func (w *stateWatch) next(ctx context.Context, changes *store.Watcher) (store.Changes, error) {
	if w == nil {
		return changes.Next(ctx)
	}
	wait, cancel := context.WithDeadline(ctx, w.due)
	defer cancel()
	ch, err := changes.Next(wait)
	if wait.Err() != nil && ctx.Err() == nil {
		return ch, nil
	}
	return ch, err
}

// events returns an event for each node of the view whose state has changed, if the states are due.
func (w *stateWatch) events(ctx context.Context, v *store.View) (events []*api.Event) {
	if w == nil || time.Now().Before(w.due) {
		return nil
	}
	states := w.poll.current(ctx, w.call, v)
	w.due = time.Now().Add(statesInterval)
	if states == nil {
		return nil
	}
	if w.told != nil {
		for _, n := range v.Nodes() {
			was := cmp.Or(w.told[n.Id], &api.NodeState{}) // The state of a new node is unknown.
			if changes := api.StateChanges(was, states[n.Id]); len(changes) > 0 {
				events = append(events, &api.Event{TimeNs: time.Now().UnixNano(), Index: v.Index(),
					Kind: api.Kind_KIND_NODE, Id: n.Id, Name: n.Hostname, Action: "update", Changes: changes})
			}
		}
	}
	w.told = states
	return events
}

// current returns the states of the view's nodes, which are at most statesInterval old.
func (p *statePoll) current(ctx context.Context, s *core.Call, v *store.View) map[string]*api.NodeState {
	p.mu.Lock()
	defer p.mu.Unlock()
	if time.Since(p.asked) >= statesInterval {
		p.states = nil
		if s.Store.Leader() != "" {
			if states, err := s.NodeStates(ctx, v); err == nil {
				p.states = browse.StatesByID(states)
			}
		}
		p.asked = time.Now()
	}
	return p.states
}
