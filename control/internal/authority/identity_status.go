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
	"warden/control/internal/cluster"
	"warden/control/internal/core"
	"warden/control/internal/lookup"
	"warden/control/internal/nodes"
	"warden/control/internal/report"
	"warden/identity"
	"warden/internal/clients/finding"
	"warden/internal/keys/firstfiles"
	"warden/store"
)

// IdentityStatus describes the workload CA, the company CA, and the SVIDs in the caller's zones.
func IdentityStatus(ctx context.Context, s *core.Call, _ *api.IdentityStatusRequest) (*api.IdentityStatusReply, error) {
	v, err := s.Fresh(ctx)
	if err != nil {
		return nil, err
	}
	c := v.Cluster()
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
	if c.GetWorkloadCa().GetRotation() != nil {
		earliest, latest := identity.StepTimes(c)
		r.StepEarliestNs, r.StepLatestNs = earliest.UnixNano(), latest.UnixNano()
	}
	r.Services = serviceIdentities(s, v, time.Now())
	r.CompanyCa, r.CompanyServices = shownCompanyCA(v), cluster.CompanyServices(v, time.Now().UnixNano())
	return r, nil
}

// serviceIdentities describes the services whose programs may lag behind the CA.
func serviceIdentities(s *core.Call, v *store.View, now time.Time) (all []*api.ServiceIdentity) {
	for _, f := range filesByService(v, now) {
		if len(f.exposed)+len(f.bundleUnread)+len(f.awaited)+len(f.unset) == 0 {
			continue
		}
		all = append(all, &api.ServiceIdentity{Id: f.id, Name: f.name, Exposed: uint32(len(f.exposed)),
			BundleUnread: uint32(len(f.bundleUnread)), Awaited: uint32(len(f.awaited)), Unset: uint32(len(f.unset)),
			Obstacle: f.obstacle(v, now), Restartable: firstfiles.Restartable(f.service),
			Deployable: f.service != nil && s.Authorise(v, store.Delete(f.service)) == nil})
	}
	return all
}

// shownWorkloadCA returns the workload CA without its keys, or nil. An operator who is limited to
// zones gets only the bundle, the times of a rotation, and the fields that say whether tasks may
// trust a stolen CA. Outside hosts belong to no zone, and the reason for a rotation may name a node
// of any zone.
func shownWorkloadCA(v *store.View) *api.WorkloadCA {
	w := lookup.Redact(store.Wrap(v.Cluster())).GetCluster().GetWorkloadCa()
	if w == nil || v.SeesAllZones() {
		return w
	}
	shown := &api.WorkloadCA{Sequence: w.Sequence, Cert: w.Cert, NextCert: w.NextCert, OldCerts: w.OldCerts,
		TokenKey: w.TokenKey, NextTokenKey: w.NextTokenKey, OldTokenKeys: w.OldTokenKeys,
		OutdatedBefore: w.OutdatedBefore, DistrustedBefore: w.DistrustedBefore, ExposedBefore: w.ExposedBefore}
	if r := w.Rotation; r != nil {
		shown.Rotation = &api.IdentityRotation{StepNs: r.StepNs, OverlapNs: r.OverlapNs,
			Compromised: r.Compromised, Slowed: r.Slowed, KeyKnown: r.KeyKnown}
	}
	return shown
}

// shownCompanyCA returns the company CA without its keys, or nil. An operator who is limited to
// zones gets what a deployer needs: the chains, their limits and times, and the revocation lists.
// Such an operator sees neither the request nor the exposure, which would reveal that a manager was
// removed.
func shownCompanyCA(v *store.View) *api.CompanyCA {
	company := lookup.Redact(store.Wrap(v.Cluster())).GetCluster().GetCompanyCa()
	if company == nil || v.SeesAllZones() {
		return company
	}
	shown := &api.CompanyCA{}
	for _, i := range company.Issuers {
		if i.Active() || len(i.Crl) > 0 {
			shown.Issuers = append(shown.Issuers, &api.CompanyIssuer{Serial: i.Serial, SignedBy: i.SignedBy, NotAfterNs: i.NotAfterNs,
				SignsFromNs: i.SignsFromNs, Crl: i.Crl, Chain: i.Chain, ChainNotAfterNs: i.ChainNotAfterNs, Limits: i.Limits})
		}
	}
	if len(shown.Issuers) == 0 {
		return nil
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
	r.Add(finding.AudienceWithheld, withheldTokens(v))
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
	slices.Sort(expired)
	slices.Sort(overdue)
	r.Add(finding.SVIDsExpired, expired)
	r.Add(finding.SVIDsOverdue, overdue)
	if slices.ContainsFunc(v.Tombstones(), func(t *api.Tombstone) bool { return nodes.Slowed(c.WorkloadCa, t) }) {
		r.Add(finding.StolenSVIDs)
	}
	if c.WorkloadCa.Rotation != nil {
		r.Add(finding.WorkloadCARotating)
	}
}

// withheldTokens names the services with running tasks whose zones have stopped allowing one of
// their audiences.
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
	return slices.Sorted(maps.Keys(found))
}

// OutsideHosts finds the outside hosts that need a new certificate. A finding ends with the
// certificate, because the cluster cannot tell whether a host is still in use. Pure.
func OutsideHosts(w *api.WorkloadCA, now time.Time) (found finding.List) {
	var ending, replaced []string
	for e, state := range clusterhealth.Externals(w, now) {
		switch state {
		case clusterhealth.ExternalEndsSoon:
			ending = append(ending, e.Name)
		case clusterhealth.ExternalOldCA, clusterhealth.ExternalUntrusted:
			replaced = append(replaced, e.Name)
		}
	}
	found.Add(finding.OutsideExpiring, warden.FormatSpan(clusterhealth.ExternalWarning), ending)
	found.Add(finding.OutsideOldCA, replaced)
	return found
}
