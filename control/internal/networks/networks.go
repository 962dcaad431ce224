// Package networks handles the calls about networks, and diagnoses the paths between nodes and
// between services.
package networks

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"warden"
	"warden/api"
	"warden/control/internal/core"
	"warden/control/internal/lookup"
	"warden/internal/clients/specrule"
	"warden/store"
)

// CreateNetwork creates a network. The store allocates its virtual IPs.
func CreateNetwork(ctx context.Context, s *core.Call, r *api.CreateNetworkRequest) (*api.ChangeReply, error) {
	if err := warden.CheckNameAnyCase("network", r.Name); err != nil {
		return nil, err
	}
	op := "creating network " + r.Name
	if slices.Contains(store.ReservedNetworks, strings.ToLower(r.Name)) {
		return nil, warden.Hint(warden.Errorf(warden.CodeInvalid, op,
			"%q is reserved: it has a special meaning in `service create --network`", r.Name), "choose another name")
	}
	if err := lookup.CheckLabels(op, r.Labels); err != nil {
		return nil, err
	}
	if err := warden.CheckLabels("options", r.Options); err != nil {
		return nil, warden.Wrap(op, err)
	}
	zones, err := s.ZonesFor(slices.Compact(slices.Sorted(slices.Values(r.Zones))))
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	if len(zones) == 0 {
		zones = []string{warden.DefaultZone}
	}
	id := s.Request.NewID(s.ClusterID, api.Kind_KIND_NETWORK)
	hidesManager := SparesManagers(ctx, s, r.Subnet)
	return s.Alter(ctx, func(v *store.View) (core.Change, error) {
		c, err := core.Create(v, op, r.Name,
			&api.Network{Id: id, Name: r.Name, Labels: r.Labels, Zones: zones, Internal: r.Internal, Subnet: r.Subnet,
				Attachable: r.Attachable, Options: r.Options, ZonesImplied: r.ZonesImplied})
		if err != nil || c.Already != nil {
			return c, err
		}
		for _, z := range zones {
			if v.Zone(z) == nil {
				return c, lookup.NoZone(op, z)
			}
			// In a guarded zone, the signer has checked this. A push must be able to create a
			// signed network again, whatever the zone has forbidden since.
			if err := specrule.CheckNetworkIPv6(r.Options, z, v.Zone(z).TaskPolicy); err != nil && v.Zone(z).Guard == nil {
				return c, warden.Wrap(op, err)
			}
		}
		if v.NetworkByName(r.Name) != nil {
			return c, warden.Hint(warden.Errorf(warden.CodeExists, op, "a network with this name exists"), "use it, or choose another name")
		}
		if hidesManager != nil {
			return c, warden.Wrap(op, hidesManager)
		}
		return c, warden.Wrap(op, v.CheckCase(api.Kind_KIND_NETWORK, r.Name))
	})
}

// RemoveNetwork removes a network that no service is in.
func RemoveNetwork(ctx context.Context, s *core.Call, r *api.ReferenceRequest) (*api.ChangeReply, error) {
	return s.Remove(ctx, r.Reference)
}

// ResolveNetworks finds each network that the service names.
func ResolveNetworks(v *store.View, op string, t *api.TaskSpec) error {
	for _, a := range t.GetNetwork().GetNetworks() {
		id, err := v.Resolve(api.Kind_KIND_NETWORK, cmp.Or(a.NetworkName, a.NetworkId))
		if warden.CodeOf(err) == warden.CodeNotFound {
			err = warden.Hint(err, "create it first with `wardenctl network create`, or see `wardenctl network ls`")
		}
		if err != nil {
			return warden.Wrap(op, err)
		}
		a.NetworkId, a.NetworkName = id, v.Network(id).GetName()
	}
	return nil
}

// NetworkUses returns the services in each network.
func NetworkUses(v *store.View, networks []*api.Network) []*api.NetworkUse {
	uses := make([]*api.NetworkUse, len(networks))
	for i, n := range networks {
		uses[i] = &api.NetworkUse{NetworkId: n.Id}
		for _, sv := range v.ServicesByNetwork(n.Id) {
			m := &api.NetworkMember{ServiceId: sv.Id, ServiceName: sv.GetSpec().GetName()}
			for _, a := range sv.GetSpec().GetTask().GetNetwork().GetNetworks() {
				if a.NetworkId == n.Id {
					m.Aliases = a.Aliases
				}
			}
			for _, ip := range sv.VirtualIps {
				if ip.NetworkId == n.Id {
					m.VirtualIp = ip.Address
				}
			}
			uses[i].Services = append(uses[i].Services, m)
		}
		slices.SortFunc(uses[i].Services, func(a, b *api.NetworkMember) int { return cmp.Compare(a.ServiceName, b.ServiceName) })
	}
	return uses
}
