package control

import (
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/store"
)

// createZone declares a zone.
func (s *call) createZone(ctx context.Context, r *api.CreateZoneRequest) (*api.ChangeReply, error) {
	if err := warden.CheckName("zone", r.Name); err != nil {
		return nil, err
	}
	op := "creating zone " + r.Name
	id := s.request.newID(s.cfg.ClusterID, api.Kind_KIND_ZONE)
	return s.alter(ctx, func(v *store.View) (change, error) {
		policy, err := r.GetTaskPolicy().Normalized()
		if err != nil {
			return change{kind: api.Kind_KIND_ZONE, action: op, audited: "create zone", name: r.Name}, warden.Wrap(op, err)
		}
		z := &api.Zone{Id: id, Name: r.Name, HostNetworkForbidden: r.HostNetworkForbidden,
			HostPorts: api.ChangeHostPorts(nil, nil, r.HostPorts), TaskPolicy: policy,
			OfflineLimitNs: r.OfflineLimitNs, WaitForLostVolumes: r.WaitForLostVolumes}
		if err := api.CheckOfflineLimit(z.OfflineLimitNs); err != nil {
			return change{kind: api.Kind_KIND_ZONE, action: op, audited: "create zone", name: r.Name}, warden.Wrap(op, err)
		}
		c, err := create(v, op, r.Name, z)
		switch {
		case err != nil || c.already != nil:
			return c, err
		case v.Zone(r.Name) != nil:
			return c, warden.Hint(warden.Errorf(warden.CodeExists, op, "a zone with this name exists"), "use it, or choose another name")
		case len(v.Zones()) >= warden.ZonesMax:
			return c, warden.Errorf(warden.CodeTooLarge, op, "a cluster has at most %d zones", warden.ZonesMax)
		case z.OfflineLimitNs != 0 && v.ApplyVersion() < warden.OfflineVersion:
			return c, needsOffline(op)
		case z.WaitForLostVolumes && v.ApplyVersion() < warden.LostVolumesVersion:
			return c, needsLostVolumes(op)
		case z.TaskPolicy.GetExecForbidden() && v.ApplyVersion() < warden.ExecVersion:
			return c, needsExec(op)
		case z.TaskPolicy.GetSetuidAllowed() && v.ApplyVersion() < warden.PrivilegesVersion:
			return c, needsSetuid(op)
		case z.TaskPolicy.GetReadApi() && v.ApplyVersion() < warden.ReadAPIVersion:
			return c, needsReadAPI(op)
		case len(z.TaskPolicy.GetIdentityDns()) > 0 && v.ApplyVersion() < warden.IdentityVersion:
			return c, needsIdentityDNS(op)
		case z.TaskPolicy != nil:
			return c, needsContainers(op, v.ApplyVersion())
		case z.HostNetworkForbidden || len(z.HostPorts) > 0:
			return c, needsNetworks(op, v.ApplyVersion())
		}
		return c, nil
	})
}

