package status

import (
	"cmp"

	"warden/internal/clients/finding"
	"warden/store"
)

// failingPulls names the services whose update goes on although a node cannot pull the new image.
// It gives the reason for the first one.
func failingPulls(v *store.View) (found finding.List) {
	var names []string
	first := ""
	for _, s := range v.Services() {
		if !s.GetUpdateStatus().GetState().Ongoing() {
			continue
		}
		for t := range v.BySlot(s.Id, 0) {
			if why := t.PullFailure(); why != "" {
				names, first = append(names, s.Spec.Name), cmp.Or(first, why)
				break
			}
		}
	}
	if len(names) > 0 {
		found.Add(finding.PullFailing, names, first).About[finding.Service] = names[0]
	}
	return found
}
