package zones

import (
	"strings"

	"warden/api"
	"warden/internal/state/quota"
)

const quotaHelp = `

# Sharing the cluster
--quota limits what the zone's teams can ask for: services, tasks, reserved cpus and memory, the bytes that are stored for them,
addresses, and published ports. The limit "none" allows any use, and "default" returns to the limit of "wardenctl swarm update
--default-quota". A lower limit removes nothing. If cpus or memory has a limit, each new task must reserve or limit it.`

// quotaColumn returns the use of the zone's tasks and stored bytes, and of each other quota that
// has a limit, as in "tasks 8/10".
func quotaColumn(zone string, uses []*api.QuotaUse) string {
	var texts []string
	for _, u := range uses {
		if u.GetZone() == zone && (u.Limit != nil || u.GetName() == quota.Tasks.String() || u.GetName() == quota.Stored.String()) {
			texts = append(texts, u.GetName()+" "+quota.Text(u))
		}
	}
	return strings.Join(texts, ", ")
}
