package dashboard

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"warden"
	"warden/api"
	"warden/internal/chans"
)

// changes says which records must be read again.
type changes struct {
	all   bool
	ids   map[api.Kind]map[string]bool // for exposures, the IDs of their nodes
	tasks map[string]string            // the names of the changed tasks' services, by task ID
	count int                          // of the events
	index uint64                       // the raft index of the newest event
}

// eventsMax bounds the memory for events. After more events in one round, all is read again.
const eventsMax = 50_000

func (c *changes) add(e *api.Event) {
	c.index = max(c.index, e.GetIndex())
	if c.count++; c.all || c.count > eventsMax || e.GetAction() == api.EventResync {
		c.all, c.ids, c.tasks = true, nil, nil
		return
	}
	if c.ids == nil {
		c.ids, c.tasks = map[api.Kind]map[string]bool{}, map[string]string{}
	}
	kind, id := e.GetKind(), e.GetId()
	switch kind {
	case api.Kind_KIND_TASK: // The name is SERVICE.SLOT.
		c.tasks[id] = e.GetName()[:max(0, strings.LastIndexByte(e.GetName(), '.'))]
		return
	case api.Kind_KIND_EXPOSURE:
		id, _, _ = strings.Cut(id, "/")
	}
	if c.ids[kind] == nil {
		c.ids[kind] = map[string]bool{}
	}
	c.ids[kind][id] = true
}

// touch reports whether a record of the kind has changed.
func (c *changes) touch(kind api.Kind) bool { return c.all || len(c.ids[kind]) > 0 }

// touchFilesOf reports whether a secret or config of the service has changed.
func (c *changes) touchFilesOf(s *api.Service) bool {
	return slices.ContainsFunc(s.GetSpec().GetTask().Files(), func(f *api.SecretReference) bool {
		return c.ids[api.Kind_KIND_SECRET][f.GetSecretId()] || c.ids[api.Kind_KIND_CONFIG][f.GetSecretId()]
	})
}

// inbox collects the events of one stream. Safe for concurrent use.
type inbox struct {
	filled chan struct{} // holds a value if an event has arrived
	ended  chan error    // gets the error that has ended the stream

	mu      sync.Mutex // guards changes
	changes changes
}

// openInbox returns once the manager reports every further change. A goroutine of the group
// receives the events until ctx or the stream ends.
func openInbox(ctx context.Context, control Reader, group *sync.WaitGroup) (*inbox, error) {
	stream, err := control.Events(ctx, &api.EventsRequest{Detailed: true})
	if err != nil {
		return nil, err
	}
	in := &inbox{filled: make(chan struct{}, 1), ended: make(chan error, 1)}
	group.Go(func() {
		for {
			e, err := stream.Recv()
			if errors.Is(err, io.EOF) {
				err = warden.Errorf(warden.CodeUnavailable, "watching events", "the manager has ended the stream")
			}
			if err != nil {
				in.ended <- err
				return
			}
			in.mu.Lock()
			in.changes.add(e)
			in.mu.Unlock()
			chans.Notify(in.filled)
		}
	})
	first, err := in.take(ctx, 0, callMax)
	if err == nil && first.count == 0 {
		err = warden.Errorf(warden.CodeTimeout, "watching events", "the manager does not answer")
	}
	return in, err
}

// take waits for the time least, and then until there are changes or the time most has passed. It
// returns the changes since the last call, or the error that has ended the stream.
func (in *inbox) take(ctx context.Context, least, most time.Duration) (changes, error) {
	rested, idle := time.After(least), time.After(most)
	var filled <-chan struct{}
	for {
		select {
		case <-rested:
			filled = in.filled
			continue
		case err := <-in.ended:
			return changes{}, err
		case <-ctx.Done():
			return changes{}, ctx.Err()
		case <-filled:
		case <-idle:
		}
		in.mu.Lock()
		c := in.changes
		in.changes = changes{}
		in.mu.Unlock()
		return c, nil
	}
}
