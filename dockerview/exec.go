package dockerview

import "warden/api"

// Exec says whether operators may run commands in the zone's tasks.
func Exec(z *api.Zone) string {
	if z.GetTaskPolicy().GetExecForbidden() {
		return "forbid"
	}
	return "allow"
}
