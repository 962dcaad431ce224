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
//     for the first of them to return. A new leader also waits that long for the nodes that were
//     down before, because it does not know whether its predecessor saw an overload.
//   - When many nodes return, or the leader stalls while it holds nodes, all replacements wait for
//     lullTime.
//
// No node is held for longer than brakeTime. Users see both rules as the brake. New connections
// avoid the held tasks, which may be dead.
const (
	many      = 50 // A few hostile nodes must not be able to delay replacements.
	surgeTime = 30 * time.Second
	lullTime  = time.Minute // more than a node needs to dial five managers in vain
)

// overload decides which silent nodes may only be slow. It reads no clock and does no I/O. The zero
// value is ready to use.
type overload struct {
	silent   map[string]straggler // the silent nodes at the last call, by ID
	returned map[string]time.Time // when each node answered again; kept for warden.NodeDownAfter
	held     map[string]bool      // the nodes whose tasks must not be replaced, by ID
	until    time.Time            // all silent nodes are held until this time
	judged   time.Time            // of the last call; zero in a cluster of few nodes
}

// straggler describes a silent node.
type straggler struct {
	catch
	heard  time.Time // worker.heard when catch was read
	downAt time.Time // the last call at which the node was not down yet
}

// isStale reports whether the leader has been too busy to call judge. Any number of nodes may have
// fallen silent since the last call.
func (o *overload) isStale(now time.Time) bool {
	return !o.judged.IsZero() && now.Sub(o.judged) > 3*warden.ReportPeriod
}

// judge updates o.held, and reports whether a verdict may have changed. See brake.judge for the
// arguments.
func (o *overload) judge(nodes []worker, history func(worker) catch, downAfter time.Duration, released, now time.Time) (changed bool) {
	if len(nodes) < many {
		changed, *o = !o.judged.IsZero(), overload{}
		return changed
	}
	wasStale := o.isStale(now)
	if o.follow(nodes, history, now); len(o.returned) >= many || wasStale && len(o.held) > 0 {
		o.until = now.Add(lullTime)
	}
	mayHold := func(s straggler) bool { return s.since.After(released) && now.Sub(s.since) < downAfter+brakeTime }
	isRecent := func(s straggler) bool { return now.Sub(s.downAt) < surgeTime }
	recent, held := 0, map[string]bool{}
	for _, s := range o.silent {
		if s.hasTasks && mayHold(s) && isRecent(s) {
			recent++
		}
	}
	for id, s := range o.silent {
		wasDownBefore := s.heard.Sub(s.since) >= downAfter
		if mayHold(s) && (now.Before(o.until) || isRecent(s) && (recent >= many || o.held[id] || wasDownBefore)) {
			held[id] = true
		}
	}
	changed = wasStale || !maps.Equal(o.held, held)
	o.held, o.judged = held, now
	return changed
}

// follow records which nodes are silent, and which have just answered after a silence. Many such
// answers are the sign of an overload.
func (o *overload) follow(nodes []worker, history func(worker) catch, now time.Time) {
	if o.returned == nil {
		o.returned = map[string]time.Time{}
	}
	maps.DeleteFunc(o.returned, func(_ string, at time.Time) bool { return now.Sub(at) > warden.NodeDownAfter })
	silent := map[string]straggler{}
	for _, w := range nodes {
		s, wasSilent := o.silent[w.id]
		// An answer can be so old on arrival that its node still counts as silent.
		hasAnswered := wasSilent && (!w.silent || w.heard.Sub(s.heard) > warden.HeartbeatPeriod)
		if hasAnswered {
			o.returned[w.id] = now
		}
		if !w.silent {
			continue
		}
		// A node can get tasks until it is down.
		if !wasSilent || hasAnswered || !s.hasTasks && !w.down {
			s = straggler{history(w), w.heard, now}
		} else if !w.down {
			s.downAt = now
		}
		silent[w.id] = s
	}
	o.silent = silent
}
