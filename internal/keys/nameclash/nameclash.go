// Package nameclash warns of DNS names that more than one party can get certified. If two zones
// allow a name, the deployers of either zone can pose as the other's service. The package is pure.
//
// The cost is linear in the number of patterns, even if all zones list the same ones.
package nameclash

import (
	"fmt"
	"iter"
	"slices"
	"strings"

	"warden/api"
	"warden/internal/keys/companyleaf"
	"warden/internal/namelist"
)

// shown bounds the zones that get a warning of their own, and the patterns in one warning.
const shown = 5

// OfChange returns the warnings for the change of a zone from before to after. It leaves out the
// names that the zone has allowed before. before is nil for a new zone. zones may include the zone.
// limits are those of the company CA, or nil.
func OfChange(zones []*api.Zone, before, after *api.Zone, limits *api.CompanyLimits) []string {
	had, has := indexOf(before), indexOf(after)
	isNew := func(pattern string) bool {
		_, wasAllowed := had.cover(pattern, "")
		return !wasAllowed
	}
	if !slices.ContainsFunc(patternsOf(after), isNew) {
		return nil
	}
	var found []clash
	for _, other := range zones {
		both := slices.AppendSeq(slices.Collect(has.clashes(other)), indexOf(other).clashes(after))
		if i := slices.IndexFunc(both, func(c clash) bool { return isNew(c.narrow.pattern) }); i >= 0 {
			found = append(found, both[i])
		}
	}
	return append(describe(found), guarded(after, limits, isNew)...)
}

// OfCompany returns the warnings for the installation of a company CA with the limits. It leaves
// out the names that the CA cannot certify.
func OfCompany(zones []*api.Zone, limits *api.CompanyLimits) []string {
	all := indexOf(zones...)
	var found []clash
	var warnings []string
	isReported := map[[2]string]bool{}
	for _, z := range zones {
		for c := range all.clashes(z) {
			pair := [2]string{min(c.narrow.zone, c.wide.zone), max(c.narrow.zone, c.wide.zone)}
			if !isReported[pair] && companyleaf.Reaches(limits, c.narrow.pattern) {
				isReported[pair] = true
				found = append(found, c)
			}
		}
		warnings = append(warnings, guarded(z, limits, func(string) bool { return true })...)
	}
	return append(describe(found), warnings...)
}

// An entry is one pattern of one zone.
type entry struct{ zone, pattern string }

// In a clash, wide allows all names that narrow allows, and belongs to another zone.
type clash struct{ narrow, wide entry }

// An index holds the names of the zones that list each pattern.
type index map[string][]string

func indexOf(zones ...*api.Zone) index {
	x := index{}
	for _, z := range zones {
		for _, pattern := range patternsOf(z) {
			x[pattern] = append(x[pattern], z.GetName())
		}
	}
	return x
}

func patternsOf(z *api.Zone) []string { return z.GetTaskPolicy().GetIdentityDns() }

// cover returns an entry that allows all names of the pattern, and is not of the zone except.
func (x index) cover(pattern, except string) (entry, bool) {
	domain, isDomain := strings.TrimPrefix(pattern, "*."), true
	for wide := pattern; isDomain; wide = "*." + domain {
		for _, zone := range x[wide] {
			if zone != except {
				return entry{zone, wide}, true
			}
		}
		_, domain, isDomain = strings.Cut(domain, ".")
	}
	return entry{}, false
}

// clashes yields one clash for each pattern of z that another zone of the index covers.
func (x index) clashes(z *api.Zone) iter.Seq[clash] {
	return func(yield func(clash) bool) {
		for _, pattern := range patternsOf(z) {
			wide, isCovered := x.cover(pattern, z.GetName())
			if isCovered && !yield(clash{entry{z.GetName(), pattern}, wide}) {
				return
			}
		}
	}
}

// describe returns a warning for each of the first clashes, and one that names the other zones.
func describe(found []clash) (warnings []string) {
	var further []string
	for i, c := range found {
		if i >= shown {
			further = append(further, c.wide.zone+" with "+c.narrow.zone)
			continue
		}
		warnings = append(warnings, fmt.Sprintf("the DNS names %s of zone %s and %s of zone %s overlap, "+
			"so the deployers of either zone can pose as services of the other", c.wide.pattern, c.wide.zone, c.narrow.pattern, c.narrow.zone))
	}
	if len(further) > 0 {
		warnings = append(warnings, "the DNS names of these zones overlap too: "+namelist.Some(further, shown))
	}
	return warnings
}

// guarded warns if the company CA can certify names of a guarded zone. It considers only the
// patterns that counts accepts.
func guarded(z *api.Zone, limits *api.CompanyLimits, counts func(pattern string) bool) []string {
	if z.GetGuard() == nil {
		return nil
	}
	reached := slices.DeleteFunc(slices.Clone(patternsOf(z)), func(pattern string) bool {
		return !counts(pattern) || !companyleaf.Reaches(limits, pattern)
	})
	if len(reached) == 0 {
		return nil
	}
	return []string{"zone " + z.GetName() + " is guarded, so its tasks get no company certificate. " +
		"Whoever controls a manager can still use the company CA to pose as " + namelist.Some(reached, shown)}
}
