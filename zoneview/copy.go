package zoneview

import (
	"context"
	"iter"
	"maps"
	"slices"
	"sync"
	"time"

	"warden"
	"warden/api"
)

// firstViewWait is how long a read waits for the first view. A task may start a moment before the
// view arrives, and an empty list would make a proxy drop its routes.
const firstViewWait = 5 * time.Second

// Copy is a node's copy of the view of its zone. It is a dockerapi.Source, and is safe for
// concurrent use. The zero value has no view.
type Copy struct {
	mu      sync.RWMutex // guards all fields; never held while a reader yields
	now     *table       // nil while there is no view
	next    *table       // the full copy that is arriving, or nil
	refusal error        // the answer to all reads, or nil
	history history
	changed chan struct{} // closed by wake; nil while no reader waits
}

// Apply applies a set to the view of the zone. After an error, the view is unchanged. Errors:
// CodeWrongZone, CodeInvalid.
func (c *Copy) Apply(set *api.ViewSet, zone string) error {
	const op = "taking the view of the zone"
	lines, err := unpack(set, zone)
	if err != nil {
		return warden.Wrap(op, err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if set.GetBegins() {
		c.next = newTable()
	}
	into, note := c.next, func(_, _ *api.Line) {}
	if into == nil {
		if c.now == nil || set.GetCompletes() {
			return warden.Errorf(warden.CodeInvalid, op, "the set continues a view that has not begun")
		}
		into, note = c.now, func(old, line *api.Line) { c.note(old, line, set.GetIndex()) }
	}
	for _, key := range set.GetRemove() {
		note(into.remove(Key{key.GetKind(), key.GetId()}), nil)
	}
	for _, line := range lines {
		note(into.put(line), line)
	}
	if set.GetCompletes() {
		c.replace(set.GetIndex())
	}
	return nil
}

// replace swaps the current view for the complete view that has just arrived, and records the
// differences as events. The caller holds mu.
func (c *Copy) replace(index uint64) {
	if c.now != nil {
		for _, kind := range eventKinds {
			for id, old := range c.now.lines[kind] {
				if c.next.lines[kind][id] == nil {
					c.note(old, nil, index)
				}
			}
			for id, line := range c.next.lines[kind] {
				c.note(c.now.lines[kind][id], line, index)
			}
		}
	}
	c.now, c.next = c.next, nil
	c.wake()
}

// Clear forgets the view and its events. Until the next call, all reads fail with refusal. If
// refusal is nil, they wait for a view instead.
func (c *Copy) Clear(refusal error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.now, c.next, c.refusal = nil, nil, refusal
	c.history.clear()
	c.wake()
}

// wake tells the waiting readers to look again. The caller holds mu.
func (c *Copy) wake() {
	if c.changed != nil {
		close(c.changed)
		c.changed = nil
	}
}

// change returns a channel that the next call of wake closes.
func (c *Copy) change() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.changed == nil {
		c.changed = make(chan struct{})
	}
	return c.changed
}

// read calls f with the view, under the read lock. It waits up to firstViewWait for a view. Errors:
// the refusal of Clear, CodeUnavailable.
func (c *Copy) read(ctx context.Context, f func(*table)) error {
	try := func() (done bool, err error) {
		c.mu.RLock()
		defer c.mu.RUnlock()
		if c.refusal == nil && c.now != nil {
			f(c.now)
		}
		return c.refusal != nil || c.now != nil, c.refusal
	}
	if done, err := try(); done {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, firstViewWait)
	defer cancel()
	for {
		changed := c.change()
		if done, err := try(); done {
			return err
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return warden.Hint(warden.Errorf(warden.CodeUnavailable, "", "this node has not yet received the view of its zone from a manager"), "try again")
		}
	}
}

// Browse yields the lines that the request asks for, all from one state of the view. It ignores the
// request's filters.
func (c *Copy) Browse(ctx context.Context, r *api.BrowseRequest) iter.Seq2[*api.Line, error] {
	return func(yield func(*api.Line, error) bool) {
		var lines []*api.Line
		if err := c.read(ctx, func(t *table) { lines = t.find(r) }); err != nil {
			yield(nil, err)
			return
		}
		slices.SortFunc(lines, Compare)
		for _, line := range lines {
			if !yield(line, nil) {
				return
			}
		}
	}
}

// Node returns a node of the view, or nil. It does not wait for a view.
func (c *Copy) Node(id string) *api.Node {
	c.mu.RLock()
	defer c.mu.RUnlock()
	if c.now == nil {
		return nil
	}
	return c.now.get(Key{api.Kind_KIND_NODE, id}).GetObject().GetNode()
}

// Sets returns the sets that give another Copy this view, or none if there is no view.
func (c *Copy) Sets(zone string) (sets []*api.ViewSet) {
	var lines []*api.Line
	c.mu.RLock()
	has := c.now != nil
	if has {
		for _, ofKind := range c.now.lines {
			lines = slices.AppendSeq(lines, maps.Values(ofKind))
		}
	}
	c.mu.RUnlock()
	slices.SortFunc(lines, Compare)
	for more := has; more; more = len(lines) > 0 {
		set := &api.ViewSet{Zone: zone, Begins: len(sets) == 0}
		lines = Pack(set, lines)
		set.Completes, sets = len(lines) == 0, append(sets, set)
	}
	return sets
}
