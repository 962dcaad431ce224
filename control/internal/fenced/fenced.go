// Package fenced says which hosts exclusive services wait for, in `status` and in the answers of
// the calls that meet such a wait. The orchestrator decides about the waits; see store.Fenced and
// api.Strays.
package fenced

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"warden"
	"warden/api"
	"warden/control/internal/report"
	"warden/internal/clients/finding"
	"warden/internal/placing/writerhint"
	"warden/store"
)

// killsShownFor is how long `status` mentions a task that was killed at the end of its lease.
const killsShownFor = time.Hour

// Findings reports the hosts that exclusive services wait for, and recent ends of leases. states
// holds the states of the view's nodes. Pure.
func Findings(v *store.View, states []*api.NodeState, now time.Time) (found finding.List) {
	exclusive := api.FencedByZone(v.Services())
	add := func(n *api.Node, isLost bool) {
		if isLost {
			found.Join(writers(v, n, v.FencedByNode(n.Id)))
		}
		if n.Strays == api.Strays_STRAYS_ON_FORMER_HOST || (isLost && n.Strays != api.Strays_STRAYS_NONE) {
			found.Add(finding.WriterUnknown, n, exclusive[n.Zone], strayAdvice(v, n))
		}
	}
	for _, state := range states {
		// The nodes of a held cluster have had no chance to report.
		if n := v.Node(state.NodeId); n != nil {
			add(n, state.Liveness == api.Liveness_LIVENESS_DOWN && !v.Held())
		}
	}
	for _, t := range v.Tombstones() {
		add(Host(v, t.Id), true)
	}
	found.Add(finding.LeaseEnded, killed(v, now))
	return found
}

// Host returns the node's record, or what the tombstone of a removed node keeps of it.
func Host(v *store.View, nodeID string) *api.Node {
	t := v.Tombstone(nodeID)
	return cmp.Or(v.Node(nodeID), &api.Node{Id: nodeID, Hostname: t.GetHostname(), Zone: t.GetZone(), Strays: t.GetStrays()})
}

// Waits returns a line for each down or removed node on which one of the tasks is fenced.
// statesOf returns the states of nodes.
func Waits(v *store.View, tasks []*api.Task, statesOf func(nodeIDs []string) []*api.NodeState) (lines []string) {
	byNode := map[string][]*api.Task{}
	for _, t := range tasks {
		if store.Fenced(v.Service(t.ServiceId), t) {
			byNode[t.NodeId] = append(byNode[t.NodeId], t)
		}
	}
	for id, held := range byNode {
		if v.Node(id) == nil || statesOf([]string{id})[0].GetLiveness() == api.Liveness_LIVENESS_DOWN {
			lines = append(lines, writers(v, Host(v, id), held).Lines()...)
		}
	}
	slices.Sort(lines)
	return lines
}

// writers reports the fenced tasks of a node that is down or removed.
func writers(v *store.View, n *api.Node, tasks []*api.Task) (found finding.List) {
	if len(tasks) == 0 {
		return nil
	}
	var names []string
	for _, t := range tasks {
		names = append(names, t.Name())
	}
	slices.Sort(names)
	how := advice(v, n)
	if !slices.ContainsFunc(tasks, func(t *api.Task) bool { return t.Spec.Lease() == 0 }) {
		how = "The wait ends with the lease, unless the brake holds it. " + how
	}
	found.Add(finding.WriterLost, n, slices.Compact(names), how)
	return found
}

func advice(v *store.View, n *api.Node) string {
	if t := v.Tombstone(n.Id); t != nil {
		return writerhint.Removed(t)
	}
	return writerhint.Down(v.Whole().Cluster(), n)
}

func strayAdvice(v *store.View, n *api.Node) string {
	if n.Strays == api.Strays_STRAYS_ON_FORMER_HOST && v.Node(n.Id) != nil {
		return writerhint.FormerHost(n)
	}
	return advice(v, n)
}

// CheckRestart refuses to stop a task whose successor would wait for a host that cannot report its
// strays. Errors: CodeNoFit.
func CheckRestart(v *store.View, t *api.Task) error {
	if !t.Spec.NeedsFence() || t.Spec.Lease() > 0 {
		return nil
	}
	hosts := v.Nodes()
	for _, removed := range v.Tombstones() {
		hosts = append(hosts, Host(v, removed.Id))
	}
	for _, n := range hosts {
		if n.Strays != api.Strays_STRAYS_NONE && n.Zone == t.Spec.Zone {
			why := fmt.Sprintf("task %s could not start again, because its exclusive service waits for node %s", t.Name(), n.Hostname)
			return warden.Hint(warden.Errorf(warden.CodeNoFit, "", "%s", why), "a backup also works with --live. "+strayAdvice(v, n))
		}
	}
	return nil
}

// CheckMove refuses to take the mark of a former host out of a zone whose services wait for that
// host. Errors: CodeInUse.
func CheckMove(v *store.View, n *api.Node) error {
	waiting := api.FencedByZone(v.Services())[n.Zone]
	if n.Strays != api.Strays_STRAYS_ON_FORMER_HOST || len(waiting) == 0 {
		return nil
	}
	return warden.Hint(warden.Errorf(warden.CodeInUse, "moving node "+n.Hostname,
		"these exclusive services of its zone wait for its former host: %s", report.Some(waiting)), writerhint.FormerHost(n))
}

// killed returns the names of the services with a task that its node has recently killed.
func killed(v *store.View, now time.Time) (names []string) {
	isRecent := func(t *api.Task) bool {
		return t.Status.GetLeaseEnded() && now.Sub(time.Unix(0, t.Meta.GetUpdatedNs())) < killsShownFor
	}
	for _, s := range v.Services() {
		if s.Spec.GetTask().Lease() > 0 && slices.ContainsFunc(v.TasksByService(s.Id), isRecent) {
			names = append(names, s.Spec.Name)
		}
	}
	return names
}
