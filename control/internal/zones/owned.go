package zones

import (
	"cmp"
	"fmt"
	"slices"

	"warden"
	"warden/api"
	"warden/control/internal/needs"
	"warden/control/internal/report"
	"warden/store"
)

// changeOwned changes the names and ports that z owns, in place. The warnings name the objects of
// other zones that already have what z comes to own.
func changeOwned(v *store.View, op string, z *api.Zone, remove, add *api.Owned) (warnings []string, err error) {
	z.Owned, err = z.Owned.Changed(remove, add)
	if err := cmp.Or(warden.Wrap(op, err), needs.Owned.CheckIf(z.Owned != nil, op, v.ApplyVersion())); err != nil || add == nil {
		return nil, err
	}
	added := &api.Zone{Name: z.Name}
	added.Owned, _ = added.Owned.Changed(nil, add) // The first call has accepted add.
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
	return report.Line("these objects of other zones keep the names and ports that they have: ", inTheWay, ""), nil
}
