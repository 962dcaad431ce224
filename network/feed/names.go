package feed

import (
	"strings"

	"warden"
	"warden/api"
	"warden/internal/network/servicehost"
	"warden/taskspec"
)

// named returns a copy of a task's endpoint with the fields that give the task its names. Only the
// task's networks get these fields, because the scopes of published ports also go to other zones.
func named(e *api.TaskEndpoint, t *api.Task) *api.TaskEndpoint {
	e = api.Shallow(e)
	e.Hostname, e.Edition, e.Stopping = sharedHostname(t), t.GetSpec().GetEdition(), t.GetDesiredState() != api.TaskState_TASK_RUNNING
	e.Slot, e.AwaitsHealth = servicehost.Slot(t), !e.Ready && hasHealthCheck(t)
	return e
}

// hasHealthCheck reports whether the task has a health check. Managers learn of an image's own
// check only from the task's status.
func hasHealthCheck(t *api.Task) bool {
	test := t.GetSpec().GetHealth().GetTest()
	return len(test) > 0 && test[0] != "NONE" || t.GetStatus().GetHealth() != api.Health_HEALTH_UNSPECIFIED
}

// sharedHostname returns the host name that the task's service chose, as other tasks look it up. It
// returns "" if there is none, or if the name must stay private to the task.
func sharedHostname(t *api.Task) string {
	name := strings.ToLower(strings.TrimSuffix(t.Hostname(), "."))
	switch {
	// An older service may have the name of an outside host, which its peers must still reach.
	case strings.Contains(name, ".") && t.GetSpec().GetEdition() < warden.FirstEdition:
		return ""
	case nodeAddsDots(t, name):
		return ""
	// These names have a meaning of their own.
	case strings.HasPrefix(name, taskspec.TasksPrefix), strings.HasSuffix(name, ".in-addr.arpa"), strings.HasSuffix("."+name, ".localhost"):
		return ""
	}
	return name
}

// nodeAddsDots reports whether the task's host name has dots that come from a placeholder of the
// node. A node chooses these values, so a compromised node could otherwise take the name of any
// outside host in the task's networks.
func nodeAddsDots(t *api.Task, name string) bool {
	if t.GetNode() == nil || !strings.Contains(name, ".") {
		return false
	}
	facts := t.Facts()
	facts.NodeHostname, facts.NodeOS, facts.NodeArch = "n", "n", "n"
	plain, _ := facts.Hostname(t.GetSpec().GetContainer().GetHostname())
	return strings.Count(strings.TrimSuffix(plain, "."), ".") != strings.Count(name, ".")
}
