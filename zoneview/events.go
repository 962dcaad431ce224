package zoneview

import (
	"cmp"
	"context"
	"iter"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"warden/api"
)

// eventsMax is how many past events a Copy keeps. All readers share them, so a reader that falls
// further behind costs nothing and gets api.EventResync.
const eventsMax = 4096

// eventKinds lists the kinds whose changes are events. As in Docker, tasks have none.
var eventKinds = []api.Kind{api.Kind_KIND_NODE, api.Kind_KIND_NETWORK, api.Kind_KIND_SERVICE}

// history holds the newest events. Events are numbered from 0.
type history struct {
	first  uint64       // the number of events[0]
	events []*api.Event // only appended to, so readers can use a part without the lock
}

func (h *history) end() uint64 { return h.first + uint64(len(h.events)) }

func (h *history) add(e *api.Event) {
	if h.events = append(h.events, e); len(h.events) > eventsMax {
		h.first, h.events = h.first+1, h.events[1:]
	}
}

// clear drops all events, and skips a number so that each reader notices.
func (h *history) clear() { h.first, h.events = h.end()+1, nil }

// note adds an event for the change from old to line, unless clients would see no change. Either
// line may be nil. The caller holds mu.
func (c *Copy) note(old, line *api.Line, index uint64) {
	either := cmp.Or(line, old)
	key := KeyOf(either)
	if !slices.Contains(eventKinds, key.Kind) {
		return
	}
	e := &api.Event{TimeNs: time.Now().UnixNano(), Index: index, Kind: key.Kind, Id: key.ID, Name: nameOf(either), Action: "update"}
	switch {
	case old == nil:
		e.Action = "create"
	case line == nil:
		e.Action = "remove"
	default:
		e.Changes = append(api.EventChanges(old.Object, line.Object), api.StateChanges(old.Node, line.Node)...)
		if len(e.Changes) == 0 && proto.Equal(old.Object, line.Object) {
			return
		}
	}
	c.history.add(e)
	c.wake()
}

// Events yields the changes of services, nodes and networks until ctx or the request's time ends.
// Their times are those of their arrival on this node. If events were lost, api.EventResync is the
// last one.
func (c *Copy) Events(ctx context.Context, r *api.EventsRequest) iter.Seq2[*api.Event, error] {
	return func(yield func(*api.Event, error) bool) {
		var next uint64
		if err := c.read(ctx, func(*table) {
			if next = c.history.end(); r.GetSinceNs() != 0 || r.GetSinceIndex() != 0 {
				next = c.history.first
			}
		}); err != nil {
			yield(nil, err)
			return
		}
		if r.GetDetailed() && !yield(&api.Event{Action: api.EventStart}, nil) {
			return
		}
		var over <-chan time.Time
		if r.GetUntilNs() != 0 {
			over = time.After(time.Until(time.Unix(0, r.GetUntilNs())))
		}
		for last := false; ; {
			changed := c.change()
			events, lost, err := c.since(next)
			if err != nil {
				yield(nil, err)
				return
			}
			if lost {
				yield(&api.Event{Action: api.EventResync}, nil)
				return
			}
			for _, e := range events {
				if asks(r, e) && !yield(e, nil) {
					return
				}
			}
			if next += uint64(len(events)); last {
				return
			}
			select {
			case <-changed:
			case <-over:
				last = true
			case <-ctx.Done():
				return
			}
		}
	}
}

// since returns the events from the number next on, or reports that some of them are lost.
func (c *Copy) since(next uint64) (events []*api.Event, lost bool, refusal error) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	if next < c.history.first {
		return nil, true, c.refusal
	}
	return c.history.events[next-c.history.first:], false, nil
}

// asks reports whether the request asks for the event.
func asks(r *api.EventsRequest, e *api.Event) bool {
	return (len(r.GetKinds()) == 0 || slices.Contains(r.GetKinds(), e.Kind)) && e.TimeNs >= r.GetSinceNs() &&
		(r.GetSinceIndex() == 0 || e.Index > r.GetSinceIndex()) && (r.GetUntilNs() == 0 || e.TimeNs <= r.GetUntilNs())
}
