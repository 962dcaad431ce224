package nodes

import (
	"cmp"

	"warden"
	"warden/api"
	"warden/control/internal/core"
	"warden/control/internal/fenced"
	"warden/control/internal/lookup"
	"warden/control/internal/volumes"
	"warden/store"
)

// rezone starts moving the node to the zone, or cancels a move if the node is still in that zone.
func rezone(v *store.View, n *api.Node, zone string) (warnings []string, err error) {
	switch {
	case zone == "" || zone == cmp.Or(n.NextZone, n.Zone):
		return nil, nil
	case v.Zone(zone) == nil:
		return nil, lookup.NoZone("moving node "+n.Id, zone)
	case zone != n.Zone && n.NeedsUpgrade(): // Such a node may not confirm the wipe.
		return nil, warden.Wrap("moving the node to zone "+zone, core.CheckUpgraded(n))
	}
	if err := fenced.CheckMove(v, n); err != nil {
		return nil, err
	}
	n.NextZone = zone // the store clears NextZone if the node is already in that zone
	if zone == n.Zone {
		return []string{"it stays in zone " + zone}, nil
	}
	steps := "its tasks move to other nodes, what they had is wiped, and then it gets its certificate for zone " + zone +
		": `wardenctl node ls` shows how far it is"
	return append([]string{steps}, volumes.VolumeLosses(v, n)...), nil
}
