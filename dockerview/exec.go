package dockerview

import "warden/api"

// Exec says whether operators may run commands in the zone's tasks.
func Exec(z *api.Zone) string {
	if z.GetTaskPolicy().GetExecForbidden() || z.GetGuard() != nil {
		return "forbid"
	}
	return "allow"
}
