package usage

import (
	"context"
	"maps"
	"sync"
	"time"

	"warden"
	"warden/api"
	"warden/control/internal/core"
	"warden/internal/chans"
)

const (
	askFor = 3 * time.Second // how long a node may take to answer
	// keptFor is how long a sample is kept, so that the node's next sample can be compared with it.
	// It is longer than the usual scrape intervals of Prometheus.
	keptFor = 5 * time.Minute
)

// samples holds the newest sample of each node. However many callers there are, a manager asks a
// node at most once per api.UsagePeriod.
type samples struct {
	mu    sync.Mutex // guards the fields below
	nodes map[string]*sample
	swept time.Time
}

// sample is the outcome of one call to a node.
type sample struct {
	done chan struct{} // closed when the other fields are set; they never change afterwards
	// at is when the node answered, or when the call failed.
	at time.Time
	// usage is the last answer that passed vet. The next answer is compared with it. takenAt is
	// when the manager asked for usage.
	usage   *api.NodeUsage
	takenAt time.Time
	trouble string // why callers get no figures, or ""
}

// of returns a recent sample of the node, and asks the node if there is none. It fails only if ctx
// ends.
func (all *samples) of(ctx context.Context, s *core.Server, nodeID string) (*sample, error) {
	all.mu.Lock()
	older := func(one *sample, age time.Duration) bool {
		return chans.IsClosed(one.done) && time.Since(one.at) >= age
	}
	if time.Since(all.swept) > keptFor {
		maps.DeleteFunc(all.nodes, func(_ string, one *sample) bool { return older(one, keptFor) })
		all.swept = time.Now()
	}
	one := all.nodes[nodeID]
	if last := one; last == nil || older(last, api.UsagePeriod) {
		if all.nodes == nil {
			all.nodes = map[string]*sample{}
		}
		one = &sample{done: make(chan struct{})}
		if last != nil {
			one.usage, one.takenAt = last.usage, last.takenAt
		}
		all.nodes[nodeID] = one
		// Other callers wait for the same sample, so the request must not end when this caller
		// leaves.
		go one.take(context.WithoutCancel(ctx), s, nodeID) // ends within askFor
	}
	all.mu.Unlock()
	select {
	case <-one.done:
		return one, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// take asks the node and checks its answer.
func (one *sample) take(ctx context.Context, s *core.Server, nodeID string) {
	defer func() {
		one.at = time.Now()
		close(one.done)
	}()
	ctx, cancel := context.WithTimeout(ctx, askFor)
	defer cancel()
	asked := time.Now()
	answer, err := s.NodeUsage(ctx, nodeID)
	if err != nil {
		one.trouble = troubleOf(err, ctx.Err() != nil)
		return
	}
	v := s.Store.View()
	usage, err := vet(answer, func(taskID string) bool {
		on := v.Task(taskID).GetNodeId()
		return on != "" && on != nodeID
	})
	if err == nil {
		// A node may answer with a sample that it has read a moment ago for another manager.
		err = follows(one.usage, usage, time.Since(one.takenAt)+api.UsagePeriod)
		one.usage, one.takenAt = usage, asked
	}
	if err != nil {
		one.trouble = "the node's answer is impossible: " + err.Error()
	}
}

// troubleOf says why a call to a node has failed. It quotes nothing of the error, whose text may
// come from the node and name the tasks of other zones.
func troubleOf(err error, late bool) string {
	switch code := warden.CodeOf(err); {
	case late || code == warden.CodeTimeout:
		return "the node did not answer within " + askFor.String()
	case code == warden.CodeUnavailable:
		return "the node has no session with a manager"
	case code == warden.CodeUnsupported:
		return "the node waits for an upgrade"
	case code == warden.CodeTooLarge:
		return "the node's answer is impossible: it is too large"
	}
	return "the node answered with an error"
}
