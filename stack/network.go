package stack

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"warden"
	"warden/api"
	"warden/dockerspec"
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
		r, found := dockerspec.ParseNetwork(&n.Spec, dockerspec.Options{ApplyVersion: p.now.version})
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
