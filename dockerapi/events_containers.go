package dockerapi

import (
	"slices"

	"github.com/moby/moby/api/types/events"

	"warden/api"
	"warden/dockerspec"
	"warden/internal/imageref"
)

// containerScope is the scope of an engine's own events.
const containerScope = "local"

// containerActions are the actions of the events of containers.
var containerActions = []events.Action{events.ActionCreate, events.ActionStart, events.ActionHealthStatusHealthy,
	events.ActionHealthStatusUnhealthy, events.ActionDie, events.ActionRename, events.ActionDestroy}

// wantsContainers reports whether an event of a container can match the filters. Only then does a
// stream watch tasks.
func wantsContainers(f filters) bool {
	return f.equal("type", string(events.ContainerEventType)) && f.equal("scope", containerScope) &&
		slices.ContainsFunc(containerActions, f.action) && !f.any(objectEventFilters) && !f.any(engineEventFilters)
}

// containerEvents turns the events of services and tasks into those of containers.
type containerEvents struct {
	// ending holds the removed containers of `docker run` whose tasks have not ended yet, by ID.
	// Such a container is destroyed after it has died.
	ending map[string]*api.Service
}

// of returns the events of containers that e stands for. A past event has no records, and so stands
// for none.
func (s *containerEvents) of(e *api.Event) (messages []eventMessage) {
	records := e.GetRecords()
	c := dockerspec.Container{Service: records.GetService(), Task: records.GetTask()}
	var actions []events.Action
	switch {
	case records == nil:
	case e.GetKind() == api.Kind_KIND_TASK:
		actions = s.ofTask(e, &c)
	case !c.IsTask():
		actions = s.ofService(e, c)
		c.Task = nil
	}
	for _, action := range actions {
		m := messageAt(e, events.ContainerEventType, action, containerScope, c.EventActor(action))
		m.Status, m.ID, m.From, m.container = string(action), m.Actor.ID, m.Actor.Attributes["image"], c
		if action == events.ActionRename {
			m.Actor.Attributes["oldName"] = "/" + records.GetBefore().GetService().GetSpec().GetName()
		}
		messages = append(messages, m)
	}
	return messages
}

// ofService returns the actions for an event of the service of a container of `docker run`.
func (s *containerEvents) ofService(e *api.Event, c dockerspec.Container) []events.Action {
	switch e.GetAction() {
	case "create":
		return []events.Action{events.ActionCreate}
	case "update":
		if e.GetRecords().GetBefore().GetService().GetSpec().GetName() != c.Service.GetSpec().GetName() {
			return []events.Action{events.ActionRename}
		}
	case "remove":
		if c.Task == nil || c.Task.GetStatus().GetState().Ended() {
			return []events.Action{events.ActionDestroy}
		}
		s.ending[e.GetId()] = c.Service
	}
	return nil
}

// ofTask returns the actions for an event of a task, and completes c with a removed service.
func (s *containerEvents) ofTask(e *api.Event, c *dockerspec.Container) (actions []events.Action) {
	was, is, removed := e.GetRecords().GetBefore().GetTask(), c.Task, e.GetAction() == "remove"
	if removed {
		was = is
	}
	ending := s.ending[is.GetServiceId()]
	if ending != nil {
		c.Service = ending
	}
	if c.Service == nil && is.GetOfRun() { // The container is destroyed already.
		return nil
	}
	add := func(happened bool, action events.Action) {
		if happened {
			actions = append(actions, action)
		}
	}
	health := is.GetStatus().GetHealth()
	checked := health > api.Health_HEALTH_STARTING && health != was.GetStatus().GetHealth()
	ends := !was.GetStatus().GetState().Ended() && (removed || is.GetStatus().GetState().Ended())
	add(was == nil && c.IsTask(), events.ActionCreate)
	add(programBegan(is) && !programBegan(was), events.ActionStart)
	add(checked, events.ActionHealthStatus+events.Action(": "+health.Word()))
	add(ends && programBegan(is), events.ActionDie)
	add(removed && c.IsTask() || ends && ending != nil, events.ActionDestroy)
	if ends {
		delete(s.ending, is.GetServiceId())
	}
	return actions
}

// matchesContainer applies the filters container and image. An image matches with or without its
// digest and its tag.
func matchesContainer(f filters, actor events.Actor) bool {
	image := actor.Attributes["image"]
	return (f.prefix("container", actor.ID) || f.prefix("container", actor.Attributes["name"])) &&
		(f.equal("image", image) || f.equal("image", imageref.Unpinned(image)) || f.equal("image", imageref.Repository(image)))
}
