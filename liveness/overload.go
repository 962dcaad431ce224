package liveness

import (
	"maps"
	"time"

	"warden"
)

// In an overloaded cluster, healthy nodes miss heartbeats. Replacing their tasks would add to the
// load, and make more nodes miss them. A dead node does not return, so many returns show that
// silence proves nothing at present:
//
//   - If many nodes fall silent together, their replacements wait for surgeTime. That is enough
//     for the first of them to return.
//   - While many nodes return, the replacements for each silent node wait, for up to brakeTime.
//
// Users see both as the brake. New connections avoid the held tasks, which may be dead.
const (
	many      = 50 // A few hostile nodes must not be able to delay replacements.
	surgeTime = 30 * time.Second
)

// overload decides which silent nodes may only be slow. It reads no clock and does no I/O. The zero
// value is ready to use.
type overload struct {
	silent   map[string]catch     // the silent nodes at the last call, by ID
	returned map[string]time.Time // when each node answered again; kept for warden.NodeDownAfter
	held     map[string]bool      // the nodes whose tasks must not be replaced, by ID
}

// judge updates o.held, and reports whether it has changed. See brake.judge for the arguments.
func (o *overload) judge(nodes []worker, history func(worker) catch, downAfter time.Duration, released, now time.Time) (changed bool) {
	if o.returned == nil {
		o.returned = map[string]time.Time{}
	}
	maps.DeleteFunc(o.returned, func(_ string, at time.Time) bool { return now.Sub(at) > warden.NodeDownAfter })
	silent, down, recent := map[string]catch{}, map[string]time.Duration{}, 0
	for _, w := range nodes {
		c, wasSilent := o.silent[w.id]
		if !w.silent {
			if wasSilent {
				o.returned[w.id] = now
			}
			continue
		}
		if !wasSilent || !c.hasTasks && !w.down { // A node can get tasks until it is down.
			c = history(w)
		}
		if silent[w.id] = c; c.hasTasks && c.since.After(released) {
			if down[w.id] = now.Sub(c.since) - downAfter; down[w.id] < surgeTime {
				recent++
			}
		}
	}
	held := map[string]bool{}
	for id, d := range down {
		if d < surgeTime && (recent >= many || o.held[id]) || d < brakeTime && len(o.returned) >= many {
			held[id] = true
		}
	}
	changed = !maps.Equal(o.held, held)
	o.silent, o.held = silent, held
	return changed
}
