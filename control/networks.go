package control

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"warden"
	"warden/api"
	"warden/store"
)

// needsNetworks returns CodeUnsupported if the apply version predates networks, because older
// managers would store network settings but ignore them.
func needsNetworks(op string, version uint32) error {
	if version >= warden.NetworksVersion {
		return nil
	}
	return upgradeFirst(op, "networks and ports become available when all managers are upgraded")
}

// createNetwork creates a network. The store allocates its virtual IPs.
func (s *call) createNetwork(ctx context.Context, r *api.CreateNetworkRequest) (*api.ChangeReply, error) {
	if err := warden.CheckNameAnyCase("network", r.Name); err != nil {
		return nil, err
	}
	op := "creating network " + r.Name
	if slices.Contains(store.ReservedNetworks, strings.ToLower(r.Name)) {
		return nil, warden.Hint(warden.Errorf(warden.CodeInvalid, op, "%q is reserved: it has a special meaning in `service create --network`", r.Name), "choose another name")
	}
	if err := checkLabels(op, r.Labels); err != nil {
		return nil, err
	}
	if err := warden.CheckLabels("options", r.Options); err != nil {
		return nil, warden.Wrap(op, err)
	}
	zones, err := s.zonesFor(slices.Compact(slices.Sorted(slices.Values(r.Zones))))
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	if len(zones) == 0 {
		zones = []string{warden.DefaultZone}
	}
	id := s.request.newID(s.cfg.ClusterID, api.Kind_KIND_NETWORK)
	hidesManager := s.sparesManagers(ctx, r.Subnet)
	return s.alter(ctx, func(v *store.View) (change, error) {
		if err := needsNetworks(op, v.ApplyVersion()); err != nil {
			return change{kind: api.Kind_KIND_NETWORK, action: op, audited: "create network", name: r.Name}, err
		}
		c, err := create(v, op, r.Name, &api.Network{Id: id, Name: r.Name, Labels: r.Labels, Zones: zones, Internal: r.Internal, Subnet: r.Subnet,
			Attachable: r.Attachable, Options: r.Options})
		if err != nil || c.already != nil {
			return c, err
		}
		if r.Attachable && v.ApplyVersion() < warden.HabitsVersion {
			return c, upgradeFirst(op, "older managers do not support --attachable")
		}
		if len(r.Options) > 0 && v.ApplyVersion() < warden.DockerFieldsVersion {
			return c, upgradeFirst(op, "older managers do not store the options of a network")
		}
		for _, z := range zones {
			if v.Zone(z) == nil {
				return c, noZone(op, z)
			}
		}
		if v.NetworkByName(r.Name) != nil {
			return c, warden.Hint(warden.Errorf(warden.CodeExists, op, "a network with this name exists"), "use it, or choose another name")
		}
		if hidesManager != nil {
			return c, warden.Wrap(op, hidesManager)
		}
		return c, checkCase(v, op, api.Kind_KIND_NETWORK, r.Name)
	})
}

// removeNetwork removes a network that no service is in.
func (s *call) removeNetwork(ctx context.Context, r *api.ReferenceRequest) (*api.ChangeReply, error) {
	return s.remove(ctx, api.Kind_KIND_NETWORK, r.Reference)
}

// resolveNetworks finds each network that the service names.
func resolveNetworks(v *store.View, op string, t *api.TaskSpec) error {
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

// networkUses returns the services in each network.
func networkUses(v *store.View, networks []*api.Network) []*api.NetworkUse {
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
