package zones

import (
	"fmt"
	"slices"

	"warden"
	"warden/api"
	"warden/control/internal/report"
	"warden/store"
)

// ownedWarnings names the objects of other zones that already have what the zone comes to own.
func ownedWarnings(v *store.View, zone string, add *api.Owned) []string {
	if add == nil {
		return nil
	}
	added := &api.Zone{Name: zone}
	added.Owned, _ = added.Owned.Changed(nil, add) // The zone's record has accepted add.
	var inTheWay []string
	note := func(r store.Record, kind api.Kind) {
		taken := api.TakenBy(r)
		if names := taken.From(added); len(names) > 0 && names[0] == taken.Names[0] {
			inTheWay = append(inTheWay, store.Noun(kind)+" "+names[0])
		} else if len(names) > 0 {
			inTheWay = append(inTheWay, fmt.Sprintf("%s %s (as %s)", store.Noun(kind), taken.Names[0], warden.Clip(names[0])))
		}
	}
	for _, s := range v.Services() {
		note(s, api.Kind_KIND_SERVICE)
		ports := slices.Concat(s.Ports, s.Spec.Ports)
		if i := slices.IndexFunc(ports, func(p *api.PortConfig) bool { return s.TakesFrom(added, p) }); i >= 0 {
			inTheWay = append(inTheWay, fmt.Sprintf("service %s (port %d)", s.Spec.Name, ports[i].Published))
		}
	}
	for _, s := range v.Secrets() {
		note(s, api.Kind_KIND_SECRET)
	}
	for _, s := range v.Configs() {
		note(s, api.Kind_KIND_CONFIG)
	}
	for _, n := range v.Networks() {
		note(n, api.Kind_KIND_NETWORK)
	}
	slices.Sort(inTheWay)
	return report.Line("these objects of other zones keep the names and ports that they have: ", inTheWay, "")
}
