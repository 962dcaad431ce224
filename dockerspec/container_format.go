package dockerspec

import (
	"cmp"

	"github.com/moby/moby/api/types/swarm"

	"warden/api"
)

// ContainerName returns the name of a container without its node: the service's name if `docker
// run` has made the service, and otherwise the task's name. service is nil if it was removed.
func ContainerName(service *api.Service, t *api.Task) string {
	if service.GetSpec().GetRun() != nil {
		return service.GetSpec().GetName()
	}
	return TaskName(t, &swarm.Task{ID: t.GetId(), Slot: shownSlot(t, service), NodeID: cmp.Or(t.GetNodeId(), t.GetOnlyNode())})
}
