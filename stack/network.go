package stack

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"warden"
	"warden/api"
	"warden/dockerspec"
	"warden/internal/clients/specrule"
	"warden/stack/compose"
)

type networkChange struct {
	Change
	origin  *compose.Origin
	request *api.CreateNetworkRequest
}

func (p *planner) planNetworks() {
	for _, n := range p.stack.Networks {
		k := key{api.Kind_KIND_NETWORK, n.Spec.Name}
		if n.External {
			p.external(&n.Origin, k)
			continue
		}
		r, found := dockerspec.ParseNetwork(&n.Spec, dockerspec.Options{})
		p.found(&n.Origin, found)
		stored, ours := p.claim(&n.Origin, k)
		if !ours {
			continue
		}
		p.usable[k] = true
		c := &networkChange{Change{Action: Create, Kind: k.kind, Name: k.name}, &n.Origin, r}
		named := n.Spec.Labels[dockerspec.ZonesLabel] != ""
		if now := stored.object.GetNetwork(); now != nil {
			c.Action, c.ID, c.Zones = Keep, now.Id, now.Zones
			p.compareNetwork(c, now, named)
		} else {
			if !named {
				r.Zones = p.zonesFor(&n.Origin, k)
			}
			c.Zones = r.Zones
		}
		p.networks = append(p.networks, c)
	}
}

// checkIPv6 reports each enable_ipv6 that a zone forbids. Managers check this too, but only for new
// networks, and cannot name the line of the file. A network that already has the setting gets only
// a warning, so that forbidding IPv6 in a zone blocks no deploy.
func (p *planner) checkIPv6(ctx context.Context) error {
	asks := func(c *networkChange) bool { return specrule.AsksForIPv6(c.request.Options) }
	if !slices.ContainsFunc(p.networks, asks) {
		return nil
	}
	policies, err := p.zonePolicies(ctx)
	if err != nil {
		return err
	}
	for _, c := range p.networks {
		had := specrule.AsksForIPv6(p.now.records[key{c.Kind, c.Name}].object.GetNetwork().GetOptions())
		for _, zone := range c.Zones {
			policy, isKnown := policies[zone]
			switch err := specrule.CheckNetworkIPv6(c.request.Options, zone, policy); {
			case err == nil || !isKnown:
			case had:
				p.report(c.origin, "EnableIPv6", "", "has no effect, because "+err.Error(), warden.HintOf(err))
			default:
				p.refuse(c.origin, "EnableIPv6", err)
				// The managers would repeat the refusal.
				delete(c.request.Options, specrule.IPv6Option)
			}
		}
	}
	return nil
}

// zonePolicies returns the policies of the zones that the caller sees, by name.
func (p *planner) zonePolicies(ctx context.Context) (map[string]*api.TaskPolicy, error) {
	if e := p.opt.Guarded; e != nil {
		return map[string]*api.TaskPolicy{e.Charter().Zone(): e.Charter().Rules().GetTaskPolicy()}, nil
	}
	reply, err := p.client.List(ctx, &api.ListRequest{Kind: api.Kind_KIND_ZONE})
	policies := map[string]*api.TaskPolicy{}
	for _, o := range reply.GetObjects() {
		policies[o.GetZone().GetName()] = o.GetZone().GetTaskPolicy()
	}
	return policies, err
}

// compareNetwork reports where the file differs from an existing network, which cannot be changed.
// A difference in what the network protects is an error.
func (p *planner) compareNetwork(c *networkChange, now *api.Network, namesZones bool) {
	r := c.request
	differs := func(is bool, code warden.Code, field, has string) {
		if is {
			p.report(c.origin, field, code, fmt.Sprintf("network %s exists %s, and a network cannot be changed", c.Name, has),
				"give the network another name, or first delete the stack's services and secrets: `wardenctl stack rm "+p.stack.Name+"`")
		}
	}
	differs(r.Internal != now.Internal, warden.CodeInvalid, "Internal", fmt.Sprintf("with `internal: %t`", now.Internal))
	differs(namesZones && !slices.Equal(r.Zones, slices.Sorted(slices.Values(now.Zones))), warden.CodeInvalid, "Labels", "with the zones "+strings.Join(now.Zones, ", "))
	differs(r.Subnet != now.Subnet, "", "IPAM", "with another subnet")
	mtu, _ := api.ParseMTU(r.Options[api.MTUOption]) // An invalid value has its own warning.
	differs(mtu != now.Mtu, "", "Options", "with another MTU")
	differs(!maps.Equal(r.Labels, now.Labels), "", "Labels", "with other labels")
}
