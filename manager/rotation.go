package manager

import (
	"context"
	"slices"
	"strings"
	"time"

	"warden"
	"warden/api"
	"warden/clusterkeys"
	"warden/store"
)

const (
	rotationLook = 200 * time.Millisecond // polling interval during a root rotation
	// rotationGrace is how long after its deadline a rotation waits for nodes that are not down.
	// Only the time with a leader counts: see overtime.
	rotationGrace = time.Minute
)

// endRotations runs while this manager leads. It ends each root rotation when all nodes have a leaf
// under the new root, or at the rotation's deadline. The dispatcher's sessions renew the leaves.
func (m *Manager) endRotations(ctx context.Context) {
	over := &overtime{since: time.Now()}
	underWay := func(c *api.Cluster) bool { return c.GetRootRotation().UnderWay() }
	m.pollRotation(ctx, underWay, "failed to end the root rotation", func() error { return m.endRotation(ctx, over, time.Now()) })
}

// pollRotation repeats step whenever a rotation is under way, until ctx ends.
func (m *Manager) pollRotation(ctx context.Context, underWay func(*api.Cluster) bool, failed string, step func() error) {
	w := m.store.Watch(api.Kind_KIND_CLUSTER)
	defer w.Close()
	for {
		for pause := rotationLook; underWay(m.store.View().Cluster()) && warden.Sleep(ctx, pause); {
			pause = rotationLook
			if err := step(); err != nil && ctx.Err() == nil && warden.CodeOf(err) != warden.CodeConflict {
				m.logger.Warn(failed, "error", err)
				pause = warden.HeartbeatPeriod
			}
		}
		if _, err := w.Next(ctx); err != nil {
			return
		}
	}
}

// endRotation ends the root rotation if it need not wait any longer.
func (m *Manager) endRotation(ctx context.Context, over *overtime, now time.Time) error {
	v := m.store.View()
	r := v.Cluster().GetRootRotation()
	late := slices.DeleteFunc(v.Nodes(), r.Reached)
	mayCome := func(n *api.Node) bool { return m.leader.Liveness(n.Id) != api.Liveness_LIVENESS_DOWN }
	if !r.UnderWay() {
		return nil
	}
	if len(late) > 0 && waits(r, slices.ContainsFunc(late, mayCome), over, now) {
		if r.OnDeadline == api.OnDeadline_ON_DEADLINE_WAIT {
			return nil
		}
		sum := func(c *api.Cluster) *int64 { return &c.RootRotation.OvertimeNs }
		return m.commitOvertime(ctx, over, v.Cluster(), time.Unix(0, r.DeadlineNs), now, sum)
	}
	if r.OnDeadline == api.OnDeadline_ON_DEADLINE_EXPEL {
		if err := m.expel(ctx, r, late); err != nil {
			return err
		}
		if v = m.store.View(); v.Cluster().GetRootRotation().GetGeneration() != r.Generation {
			return nil
		}
	}
	_, err := m.store.Propose(ctx, m.command("rotation", "finish root rotation", clusterkeys.EndRotation(v, now)...))
	if err == nil {
		m.logger.Info("ended the root rotation: the old root has left", "nodes_not_reached", len(late))
	}
	return err
}

// waits reports whether a rotation should keep waiting for the nodes that it has not reached.
// mayCome is set if one of these nodes is not down. Pure.
func waits(r *api.RootRotation, mayCome bool, over *overtime, now time.Time) bool {
	deadline := time.Unix(0, r.GetDeadlineNs())
	return r.GetOnDeadline() == api.OnDeadline_ON_DEADLINE_WAIT || now.Before(deadline) ||
		mayCome && time.Duration(r.GetOvertimeNs())+over.uncommitted(deadline, now) < rotationGrace
}

// expel removes the late nodes. It acts as the system, because the operator who requested the
// rotation may be gone by the deadline. It spares a node that has been issued a leaf under the new
// root, and a manager that the majority needs.
func (m *Manager) expel(ctx context.Context, r *api.RootRotation, late []*api.Node) error {
	system := m.control.As(store.System("rotation", m.cfg.NodeID))
	for _, n := range late {
		v := m.store.View() // Get a new view, because the last removal may have taken long.
		if v.Cluster().GetRootRotation().GetGeneration() != r.Generation {
			return nil
		}
		// A node may count as late only because it is in the middle of its second renewal under the
		// new root.
		if n = v.Node(n.Id); n == nil || n.LeafGeneration >= r.Generation {
			continue
		}
		// A manager cannot remove itself, so the next leader has to remove this one.
		if n.Id == m.cfg.NodeID && m.members.CanRemoveManager(n.Id) == nil {
			return store.HandedOver("removing this manager", m.members.StepDown(ctx))
		}
		reply, err := system.RemoveNode(ctx, &api.RemoveNodeRequest{Reference: n.Id, Force: true})
		switch err = api.FromError(err); {
		case err == nil:
			m.logger.Warn("removed a node that missed the deadline of the root rotation", "node_id", n.Id, "hostname", n.Hostname,
				"requested_by", r.ActorKind+":"+r.ActorName, "todo", strings.Join(reply.GetTodo(), "; "))
		case api.Transient(err) && warden.CodeOf(err) != warden.CodeNoQuorum:
			return err
		default:
			m.logger.Warn("could not remove a node that missed the deadline of the root rotation", "node_id", n.Id, "error", err)
		}
	}
	return nil
}
