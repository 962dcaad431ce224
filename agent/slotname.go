package agent

import (
	"slices"
	"strings"

	"warden"
	"warden/api"
	"warden/executor"
	"warden/internal/network/servicehost"
	"warden/taskspec"
)

// slotVariable begins the variable that holds a task's slot name.
const slotVariable = "WARDEN_SLOT_NAME="

// addSlotName tells a task with an identity its slot name, and makes that name lead to the task
// itself, so that a health check can verify the task's certificate. If the task has a network of
// its own, the node's DNS server resolves the name instead of /etc/hosts.
func addSlotName(p *taskspec.Program, record *api.Task) {
	s := record.GetSpec()
	if s.GetIdentity() == nil {
		return
	}
	name := servicehost.OfTask(record)
	isSet := slices.ContainsFunc(p.Env, func(e string) bool { return strings.HasPrefix(e, slotVariable) })
	if !isSet && len(p.Env)+1 < warden.EnvMax { // The last place is for socketVariable.
		p.Env = append(slices.Clip(p.Env), slotVariable+name)
	}
	// With an entry, a program of the host gets a copy of the node's /etc/hosts and misses later
	// changes. It therefore gets the entry only if a command could need it.
	needsEntry := s.GetImage() != warden.HostImage || s.GetHealth() != nil || len(s.GetReloadCommand()) > 0
	if needsEntry && !s.OwnNetwork() {
		p.Container.AddHost(taskspec.HostEntry{Name: name, Address: executor.Loopback})
	}
}
