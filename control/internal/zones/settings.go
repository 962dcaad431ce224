package zones

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
)

// This file turns a request into the zone's next record. It is pure.

// normalized returns the settings of a zone as the store keeps them, without ID, name and guard.
func normalized(op string, asked *api.Zone, quotas *api.QuotaChange) (*api.Zone, error) {
	z := &api.Zone{HostNetworkForbidden: asked.HostNetworkForbidden, HostPorts: api.ChangeHostPorts(nil, nil, asked.HostPorts),
		OfflineLimitNs: asked.OfflineLimitNs, WaitForLostVolumes: asked.WaitForLostVolumes, DeployOnManagers: asked.DeployOnManagers}
	var errPolicy, errQuotas, errOwned error
	z.TaskPolicy, errPolicy = asked.TaskPolicy.Normalized()
	z.Quotas, errQuotas = ChangeQuotas(op, nil, quotas)
	z.Owned, errOwned = z.Owned.Changed(nil, asked.Owned)
	return z, cmp.Or(warden.Wrap(op, errPolicy), errQuotas, warden.Wrap(op, errOwned))
}

// replaced returns the zone with the settings of r.Replacement.
func replaced(op string, now *api.Zone, r *api.UpdateZoneRequest) (*api.Zone, error) {
	if !proto.Equal(r, &api.UpdateZoneRequest{Reference: r.Reference, Version: r.Version, Replacement: r.Replacement}) {
		return nil, warden.Errorf(warden.CodeInvalid, op, "a request that replaces all settings cannot also change single ones")
	}
	z, err := normalized(op, r.Replacement, &api.QuotaChange{Set: r.Replacement.Quotas})
	kept := api.Clone(now)
	z.Id, z.Meta, z.Name, z.Guard = kept.Id, kept.Meta, kept.Name, kept.Guard
	return z, err
}

// changed returns the zone after the request.
func changed(op string, now *api.Zone, r *api.UpdateZoneRequest) (*api.Zone, error) {
	if r.Replacement != nil {
		return replaced(op, now, r)
	}
	z := api.Clone(now)
	z.HostNetworkForbidden = *cmp.Or(r.HostNetworkForbidden, &z.HostNetworkForbidden)
	z.WaitForLostVolumes = *cmp.Or(r.WaitForLostVolumes, &z.WaitForLostVolumes)
	z.OfflineLimitNs = *cmp.Or(r.OfflineLimitNs, &z.OfflineLimitNs)
	z.DeployOnManagers = *cmp.Or(r.DeployOnManagers, &z.DeployOnManagers)
	z.HostPorts = api.ChangeHostPorts(z.HostPorts, r.HostPortsRemove, r.HostPortsAdd)
	var errPolicy, errQuotas, errOwned error
	z.TaskPolicy, errPolicy = now.TaskPolicy.Changed(r)
	z.Quotas, errQuotas = ChangeQuotas(op, z.Quotas, r.Quotas)
	z.Owned, errOwned = z.Owned.Changed(r.OwnedRemove, r.OwnedAdd)
	return z, cmp.Or(warden.Wrap(op, errPolicy), errQuotas, warden.Wrap(op, errOwned))
}

// asFlags describes a replacement as the request that flags would have made. It fills only the
// fields that warnings read.
func asFlags(now, next *api.Zone) *api.UpdateZoneRequest {
	was, is := now.TaskPolicy, next.TaskPolicy
	r := &api.UpdateZoneRequest{
		IdentityDnsRemove: without(was.GetIdentityDns(), is.GetIdentityDns()),
		AudiencesRemove:   without(was.GetAudiences(), is.GetAudiences()),
		EgressRemove:      without(was.GetEgressAllowed(), is.GetEgressAllowed()),
		EgressAdd:         without(is.GetEgressAllowed(), was.GetEgressAllowed()),
	}
	if was.GetEgressListed() != is.GetEgressListed() {
		r.EgressListed = new(is.GetEgressListed())
	}
	if now.HostNetworkForbidden != next.HostNetworkForbidden {
		r.HostNetworkForbidden = &next.HostNetworkForbidden
	}
	var err error
	if r.OwnedAdd, err = next.Owned.Changed(now.Owned, nil); err != nil {
		r.OwnedAdd = next.Owned // The difference has more ranges than a zone may own.
	}
	return r
}

// without returns the entries of list that the sorted list others lacks.
func without(list, others []string) []string {
	return slices.DeleteFunc(slices.Clone(list), func(entry string) bool {
		_, found := slices.BinarySearch(others, entry)
		return found
	})
}
