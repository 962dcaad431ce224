package dockerview

import "warden/api"

// Quotas returns the member that shows the use and the limit of each quota of a zone. Processors
// count in billionths, and a missing limit is null.
func Quotas(uses []*api.QuotaUse) Member {
	view := Object{}
	for _, u := range uses {
		var limit any
		if u.Limit != nil {
			limit = u.GetLimit()
		}
		view = append(view, Member{u.GetName(), Object{{"Used", u.GetUsed()}, {"Limit", limit}}})
	}
	return Member{"Quotas", view}
}
