package orchestrator

// Held returns how many entries the loop keeps beside those for its nodes. Not while it runs.
func (o *Orchestrator) Held() int {
	return len(o.failures) + len(o.waiting) + len(o.rolling) + len(o.global) + len(o.short) + len(o.wakes)
}
