package agent

// waits records whether, according to a manager, an operator has to approve the renewal of this
// node's leaf. It logs a warning when the wait begins.
func (a *Agent) waits(approval bool) {
	if was := a.waiting.Swap(approval); approval && !was {
		a.cfg.Logger.Warn("this node waits for approval: its certificate expired too long ago for an automatic renewal, the root CA was replaced, or the cluster was restored", "run_on_a_manager", "wardenctl node approve "+a.cfg.NodeID)
	}
}

// NeedsApproval reports whether this node gets no tasks until an operator has approved the renewal
// of its leaf.
func (a *Agent) NeedsApproval() bool { return a.waiting.Load() }
