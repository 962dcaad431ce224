package manager

import (
	"context"
	"slices"
	"time"

	"warden"
	"warden/api"
	"warden/clusterkeys"
	"warden/identity"
	"warden/internal/keys/firstfiles"
	"warden/store"
)

// tendWorkloadCA runs while this manager leads. It creates the workload CA and starts its rotations
// when they are due. It checks the state after each relevant change, and once a minute.
func (m *Manager) tendWorkloadCA(ctx context.Context) {
	w := m.store.Watch(api.Kind_KIND_CLUSTER, api.Kind_KIND_TOMBSTONE, api.Kind_KIND_SERVICE, api.Kind_KIND_ZONE)
	defer w.Close()
	matters := func(k store.Key) bool {
		v := m.store.View()
		switch k.Kind {
		case api.Kind_KIND_SERVICE:
			return v.Cluster().GetWorkloadCa() == nil && clusterkeys.AsksForIdentity(v.Service(k.ID))
		case api.Kind_KIND_TOMBSTONE:
			return identity.Exposes(v.Tombstone(k.ID))
		}
		return true
	}
	for ctx.Err() == nil {
		pause := time.Minute
		if err := m.keys.TendWorkloadCA(ctx); err != nil && ctx.Err() == nil {
			m.logger.Warn("failed to make a new workload CA", "error", err)
			pause = warden.HeartbeatPeriod
		}
		waiting, cancel := context.WithTimeout(ctx, pause)
		for {
			changes, err := w.Next(waiting)
			if err != nil {
				<-waiting.Done()
			}
			if err != nil || changes.Resync || slices.ContainsFunc(changes.Keys, matters) {
				break
			}
		}
		cancel()
	}
}

// stepWorkloadCA runs while this manager leads. It takes each rotation of the workload CA through
// its steps. A new leader needs nothing from the old one, because sessions repeat in each report
// what their nodes have confirmed.
func (m *Manager) stepWorkloadCA(ctx context.Context) {
	leads := time.Now()
	over := &overtime{since: leads}
	var step confirmations
	underWay := func(c *api.Cluster) bool { return c.GetWorkloadCa().GetRotation() != nil }
	m.pollRotation(ctx, underWay, "failed to go on with the rotation of the workload CA", func() error {
		return m.takeStep(ctx, &step, over, leads, time.Now())
	})
}

// takeStep commits the next step of the rotation if that step need not wait any longer. leads is
// when this manager became the leader.
func (m *Manager) takeStep(ctx context.Context, step *confirmations, over *overtime, leads, now time.Time) error {
	v := m.store.View()
	c := v.Cluster()
	if c.GetWorkloadCa().GetRotation() == nil {
		return nil
	}
	settled := step.update(v, now, func(nodeID string) uint64 {
		// A node that is down holds up no step, unless the brake suspects the network.
		if m.leader.Liveness(nodeID) == api.Liveness_LIVENESS_DOWN && !m.leader.Absence(nodeID).Held() {
			return c.WorkloadCa.Sequence
		}
		if awaitsRestart(v, nodeID) {
			return 0
		}
		claim, _ := m.leader.Claim(nodeID)
		return claim.Identity.GetSequence()
	})
	_, due := identity.StepTimes(c)
	led := max(now.Sub(leads), time.Duration(c.WorkloadCa.Rotation.OvertimeNs)+over.uncommitted(due, now))
	if !identity.MayStep(c, settled, led, now) {
		return m.commitOvertime(ctx, over, c, due, now, func(c *api.Cluster) *int64 { return &c.WorkloadCa.Rotation.OvertimeNs })
	}
	next := api.Clone(c)
	action := identity.Step(next.WorkloadCa, now)
	_, err := m.store.Propose(ctx, m.command("identity", action, store.Put(next, c.Meta.Version)))
	if err == nil {
		m.logger.Info("took a step in the rotation of the workload CA", "step", action, "late_nodes", len(step.late))
	}
	return err
}

// awaitsRestart reports whether the node has a task that must restart before the next step. No step
// waits for restarts after a compromise.
func awaitsRestart(v *store.View, nodeID string) bool {
	w := v.Cluster().GetWorkloadCa()
	awaited := func(t *api.Task) bool { return firstfiles.Awaited(w, t) }
	return !w.GetRotation().GetCompromised() && slices.ContainsFunc(v.TasksByNode(nodeID), awaited)
}

// confirmations tracks which nodes have yet to confirm one step of a rotation. A task that is
// placed after the step has begun starts with the step's bundle and signer, so no node is ever
// added.
type confirmations struct {
	sequence uint64
	late     map[string]int // by node ID
	settled  time.Time      // when late became empty
}

// update returns how long ago the last node confirmed the present step, or 0 if a node is late.
// confirmed returns the sequence that a node has confirmed.
func (c *confirmations) update(v *store.View, now time.Time, confirmed func(nodeID string) uint64) time.Duration {
	if sequence := v.Cluster().GetWorkloadCa().GetSequence(); sequence != c.sequence {
		*c = confirmations{sequence: sequence, late: identity.Holders(v.Tasks())}
	}
	for id := range c.late {
		if confirmed(id) == c.sequence || !slices.ContainsFunc(v.TasksByNode(id), identity.Holds) {
			delete(c.late, id)
		}
	}
	if len(c.late) > 0 {
		return 0
	}
	if c.settled.IsZero() {
		c.settled = now
	}
	return now.Sub(c.settled)
}
