package clusterplan

import (
	"fmt"
	"slices"
	"strings"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/clusterfile"
	"warden/cmd/wardenctl/internal/settings"
	"warden/internal/state/quota"
)

// This file decides what becomes of each object. It fills in the plan's goal and its entries.

// prunes reports whether an object that the file lacks is to be removed. If not, it names the
// object in the plan.
func (p *Plan) prunes(o object) bool {
	if !p.options.Prune {
		p.add(leaves, o, nil, "is not in the file; add it there, or remove it with --prune")
	}
	return p.options.Prune
}

func compared(c settings.Change) bool { return c.Compared }
func applied(c settings.Change) bool  { return !c.Compared }
func widens(c settings.Change) bool   { return c.Widens }
func narrows(c settings.Change) bool  { return c.Narrows }

func (p *Plan) compareSettings() {
	p.goal.cluster = p.file.Cluster
	var remarks []string
	if path := api.DataPathOf(p.goal.cluster.DataPathPort); path != api.DataPathOf(p.old.cluster.DataPathPort) {
		remarks = []string{"the traffic between nodes moves to the UDP ports " + path.String() + ", so open them in all firewalls first"}
	}
	p.add(updates, theSettings, p.byQuota(diffSettings(p.old.cluster, p.goal.cluster), nil, nil), remarks...)
	stated := func(key string) bool { return p.file.Has(theSettings.path(key)...) }
	for _, c := range where(settings.DiffCluster(p.old.cluster, p.file.Cluster, stated), compared) {
		p.add(leaves, theSettings, []settings.Change{c}, howToSet(c)...)
	}
}

func (p *Plan) diffZone(old, next *api.Zone) []settings.Change {
	return p.byQuota(where(settings.DiffZone(old, next, p.old.cluster, p.goal.cluster), applied), old, next)
}

// byQuota gives each quota a change of its own, so that only the limits that rise are marked. Nil
// zones have the default quotas.
func (p *Plan) byQuota(changes []settings.Change, old, next *api.Zone) (all []settings.Change) {
	for _, c := range changes {
		if c.Shape != settings.Map {
			all = append(all, c)
			continue
		}
		for i, name := range quota.Names {
			named := func(text string) bool { return strings.HasPrefix(text, name+"=") }
			was, is := limit(p.old.cluster, old, quota.Resource(i)), limit(p.goal.cluster, next, quota.Resource(i))
			if removed, added := where(c.Removed, named), where(c.Added, named); len(removed)+len(added) > 0 {
				all = append(all, settings.Change{Row: c.Row, Removed: removed, Added: added, Widens: is > was, Narrows: is < was})
			}
		}
	}
	return all
}

// limit returns a zone's limit for comparisons. The conversion makes quota.None the highest.
func limit(c *api.Cluster, z *api.Zone, r quota.Resource) uint64 {
	return uint64(quota.Limit(&api.Cluster{ApplyVersion: warden.ApplyVersion, DefaultQuotas: c.DefaultQuotas}, z, r))
}

func (p *Plan) compareZone(o object, old, want *api.Zone) {
	switch {
	case want == nil:
		p.unlistedZone(o, old)
	case want.Guard != nil && old.GetGuard() == nil:
		// An ordinary zone with that name would run unsigned tasks, and show its secrets to
		// managers.
		p.add(leaves, o, nil, "is guarded in the file, but the cluster has no charter for it, so its settings and new grants must wait",
			"let a signer upload the charter with "+command("zone", "push", o.name)+
				", or start one with `wardenctl zone guard`; then apply the file again")
	case old == nil:
		p.goal.zones[o.name] = want
		p.add(creates, o, p.diffZone(nil, want))
	default:
		next := api.Shallow(want)
		next.Id, next.Meta, next.Guard = old.Id, old.Meta, old.Guard
		if old.Guard != nil {
			next.TaskPolicy, next.HostNetworkForbidden, next.HostPorts = old.TaskPolicy, old.HostNetworkForbidden, old.HostPorts
		}
		p.goal.zones[o.name] = next
		p.add(updates, o, p.diffZone(old, next))
		if signed := p.diffZone(next, want); len(signed) > 0 {
			p.add(leaves, o, signed, howToSign(o.name, signed)...)
		}
		if old.Guard != nil && want.Guard == nil {
			p.add(leaves, o, nil, `is guarded, so add "guarded: true" to the file; otherwise a new cluster would get an ordinary zone`)
		}
	}
}

func (p *Plan) unlistedZone(o object, old *api.Zone) {
	if o.name == warden.DefaultZone {
		if p.options.Prune {
			p.compareZone(o, old, &api.Zone{Name: o.name})
		} else if len(p.diffZone(old, nil)) > 0 {
			p.add(leaves, o, nil, "has rules, but is not in the file; add it there, or reset its rules with --prune")
		}
		return
	}
	if !p.prunes(o) {
		return
	}
	for _, name := range names(p.old.operators) {
		for _, g := range endingGrants(p.old.operators[name]) {
			if slices.Contains(g.Zones, o.name) {
				p.add(leaves, o, nil, "is not in the file, but stays while operator "+name+" has the grant "+g.Text())
				return
			}
		}
	}
	if old.Guard != nil {
		p.add(leaves, o, nil,
			"is not in the file, but an apply removes no charter; add the zone there, or run "+command("zone", "rm", o.name))
		return
	}
	delete(p.goal.zones, o.name)
	// Other zones can then take the names and ports that this zone has owned.
	p.add(removes, o, p.diffZone(&api.Zone{Owned: old.Owned}, nil))
}

