package api

import (
	"slices"
	"strings"
)

// NeedsCapitals reports whether the name of the task's service, or one of its aliases, has a
// capital letter. A node from before warden.CapitalsVersion would refuse such a task, and with the
// task its whole assignment. Nodes do not check the names of networks, secrets and configs.
func (t *Task) NeedsCapitals() bool {
	return hasCapitals(t.GetServiceName()) || t.GetSpec().aliasHasCapitals()
}

func (s *TaskSpec) aliasHasCapitals() bool {
	return slices.ContainsFunc(s.GetNetwork().GetNetworks(), func(a *NetworkAttachment) bool {
		return slices.ContainsFunc(a.GetAliases(), hasCapitals)
	})
}

func hasCapitals(name string) bool {
	return strings.ContainsFunc(name, func(r rune) bool { return 'A' <= r && r <= 'Z' })
}
