package orchestrator

import "warden/store"

// Held returns the number of entries in the loop's maps, not counting the maps of nodes. It must
// not be called while Run is active.
func (o *Orchestrator) Held() int {
	return len(o.failures) + len(o.waiting) + len(o.rolling) + len(o.global) + len(o.short) + len(o.wakes) + len(o.memory.rosters)
}

// Turn notes the changes that lead to v, and returns the steps of the next pass, which the caller
// must apply. It also returns all that determines later passes. If forget is true, the pass has no
// memory.
func (o *Orchestrator) Turn(v *store.View, c store.Changes, forget bool) (steps []Step, plans []any) {
	var todo work
	o.note(v, c, &todo)
	if o.look(&todo); todo.all {
		o.reread(v)
	}
	if forget {
		o.memory = memory{}
	}
	steps = o.decide(v, o.cfg.Now().UnixNano(), todo)
	o.remember(steps)
	return steps, []any{o.starts, o.wakes, o.waiting, o.rolling, o.global, o.short}
}
