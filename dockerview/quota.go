package dockerview

import (
	"maps"
	"slices"

	"warden/api"
)

// ownQuotas returns the member with the zone's own limits, if it has any. The
// limit -1 lifts the cluster's default.
func ownQuotas(z *api.Zone) []Member {
	var own Object
	for _, name := range slices.Sorted(maps.Keys(z.GetQuotas())) {
		own = append(own, Member{name, z.GetQuotas()[name]})
	}
	if own == nil {
		return nil
	}
	return []Member{{"OwnQuotas", own}}
}

// Quotas returns the member that shows the use and the limit of each quota of a zone. Processors
// count in billionths, and a missing limit is null. There is no member if uses is empty.
func Quotas(uses []*api.QuotaUse) []Member {
	if len(uses) == 0 {
		return nil
	}
	view := Object{}
	for _, u := range uses {
		var limit any
		if u.Limit != nil {
			limit = u.GetLimit()
		}
		view = append(view, Member{u.GetName(), Object{{"Used", u.GetUsed()}, {"Limit", limit}}})
	}
	return []Member{{"Quotas", view}}
}
