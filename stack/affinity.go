package stack

import (
	"context"
	"slices"

	"warden/api"
	"warden/internal/clients/browse"
	"warden/internal/clients/specrule"
)

// warnOfStrangers warns of affinities that name a service which neither the stack nor the cluster
// has, as `wardenctl service create` does.
func (p *planner) warnOfStrangers(ctx context.Context) error {
	exists := map[string]bool{}
	for _, v := range p.stack.Services {
		exists[v.Spec.Name] = true
	}
	for _, s := range p.services {
		for _, name := range specrule.NamedServices(slices.Concat(s.spec.Placement.GetAffinities(), s.spec.Placement.GetAntiAffinities())) {
			if _, known := exists[name]; !known {
				// Use a filter: asking for a service that the caller cannot see would be recorded
				// as an attempt.
				found, err := browse.Records(ctx, p.client,
					&api.BrowseRequest{Kind: api.Kind_KIND_SERVICE, Filters: []*api.Filter{{Key: "name", Values: []string{name}}}})
				if err != nil {
					return err
				}
				exists[name] = slices.ContainsFunc(found, func(o *api.Object) bool { return o.GetService().GetSpec().GetName() == name })
			}
			if !exists[name] {
				p.report(&s.declared.Origin, "", "", specrule.StrangerWarning(name, s.Name), "")
			}
		}
	}
	return nil
}
