package specrule

import "warden/api"

// Stopped precedes the names of the services whose tasks a change of their zone forbids.
const Stopped = "running tasks stay as they are, but these services cannot start new ones: "

// ZoneForbids reports whether the zone refuses new tasks of the service with this spec.
func ZoneForbids(applyVersion uint32, z *api.Zone, service string, t *api.TaskSpec) bool {
	return api.RefusesHostNetwork(applyVersion, z, service, t) || z.GetTaskPolicy().At(applyVersion).For(service).Check(t, nil) != nil
}
