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
	"warden/control/internal/needs"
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
		version := v.ApplyVersion()
		z, err := normalized(op, version, &api.Zone{HostNetworkForbidden: r.HostNetworkForbidden, HostPorts: r.HostPorts,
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
		policy := z.TaskPolicy
		return c, cmp.Or(
			needs.Owned.CheckIf(z.Owned != nil, op, version),
			needs.OnManagers.CheckIf(z.DeployOnManagers, op, version),
			needs.Offline.CheckIf(z.OfflineLimitNs != 0, op, version),
			needs.LostVolumes.CheckIf(z.WaitForLostVolumes, op, version),
			needs.SecretEnv.CheckIf(policy.GetSecretEnvForbidden(), op, version),
			needs.Exec.CheckIf(policy.GetExecForbidden(), op, version),
			needs.Setuid.CheckIf(policy.GetSetuidAllowed(), op, version),
			needs.HostMounts.CheckIf(policy.AllowsHostMounts(), op, version),
			needs.LogForward.CheckIf(policy.HasLogDestinations(), op, version),
			needs.LineFeeds.CheckIf(policy.UsesLineFeeds(), op, version),
			needs.ReadAPI.CheckIf(policy.GetReadApi(), op, version),
			needs.IdentityDNS.CheckIf(len(policy.GetIdentityDns()) > 0, op, version),
			needs.Audiences.CheckIf(len(policy.GetAudiences()) > 0, op, version),
			needs.NetShares.CheckIf(len(policy.GetShareServers()) > 0, op, version),
			needs.Protected.CheckIf(len(policy.GetProtectedServices()) > 0, op, version),
			needs.IPv6.CheckIf(policy.GetIpv6Allowed(), op, version),
			warden.Wrap(op, specrule.CheckZoneIPv6(policy)),
			needs.Egress.CheckIf(policy.HasEgress(), op, version),
			needs.Containers.CheckIf(policy != nil, op, version),
			needs.Networks.CheckIf(z.HostNetworkForbidden || len(z.HostPorts) > 0, op, version),
			errProtection,
		)
	})
}

// UpdateZone changes single settings of a zone, or replaces all of them. An update that changes
// nothing creates no new version.
func UpdateZone(ctx context.Context, s *core.Call, r *api.UpdateZoneRequest) (*api.ChangeReply, error) {
	op := "updating zone " + r.Reference
	return s.Alter(ctx, func(v *store.View) (core.Change, error) {
		c := s.ChangeOf(r.Reference)
		id, err := v.Resolve(api.Kind_KIND_ZONE, r.Reference)
		if err == nil {
			err = needs.Networks.Check(op, v.ApplyVersion())
		}
		if err != nil {
			return c, err
		}
		now := v.Object(api.Kind_KIND_ZONE, id).GetZone()
		c.ID, c.Name = id, now.Name
		if done, err := s.CheckBasis(op, now.Meta, r.Version); done || err != nil {
			c.Already = now.Meta
			return c, err
		}
		version := v.ApplyVersion()
		z, err := changed(op, version, now, r)
		if err != nil {
			return c, err
		}
		if err := cmp.Or(
			needs.Containers.CheckIf(!proto.Equal(now.TaskPolicy, z.TaskPolicy), op, version),
			needs.SecretEnv.CheckIf(r.GetSecretEnvForbidden(), op, version),
			needs.Exec.CheckIf(r.GetExecForbidden(), op, version),
			needs.Setuid.CheckIf(z.TaskPolicy.GetSetuidAllowed(), op, version),
			needs.HostMounts.CheckIf(z.TaskPolicy.AllowsHostMounts(), op, version),
			needs.LogForward.CheckIf(z.TaskPolicy.HasLogDestinations(), op, version),
			needs.LineFeeds.CheckIf(z.TaskPolicy.UsesLineFeeds(), op, version),
			needs.ReadAPI.CheckIf(r.GetReadApi(), op, version),
			needs.IdentityDNS.CheckIf(len(r.IdentityDnsAdd) > 0, op, version),
			needs.LostVolumes.CheckIf(z.WaitForLostVolumes, op, version),
			needs.Audiences.CheckIf(len(r.AudiencesAdd) > 0, op, version),
			needs.NetShares.CheckIf(len(r.ShareServersAdd) > 0, op, version),
			needs.IPv6.CheckIf(z.TaskPolicy.GetIpv6Allowed(), op, version),
			warden.Wrap(op, specrule.CheckZoneIPv6(z.TaskPolicy)),
			needs.Egress.CheckIf(z.TaskPolicy.HasEgress(), op, version),
			warden.Wrap(op, z.CheckAudiences()),
			needs.Offline.CheckIf(now.OfflineLimitNs != z.OfflineLimitNs, op, version),
			warden.Wrap(op, api.CheckOfflineLimit(z.OfflineLimitNs)),
			needs.Owned.CheckIf(z.Owned != nil, op, version),
			needs.Protected.CheckIf(r.Protect != nil, op, version),
			needs.OnManagers.CheckIf(z.DeployOnManagers, op, version),
		); err != nil {
			return c, err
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
			sharedNames(v, now, z))
		if z.OfflineLimitNs != now.OfflineLimitNs && z.OfflineLimitNs != 0 {
			c.Warnings = append(c.Warnings,
				report.Line("these nodes ignore the offline limit until they are upgraded: ", olderNodes(v, z, warden.OfflineVersion), "")...)
		}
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
