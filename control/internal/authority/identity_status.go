package authority

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"warden"
	"warden/api"
	"warden/clusterhealth"
	"warden/control/internal/core"
	"warden/control/internal/lookup"
	"warden/control/internal/needs"
	"warden/control/internal/nodes"
	"warden/control/internal/report"
	"warden/identity"
	"warden/store"
)

// IdentityStatus describes the workload CA, and the SVIDs in the caller's zones.
func IdentityStatus(ctx context.Context, s *core.Call, _ *api.IdentityStatusRequest) (*api.IdentityStatusReply, error) {
	v, err := s.Fresh(ctx)
	if err != nil {
		return nil, err
	}
	c := v.Cluster()
	if err := needs.Identities.Check("reading the workload CA", c.GetApplyVersion()); err != nil {
		return nil, err
	}
	r := &api.IdentityStatusReply{TrustDomain: identity.TrustDomain(c), TtlNs: int64(identity.TTL(c, nil)), Ca: shownWorkloadCA(v),
		Issuer: identity.Issuer(c)}
	var ids []string
	for id, tasks := range identity.Holders(v.Tasks()) {
		r.Tasks += uint32(tasks)
		if v.Node(id) != nil {
			ids = append(ids, id)
		}
	}
	for i, state := range s.Cluster.NodeStates(ids) {
		r.ExpiresNs = clusterhealth.Earlier(r.ExpiresNs, state.GetIdentity().GetExpiresNs())
		if state.GetIdentity().GetSequence() != r.Ca.GetSequence() {
			r.LateNodes = append(r.LateNodes,
				&api.LateNode{NodeId: ids[i], Hostname: v.Node(ids[i]).Hostname, Down: state.GetLiveness() == api.Liveness_LIVENESS_DOWN})
		}
	}
	slices.SortFunc(r.LateNodes, func(a, b *api.LateNode) int {
		return cmp.Or(cmp.Compare(a.Hostname, b.Hostname), cmp.Compare(a.NodeId, b.NodeId))
	})
	return r, nil
}

// shownWorkloadCA returns the workload CA without its keys, or nil. An operator who is limited to
// zones gets only the bundle and the times of a rotation. Outside hosts belong to no zone, and the
// reason for a rotation may name a node of any zone.
func shownWorkloadCA(v *store.View) *api.WorkloadCA {
	w := lookup.Redact(store.Wrap(v.Cluster())).GetCluster().GetWorkloadCa()
	if w == nil || v.SeesAllZones() {
		return w
	}
	shown := &api.WorkloadCA{Sequence: w.Sequence, Cert: w.Cert, NextCert: w.NextCert, OldCerts: w.OldCerts,
		TokenKey: w.TokenKey, NextTokenKey: w.NextTokenKey, OldTokenKeys: w.OldTokenKeys}
	if r := w.Rotation; r != nil {
		shown.Rotation = &api.IdentityRotation{StepNs: r.StepNs, OverlapNs: r.OverlapNs}
	}
	return shown
}

// ReportIdentities reports the earliest expiry of an SVID, the nodes that have missed a renewal,
// and a rotation that is under way. r.Nodes must hold the states of v.Nodes(), in the same order.
func ReportIdentities(r report.Status, v *store.View, now time.Time) {
	c := v.Cluster()
	if c.GetWorkloadCa() == nil {
		return
	}
	r.Unwell = append(r.Unwell, withheldTokens(v)...)
	holders := identity.Holders(v.Tasks())
	var expired, overdue []string
	for i, n := range v.Nodes() {
		end := r.Nodes[i].GetIdentity().GetExpiresNs()
		if end == 0 || holders[n.Id] == 0 {
			continue
		}
		r.IdentityExpiresNs = clusterhealth.Earlier(r.IdentityExpiresNs, end)
		switch left := time.Unix(0, end).Sub(now); {
		case left <= 0:
			expired = append(expired, n.Hostname)
		case left < identity.TTL(c, v.Zone(n.Zone))/3: // The renewal is due with two thirds left.
			overdue = append(overdue, n.Hostname)
		}
	}
	const advice = "; check the connection and the log of each node"
	if slices.Sort(expired); len(expired) > 0 {
		r.Expiring("identities of tasks", "SVIDs have expired on "+report.Some(expired)+advice)
	}
	if slices.Sort(overdue); len(overdue) > 0 {
		r.Expiring("identities of tasks", "the renewal of SVIDs is overdue on "+report.Some(overdue)+advice)
	}
	if v.SeesAllZones() && slices.ContainsFunc(v.Tombstones(), func(t *api.Tombstone) bool { return nodes.Slowed(c.WorkloadCa, t) }) {
		r.Unwell = append(r.Unwell, "the SVIDs of a compromised node are still trusted, "+
			"because the maintainer who removed it has used up their urgent rotations: "+
			"`wardenctl identity rotate --compromised` replaces the workload CA at once")
	}
	if c.WorkloadCa.Rotation != nil {
		r.Notes = append(r.Notes, "the workload CA is being replaced, and outsiders need the new bundle: see `wardenctl identity status`")
	}
}

// withheldTokens returns a line about the running tasks whose zones have stopped allowing one of
// their audiences, or nil.
func withheldTokens(v *store.View) []string {
	found := map[string]bool{}
	for _, t := range v.Tasks() {
		for _, audience := range t.GetSpec().GetIdentity().GetAudiences() {
			runs := identity.Holds(t) && t.GetDesiredState() == api.TaskState_TASK_RUNNING
			if runs && !slices.Contains(identity.Audiences(v.Zone(t.GetSpec().GetZone())), audience) {
				found[t.GetServiceName()+" ("+audience+")"] = true
			}
		}
	}
	return report.Line("these services get no token for an audience, because their zone does not allow it: ", slices.Sorted(maps.Keys(found)),
		"; run `wardenctl service update --audience-rm`, "+
			"or allow it for every service of the zone with `wardenctl zone update --audience-add`")
}

// ReportOutsideHosts names the outside hosts that need a new certificate. The lines are only notes,
// and end with the certificate, because the cluster cannot tell whether a host is still in use.
func ReportOutsideHosts(r report.Status, w *api.WorkloadCA, now time.Time) {
	var ending, replaced []string
	for e, state := range clusterhealth.Externals(w, now) {
		switch state {
		case clusterhealth.ExternalEndsSoon:
			ending = append(ending, e.Name)
		case clusterhealth.ExternalOldCA, clusterhealth.ExternalUntrusted:
			replaced = append(replaced, e.Name)
		}
	}
	const advice = "; renew them with `wardenctl identity issue`"
	r.Notes = slices.Concat(r.Notes,
		report.Line("the certificates of these outside hosts end within "+warden.FormatSpan(clusterhealth.ExternalWarning)+": ", ending, advice),
		report.Line("the certificates of these outside hosts are from an old workload CA: ", replaced, advice))
}
