package rules

import (
	"errors"

	"github.com/vishvananda/netlink"
)

// forgetVanished forgets the tasks that an earlier process attached and whose devices are gone, and
// reports whether there were any. Such a task has ended. A daemon that has lost the task's folder
// never detaches it, and the route to its device would make every later change fail.
func (h *Host) forgetVanished() (found bool) {
	for _, l := range h.cluster.locals {
		if l.netns != "" {
			continue
		}
		if _, err := h.rt.LinkByName(taskDevice(l.address)); errors.As(err, new(netlink.LinkNotFoundError)) {
			h.cluster.detach(l)
			h.routes.del(route{tableNodes, single(l.address)})
			found = true
		}
	}
	return found
}
