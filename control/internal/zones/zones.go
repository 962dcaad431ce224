// Package zones handles the calls about zones and the charters of guarded zones. Package guarded
// checks other changes against a charter.
package zones

import (
	"cmp"
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/control/internal/core"
	"warden/control/internal/nodes"
	"warden/control/internal/report"
	"warden/internal/clients/specrule"
	"warden/store"
)

// CreateZone declares a zone.
func CreateZone(ctx context.Context, s *core.Call, r *api.CreateZoneRequest) (*api.ChangeReply, error) {
	if err := warden.CheckName("zone", r.Name); err != nil {
		return nil, err
	}
	op := "creating zone " + r.Name
	id := s.Request.NewID(s.ClusterID, api.Kind_KIND_ZONE)
	refused := core.Change{Kind: api.Kind_KIND_ZONE, Action: op, Audited: s.Rule.Action, Name: r.Name}
	return s.Alter(ctx, func(v *store.View) (core.Change, error) {
		z, err := normalized(op, &api.Zone{HostNetworkForbidden: r.HostNetworkForbidden, HostPorts: r.HostPorts,
			TaskPolicy: r.TaskPolicy, OfflineLimitNs: r.OfflineLimitNs, WaitForLostVolumes: r.WaitForLostVolumes,
			Owned: r.Owned, DeployOnManagers: r.DeployOnManagers}, r.Quotas)
		if err := cmp.Or(err, warden.Wrap(op, api.CheckOfflineLimit(r.OfflineLimitNs))); err != nil {
			return refused, err
		}
		z.Id, z.Name = id, r.Name
		c, err := core.Create(v, op, r.Name, z)
		protection, errProtection := protectionChange(v, op, nil, &api.Zone{}, z)
		c.Warnings = slices.Concat(ownedWarnings(v, z.Name, z.Owned), protection, deployWarnings(nil, z), sharedNames(v, nil, z))
		switch {
		case err != nil || c.Already != nil:
			return c, err
		case v.Zone(r.Name) != nil:
			return c, warden.Hint(warden.Errorf(warden.CodeExists, op, "a zone with this name exists"), "use it, or choose another name")
		case len(v.Zones()) >= warden.ZonesMax:
			return c, warden.Errorf(warden.CodeTooLarge, op, "a cluster has at most %d zones", warden.ZonesMax)
		}
		return c, cmp.Or(warden.Wrap(op, specrule.CheckZoneIPv6(z.TaskPolicy)), errProtection)
	})
}

// UpdateZone changes single settings of a zone, or replaces all of them. An update that changes
// nothing creates no new version.
func UpdateZone(ctx context.Context, s *core.Call, r *api.UpdateZoneRequest) (*api.ChangeReply, error) {
	op := "updating zone " + r.Reference
	return s.Alter(ctx, func(v *store.View) (core.Change, error) {
		c := s.ChangeOf(r.Reference)
		id, err := v.Resolve(api.Kind_KIND_ZONE, r.Reference)
		if err != nil {
			return c, err
		}
		now := v.Object(api.Kind_KIND_ZONE, id).GetZone()
		c.ID, c.Name = id, now.Name
		if done, err := s.CheckBasis(op, now.Meta, r.Version); done || err != nil {
			c.Already = now.Meta
			return c, err
		}
		z, err := changed(op, now, r)
		if err != nil {
			return c, err
		}
		if err := cmp.Or(specrule.CheckZoneIPv6(z.TaskPolicy), z.CheckAudiences(), api.CheckOfflineLimit(z.OfflineLimitNs)); err != nil {
			return c, warden.Wrap(op, err)
		}
		protection, err := protectionChange(v, op, r, now, z)
		if err != nil {
			return c, err
		}
		if proto.Equal(now, z) {
			c.Already = now.Meta
		}
		sockets, err := socketChange(v, op, now, z)
		if err != nil {
			return c, err
		}
		asked := r
		if r.Replacement != nil {
			asked = asFlags(now, z)
		}
		c.Warnings = slices.Concat(shutOut(v, now, z), setuidWarnings(v, now, z), sockets, ownedWarnings(v, z.Name, asked.OwnedAdd),
			protection, identityDNSWarnings(v, now, z, asked.IdentityDnsRemove), audienceWarnings(v, now, z, asked.AudiencesRemove),
			QuotaWarnings(v, v.Cluster(), z), egressWarnings(s, v, now, z, asked), ipv6Warnings(v, now, z), deployWarnings(now, z),
			sharedNames(v, now, z), unenforced(v, z))
		c.Ops = []*api.Operation{store.Put(z, now.Meta.Version)}
		return c, nil
	})
}

// shutOut warns of the services whose tasks a change of their zone from now to next forbids.
func shutOut(v *store.View, now, next *api.Zone) []string {
	names := servicesWhere(v, func(sv *api.Service) bool {
		name, t := sv.GetSpec().GetName(), sv.GetSpec().GetTask()
		return t.GetZone() == next.Name &&
			specrule.ZoneForbids(v.ApplyVersion(), next, name, t) && !specrule.ZoneForbids(v.ApplyVersion(), now, name, t)
	})
	return report.Line(specrule.Stopped, names, "")
}

// RemoveZone removes a zone that no object refers to.
func RemoveZone(ctx context.Context, s *core.Call, r *api.ReferenceRequest) (*api.ChangeReply, error) {
	reply, err := s.RemoveVersion(ctx, r)
	if err != nil {
		return nil, err
	}
	revoked := nodes.TokenIDs(nodes.RevokedAt(s.Seen(), reply.Index))
	reply.Warnings = append(reply.Warnings, report.Line("the join tokens of the zone are revoked: ", revoked, "")...)
	return reply, nil
}
