package orchestrator

// Held returns the number of entries in the loop's maps, not counting the maps of nodes. It must
// not be called while Run is active.
func (o *Orchestrator) Held() int {
	return len(o.failures) + len(o.waiting) + len(o.rolling) + len(o.global) + len(o.short) + len(o.wakes)
}
