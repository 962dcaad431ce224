package status

import (
	"cmp"
	"slices"

	"warden"
	"warden/api"
	"warden/internal/clients/finding"
	"warden/internal/clients/workerzones"
	"warden/store"
)

// farFromWorkers names the services that wait in the default zone while all workers are in other
// zones, and says how to move the first one. A task's own reason cannot name another zone. Pure.
func farFromWorkers(v *store.View) (found finding.List) {
	zones := workerzones.Of(slices.Values(v.Nodes()))
	if zones == nil {
		return nil
	}
	// One volume of the zone is enough for Move, and keeps the cost linear.
	var volumes []*api.Volume
	for _, volume := range v.Volumes() {
		if volume.Zone == warden.DefaultZone {
			volumes = []*api.Volume{volume}
		}
	}
	var names []string
	var first string
	for _, s := range v.Services() {
		if s.Spec.GetTask().GetZone() != warden.DefaultZone || slices.ContainsFunc(v.TasksByService(s.Id), (*api.Task).Holds) {
			continue
		}
		if move := zones.Move(s, volumes); move != "" {
			names, first = append(names, s.Spec.Name), cmp.Or(first, ". For "+s.Spec.Name+", "+move)
		}
	}
	found.Add(finding.FarFromWorkers, zones.String(), names, first)
	return found
}