func (p *Plan) compareIssuer(o object, old, want *api.OIDCIssuer) {
	if want == nil {
		if p.prunes(o) {
			delete(p.goal.issuers, o.name)
			p.add(removes, o, nil)
		}
		return
	}
	if old != nil && old.Url != want.Url {
		p.add(removes, o, nil, "the file has another URL than "+old.Url+", so the issuer is replaced, and its bindings and logins end")
		old = nil
	}
	next, err := settings.IssuerUpdate(old, want)
	if err != nil {
		p.refuse(err, o)
		p.goal.issuers[o.name] = want // The issuer's bindings are no further faults.
		return
	}
	p.goal.issuers[o.name] = next
	if old == nil {
		p.add(creates, o, settings.DiffIssuer(nil, next))
	} else {
		p.add(updates, o, settings.DiffIssuer(old, next))
	}
	if rest := where(settings.DiffIssuer(next, want), compared); len(rest) > 0 {
		p.add(leaves, o, rest, "an apply changes no key and no secret; run `"+settings.IssuerCommand(want)+"`")
	}
}

// survivingBindings returns the operator's bindings whose issuers are neither removed nor replaced.
func (p *Plan) survivingBindings(o *api.Operator) []string {
	return where(o.OidcBindings, func(b string) bool {
		return p.old.issuers[api.IssuerOf(b)].GetUrl() == p.goal.issuers[api.IssuerOf(b)].GetUrl()
	})
}

func (p *Plan) compareOperator(o object, old *api.Operator, wanted *state) {
	want := wanted.operators[o.name]
	if want == nil {
		p.unlistedOperator(o, old)
		return
	}
	p.checkReferences(o, want, wanted)
	parts := where(partsOf(want), func(g part) bool {
		lacksCharter := wanted.zones[g.zone].GetGuard() != nil && p.old.zones[g.zone].GetGuard() == nil
		return !lacksCharter || p.old.zones[g.zone] != nil && g.heldBy(old)
	})
	if old == nil {
		p.goal.operators[o.name] = withRights(want, parts, want.OidcBindings, want.Subjects)
		p.add(creates, o, settings.DiffOperator(nil, p.goal.operators[o.name]), howToLogIn(want)...)
	} else {
		p.updateOperator(o, old, withRights(old, parts, want.OidcBindings, want.Subjects))
	}
	if len(parts) < len(partsOf(want)) {
		p.add(leaves, o, settings.DiffOperator(p.goal.operators[o.name], want), "a grant in a guarded zone waits for the zone's charter")
	}
}

func (p *Plan) unlistedOperator(o object, old *api.Operator) {
	parts := partsOf(old)
	if !clusterfile.Temporary(old) && p.prunes(o) {
		if parts = nil; len(endingGrants(old)) == 0 {
			delete(p.goal.operators, o.name)
			p.add(removes, o, settings.DiffOperator(old, nil))
			return
		}
	}
	p.updateOperator(o, old, withRights(old, parts, p.survivingBindings(old), old.Subjects))
}

func (p *Plan) updateOperator(o object, old, next *api.Operator) {
	var remarks []string
	for _, g := range endingGrants(old) {
		if len(common(split(g), partsOf(next))) > 0 {
			remarks = append(remarks, "has the grant "+g.Text()+"; what the file lists of it will not end")
		} else {
			remarks = append(remarks, "keeps the grant "+g.Text())
		}
	}
	// A binding to a replaced issuer admits other people, so it counts as removed and added.
	unbound := withRights(old, partsOf(old), p.survivingBindings(old), old.Subjects)
	p.goal.operators[o.name] = next
	p.add(updates, o, append(settings.DiffOperator(old, unbound), settings.DiffOperator(unbound, next)...), remarks...)
}

// checkReferences refuses the grants and bindings whose zones and issuers would not exist.
func (p *Plan) checkReferences(o object, want *api.Operator, wanted *state) {
	missing := func(key string, other object) {
		why := "is neither in the file nor in the cluster"
		if p.old.zones[other.name] != nil && key == "grant" || p.old.issuers[other.name] != nil && key == "oidc" {
			why = "is not in the file, so --prune would remove it"
		}
		p.refuse(warden.Hint(warden.Errorf(warden.CodeNotFound, "", "%s refers to %s, which %s", o, other, why),
			fmt.Sprintf("correct the name, or add %s below %q", other.name, other.section+":")), o, key)
	}
	for _, name := range want.Zones() {
		if p.goal.zones[name] == nil && wanted.zones[name] == nil {
			missing("grant", zoneNamed(name))
		}
	}
	for _, binding := range want.OidcBindings {
		if name := api.IssuerOf(binding); p.goal.issuers[name] == nil {
			missing("oidc", issuerNamed(name))
		}
	}
}
