package dockerspec

import (
	"strconv"

	"github.com/moby/moby/api/types/events"
)

// EventActor returns the container as an event with this action names it. The attributes are its
// labels, its name and its image, and for "die" its exit code.
func (c Container) EventActor(action events.Action) events.Actor {
	id, _ := c.Identity()
	name := ContainerName(c.Service, c.Task)
	attributes := c.labels(name)
	attributes["name"], attributes["image"] = name, c.image()
	if action == events.ActionDie {
		code := exitUnknown // The task was removed before its end was reported.
		if c.Task.GetStatus().GetState().Ended() {
			code = exitCode(c.Task)
		}
		attributes["exitCode"] = strconv.Itoa(code)
	}
	return events.Actor{ID: id, Attributes: attributes}
}
