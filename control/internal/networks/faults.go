package networks

import (
	"cmp"
	"slices"
	"time"

	"warden/api"
	"warden/control/internal/report"
	"warden/internal/clients/browse"
	"warden/internal/clients/finding"
	"warden/store"
)

// milder has the classes of faults that do not prove that traffic fails. Others are problems.
var milder = map[string]*finding.Kind{
	api.FindingPool:        finding.PoolOverlap,
	api.FindingUnprotected: finding.NetworkUnprotected,
	api.FindingCrowded:     finding.NetworkAtRisk,
	api.FindingNewPort:     finding.NetworkAtRisk,
	api.FindingDropped:     finding.NetworkAtRisk, // a hardened host may only ignore pings
	noAddress:              finding.NetworkAtRisk,
}

// Faults judges the stored reports of nodes as a network check judges their answers. It leaves out
// the nodes that are not ready or have no tunnel key, because the status names them anyway. Pure.
func Faults(v *store.View, states []*api.NodeState, now time.Time) (found finding.List) {
	d := &diagnosis{v: v, usedUp: v.PoolsUsedUp(), states: browse.StatesByID(states)}
	var answers []checked
	paths := 0 // bounds the work of judge
	for _, n := range v.Nodes() {
		if !d.isUp(n) {
			continue
		}
		if !n.NeedsUpgrade() { // The status has one finding for all such nodes.
			d.node(n)
		}
		faults := slices.DeleteFunc(n.Description.Network.ValidFindings(), func(f *api.NetworkFinding) bool {
			if f.GetPeerId() == "" {
				return false
			}
			if paths == findingsMax || !d.isUp(v.Node(f.PeerId)) || !hasServed(v, f.PeerId, now) {
				return true
			}
			paths++
			return false
		})
		answers = append(answers, checked{nodeID: n.Id, found: withoutHidden(v, faults)})
	}
	for _, f := range append(d.findings, judge(d, answers)...) {
		kind := cmp.Or(milder[f.Finding.Class], finding.NetworkBroken)
		found.Add(kind, v.Node(f.NodeId), f.Finding.Text, cmp.Or(f.Finding.Hint, "run `wardenctl network check`"))
	}
	return report.PerNode(found)
}

// withdrawTime is how long nodes may take to withdraw their findings about a peer that has
// rebooted. They need a handshake, a ping and a heartbeat.
const withdrawTime = 30 * time.Second

// hasServed reports whether a node has a ready task with an address that has run for withdrawTime.
// Otherwise a finding about the node may date from before it opened its tunnel.
func hasServed(v *store.View, nodeID string, now time.Time) bool {
	return slices.ContainsFunc(v.TasksByNode(nodeID), func(t *api.Task) bool {
		return t.Address != "" && t.Serves() && now.Sub(time.Unix(0, t.RunningNs)).Abs() >= withdrawTime
	})
}

// isUp reports whether a node is ready, and reports a tunnel key.
func (d *diagnosis) isUp(n *api.Node) bool {
	return d.states[n.GetId()].GetLiveness() == api.Liveness_LIVENESS_READY && len(n.GetDescription().GetNetwork().GetKeys()) > 0
}