// updateZone changes a zone's task policy, its rules for the host network, its offline limit, and
// its rule for lost volumes. An update that changes nothing creates no new version.
func (s *call) updateZone(ctx context.Context, r *api.UpdateZoneRequest) (*api.ChangeReply, error) {
	op := "updating zone " + r.Reference
	var warnings []string
	reply, err := s.alter(ctx, func(v *store.View) (change, error) {
		c := change{kind: api.Kind_KIND_ZONE, id: r.Reference, action: "update zone", name: r.Reference}
		id, err := v.Resolve(api.Kind_KIND_ZONE, r.Reference)
		if err == nil {
			err = needsNetworks(op, v.ApplyVersion())
		}
		if err != nil {
			return c, err
		}
		now := v.Object(api.Kind_KIND_ZONE, id).GetZone()
		z := api.Clone(now)
		if r.HostNetworkForbidden != nil {
			z.HostNetworkForbidden = *r.HostNetworkForbidden
		}
		z.HostPorts = api.ChangeHostPorts(z.HostPorts, r.HostPortsRemove, r.HostPortsAdd)
		if z.TaskPolicy, err = now.TaskPolicy.Changed(r); err != nil {
			return c, warden.Wrap(op, err)
		}
		if !proto.Equal(now.TaskPolicy, z.TaskPolicy) {
			if err := needsContainers(op, v.ApplyVersion()); err != nil {
				return c, err
			}
		}
		if r.GetExecForbidden() && v.ApplyVersion() < warden.ExecVersion {
			return c, needsExec(op)
		}
		if z.TaskPolicy.GetSetuidAllowed() && v.ApplyVersion() < warden.PrivilegesVersion {
			return c, needsSetuid(op)
		}
		if r.GetReadApi() && v.ApplyVersion() < warden.ReadAPIVersion {
			return c, needsReadAPI(op)
		}
		if len(r.IdentityDnsAdd) > 0 && v.ApplyVersion() < warden.IdentityVersion {
			return c, needsIdentityDNS(op)
		}
		if r.WaitForLostVolumes != nil {
			z.WaitForLostVolumes = *r.WaitForLostVolumes
		}
		if z.WaitForLostVolumes && v.ApplyVersion() < warden.LostVolumesVersion {
			return c, needsLostVolumes(op)
		}
		if r.OfflineLimitNs != nil {
			z.OfflineLimitNs = *r.OfflineLimitNs
		}
		if now.OfflineLimitNs != z.OfflineLimitNs && v.ApplyVersion() < warden.OfflineVersion {
			return c, needsOffline(op)
		}
		if err := api.CheckOfflineLimit(z.OfflineLimitNs); err != nil {
			return c, warden.Wrap(op, err)
		}
		if proto.Equal(now, z) {
			c.already = now.Meta
		}
		sockets, err := socketChange(v, op, now, z)
		if err != nil {
			return c, err
		}
		warnings = slices.Concat(shutOut(v, now, z), setuidWarnings(v, now, z), sockets, identityDNSWarnings(v, now, z, r.IdentityDnsRemove))
		if z.OfflineLimitNs != now.OfflineLimitNs {
			warnings = append(warnings, unlimited(v, z)...)
		}
		c.id, c.name, c.ops = id, z.Name, []*api.Operation{store.Put(z, now.Meta.Version)}
		return c, nil
	})
	if err == nil {
		reply.Warnings = warnings
	}
	return reply, err
}

// shutOut warns of the services whose tasks a change of their zone from now to next forbids.
func shutOut(v *store.View, now, next *api.Zone) []string {
	forbids := func(z *api.Zone, t *api.TaskSpec) bool {
		return z.HostNetworkForbidden && t.SharesHostNetwork() || z.TaskPolicy.At(v.ApplyVersion()).Check(t, nil) != nil
	}
	var names []string
	for _, sv := range v.Services() {
		if t := sv.GetSpec().GetTask(); t.GetZone() == next.Name && forbids(next, t) && !forbids(now, t) {
			names = append(names, sv.GetSpec().GetName())
		}
	}
	if len(names) == 0 {
		return nil
	}
	slices.Sort(names)
	return []string{"running tasks stay as they are, but these services cannot start new ones: " + some(names)}
}

// needsOffline returns the error for an offline limit, which older managers would not send to
// nodes.
func needsOffline(op string) error {
	return upgradeFirst(op, "offline limits become available when all managers are upgraded")
}

// unlimited warns about the nodes that are too old to enforce their zone's offline limit.
func unlimited(v *store.View, z *api.Zone) []string {
	var names []string
	for _, n := range v.Nodes() {
		if d := n.GetDescription(); z.OfflineLimitNs != 0 && n.GetZone() == z.Name && d != nil && d.GetApplyVersion() < warden.OfflineVersion {
			names = append(names, n.GetHostname())
		}
	}
	if len(names) == 0 {
		return nil
	}
	slices.Sort(names)
	return []string{"these nodes ignore the offline limit until they are upgraded: " + some(names)}
}

// removeZone removes a zone that no object refers to.
func (s *call) removeZone(ctx context.Context, r *api.ReferenceRequest) (*api.ChangeReply, error) {
	reply, err := s.remove(ctx, api.Kind_KIND_ZONE, r.Reference)
	if err != nil {
		return nil, err
	}
	if revoked := revokedAt(s.view(), reply.Index); len(revoked) > 0 {
		reply.Warnings = append(reply.Warnings, "the join tokens of the zone are revoked: "+some(tokenIDs(revoked)))
	}
	return reply, nil
}

func noZone(op, name string) error {
	return warden.Hint(warden.Errorf(warden.CodeNotFound, op, "there is no zone %q", name), "create it first with `wardenctl zone create`, or see `wardenctl zone ls`")
}
