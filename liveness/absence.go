package liveness

import (
	"context"
	"maps"
	"slices"
	"time"

	"warden"
	"warden/api"
	"warden/internal/chans"
	"warden/store"
)

// Run periodically checks for nodes that have stopped answering, and works the brake, until ctx
// ends.
func (l *Leader) Run(ctx context.Context) {
	for warden.Sleep(ctx, warden.ReportPeriod) {
		l.judge(l.cfg.Store.View())
	}
}

// judge updates the verdicts on all silent nodes.
func (t *Table) judge(v *store.View) {
	nodes := v.Nodes()
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	t.setHeartbeat(v.Cluster(), now)
	offline := t.pastOfflineLimit(v, nodes, now)
	workers, managers := t.runners(nodes, now)
	released := time.Unix(0, v.Cluster().GetBrakeReleasedNs())
	braked := t.brake.judge(workers, historyIn(v), released, now)
	if t.overload.judge(append(workers, managers...), historyIn(v), t.downAfter, released, now) || braked || !maps.Equal(offline, t.offline) {
		chans.Notify(t.change)
	}
	t.offline = offline
	t.noticeAll(now)
}

// lastHeard returns the time of the node's last answer. If there was none in this term, it returns
// when the leader began to wait for one. t.mu is held.
func (t *Table) lastHeard(n *api.Node, now time.Time) time.Time {
	if c, claimed := t.claims[n.Id]; claimed {
		return c.Seen
	}
	return later(t.begun, time.Unix(0, min(n.GetMeta().GetCreatedNs(), now.UnixNano())))
}

// pastOfflineLimit returns the IDs of the nodes that have stopped their tasks by now, because of
// their zone's offline limit. t.mu is held.
func (t *Table) pastOfflineLimit(v *store.View, nodes []*api.Node, now time.Time) map[string]bool {
	past := map[string]bool{}
	if !slices.ContainsFunc(v.Zones(), func(z *api.Zone) bool { return z.GetOfflineLimitNs() > 0 }) {
		return past
	}
	for _, n := range nodes {
		// A manager that is cut off from the leader keeps its sessions for LeaseHold.
		if away := now.Sub(t.lastHeard(n, now)) - warden.LeaseHold; away > 0 {
			if limit := time.Duration(v.Zone(n.Zone).GetOfflineLimitNs()); limit > 0 && away > limit {
				past[n.Id] = true
			}
		}
	}
	return past
}

// runners returns the workers that count for the brake, and the managers. t.mu is held.
func (t *Table) runners(nodes []*api.Node, now time.Time) (workers, managers []worker) {
	// When the first of several workers that were cut off together is down, the others have been
	// silent for at least three heartbeats.
	late := min(t.downAfter, warden.NodeDownAfter) * 5 / 8
	workers = make([]worker, 0, len(nodes))
	for _, n := range nodes {
		if c := t.claims[n.Id]; c.left || c.leaving {
			continue
		}
		heard := t.lastHeard(n, now)
		silent := now.Sub(heard) > late
		w := worker{id: n.Id, zone: n.Zone, heard: heard, silent: silent, down: silent && t.of(n.Id, n, now) == api.Liveness_LIVENESS_DOWN}
		if countsForBrake(n) {
			workers = append(workers, w)
		} else if n.EffectiveRole() == api.Role_ROLE_MANAGER {
			managers = append(managers, w)
		}
	}
	return workers, managers
}

// countsForBrake reports whether the node is a worker that may run tasks. An operator who drains a
// node has decided about its tasks already.
func countsForBrake(n *api.Node) bool {
	return n.EffectiveRole() == api.Role_ROLE_WORKER && !n.GetRestored() && n.GetAvailability() != api.Availability_AVAILABILITY_DRAIN
}

// historyIn returns what the view knows about a silent worker. The records of its tasks say whether
// it was down under an earlier leader, so an election neither restarts the brake's time nor undoes
// a release.
func historyIn(v *store.View) func(worker) catch {
	return func(w worker) catch {
		c := catch{since: w.heard}
		for _, t := range v.TasksByNode(w.id) {
			c.hasTasks = c.hasTasks || t.Holds()
			if since := time.Unix(0, t.GetAbsentSinceNs()).Add(-v.Cluster().DownAfter()); t.Absent() && since.Before(c.since) {
				c.since = since
			}
		}
		return c
	}
}

// Absence returns what happens to the tasks of a node that is down. It implements
// orchestrator.Config.Absence.
func (l *Leader) Absence(nodeID string) api.Absence { return l.absence(l.cfg.Store.View(), nodeID) }

func (t *Table) absence(v *store.View, nodeID string) api.Absence {
	n := v.Node(nodeID)
	t.mu.Lock()
	defer t.mu.Unlock()
	switch c := t.claims[nodeID]; {
	case c.left, c.leaving, t.offline[nodeID], n.GetRestored():
		return api.Absence_ABSENCE_FINAL
	case t.overload.held[nodeID] && !t.brake.caught[nodeID].absence.Held():
		return api.Absence_ABSENCE_BRAKED
	case t.overload.isStale(time.Now()) && !t.brake.caught[nodeID].absence.Held():
		return api.Absence_ABSENCE_AWAITED
	case !countsForBrake(n):
		return api.Absence_ABSENCE_UNSPECIFIED
	}
	return t.brake.absence(nodeID)
}
