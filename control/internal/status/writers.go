package status

import (
	"cmp"
	"fmt"

	"warden/api"
	"warden/internal/clients/finding"
	"warden/internal/clients/specrule"
	"warden/store"
)

// twoWriters names the folders that can get two writers, and gives the ways out for the first
// service. Pure.
func twoWriters(v *store.View) (found finding.List) {
	var folders []string
	var first *api.Service
	for _, s := range v.Services() {
		if folder, _ := specrule.TwoWriters(s.Spec); folder != "" {
			folders, first = append(folders, fmt.Sprintf("%s of service %s", folder, s.Spec.Name)), cmp.Or(first, s)
		}
	}
	if first == nil {
		return nil
	}
	found.Add(finding.TwoWriters, folders, specrule.WaysOut(first.Spec)).About[finding.Service] = first.Spec.Name
	return found
}
