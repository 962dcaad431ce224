package dockerapi

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/events"

	"warden"
	"warden/api"
	"warden/dockerspec"
)

var eventRoutes = []route{
	{pattern: "GET /events", handle: streamEvents, readOnly: true},
}

// swarmKinds are the kinds of Swarm's objects, except for tasks. Swarm has no events for tasks.
var swarmKinds = []api.Kind{api.Kind_KIND_SERVICE, api.Kind_KIND_NODE, api.Kind_KIND_NETWORK, api.Kind_KIND_SECRET, api.Kind_KIND_CONFIG}

// The filters that name an object. A cluster has no events for the objects of engineEventFilters.
var (
	objectEventFilters    = []string{"service", "node", "network", "secret", "config"}
	containerEventFilters = []string{"container", "image"}
	engineEventFilters    = []string{"volume", "plugin", "daemon"}
)

// streamEvents sends the headers once the source has subscribed. A client that lists objects after
// it has got the headers therefore misses no change. If events are lost, the stream breaks off.
func streamEvents(r *request) error {
	keys := slices.Concat([]string{"type", "event", "scope", "label"}, objectEventFilters, containerEventFilters, engineEventFilters)
	f, err := r.filters(keys...)
	if err != nil {
		return err
	}
	request, err := eventsRequest(f, r.query("since"), r.query("until"))
	if err != nil {
		return err
	}
	if r.Control != nil && wantsContainers(f) { // The read-only API has no containers.
		request.Records, request.Kinds = true, append(request.Kinds, api.Kind_KIND_TASK)
		if !slices.Contains(request.Kinds, api.Kind_KIND_SERVICE) {
			request.Kinds = append(request.Kinds, api.Kind_KIND_SERVICE)
		}
	}
	containers, hide := containerEvents{ending: map[string]*api.Service{}}, newZoneHider(r)
	var send func([]byte) error
	for e, err := range r.Source.Events(r.ctx, request) {
		if err == nil && send == nil {
			send, err = r.stream("application/json")
		}
		if err != nil {
			return err
		}
		if e.GetAction() == api.EventResync {
			return warden.Errorf(warden.CodeLimited, "watching events", "the client has fallen behind, and events were lost")
		}
		var messages []eventMessage
		if e.GetAction() != api.EventStart && e.GetKind() != api.Kind_KIND_TASK {
			messages = append(messages, swarmMessage(e))
		}
		for _, m := range append(messages, containers.of(e)...) {
			if !matchesEvent(f, m) {
				continue
			}
			hide.inContainer(m.Actor.Attributes, m.container)
			line, err := json.Marshal(m)
			if err == nil {
				err = send(append(line, '\n'))
			}
			if err != nil {
				return err
			}
		}
	}
	return r.ctx.Err() // A stream that is cut must not look like one that has reached its end.
}

// eventsRequest returns the request for the events that can match the filters, between two times.
func eventsRequest(f filters, since, until string) (*api.EventsRequest, error) {
	request := &api.EventsRequest{Detailed: true}
	var err error
	if request.SinceNs, err = parseTime("since", since, time.Now()); err != nil {
		return nil, err
	}
	if request.UntilNs, err = parseTime("until", until, time.Now()); err != nil {
		return nil, err
	}
	if request.UntilNs != 0 && request.SinceNs > request.UntilNs {
		return nil, dockerError(http.StatusBadRequest, "`since` time (%s) cannot be after `until` time (%s)", warden.Clip(since), warden.Clip(until))
	}
	for _, kind := range swarmKinds {
		if f.equal("type", nounOf(kind)) {
			request.Kinds = append(request.Kinds, kind)
		}
	}
	// A request without kinds would ask for all. With one cheap kind, whose events the filter
	// drops, the stream stays open and empty.
	if len(request.Kinds) == 0 {
		request.Kinds = []api.Kind{api.Kind_KIND_NETWORK}
	}
	return request, nil
}

// eventMessage is an event in Docker's form.
type eventMessage struct {
	// Before API 1.52, an event of a container repeats its action, ID and image in these fields.
	Status string `json:"status,omitempty"`
	ID     string `json:"id,omitempty"`
	From   string `json:"from,omitempty"`
	events.Message

	container dockerspec.Container // empty unless the event is about a container
}

// messageAt returns a message with the time of e.
func messageAt(e *api.Event, kind events.Type, action events.Action, scope string, actor events.Actor) eventMessage {
	return eventMessage{Message: events.Message{Type: kind, Action: action, Actor: actor, Scope: scope,
		Time: e.GetTimeNs() / int64(time.Second), TimeNano: e.GetTimeNs()}}
}

// swarmMessage shows an event as Swarm does.
func swarmMessage(e *api.Event) eventMessage {
	attributes := map[string]string{"name": e.GetName()}
	for _, c := range e.GetChanges() {
		if c.GetBefore() != "" {
			attributes[c.GetName()+".old"] = c.GetBefore()
		}
		if c.GetAfter() != "" {
			attributes[c.GetName()+".new"] = c.GetAfter()
		}
	}
	actor := events.Actor{ID: e.GetId(), Attributes: attributes}
	return messageAt(e, events.Type(nounOf(e.GetKind())), events.Action(e.GetAction()), "swarm", actor)
}

// matchesEvent applies the filters as Swarm does. The filter label looks at the event's attributes,
// and a filter such as service matches a prefix of the ID or the name of any of Swarm's objects.
func matchesEvent(f filters, m eventMessage) bool {
	for _, key := range objectEventFilters {
		if !f.prefix(key, m.Actor.ID) && !f.prefix(key, m.Actor.Attributes["name"]) {
			return false
		}
	}
	if f.any(containerEventFilters) && (m.Type != events.ContainerEventType || !matchesContainer(f, m.Actor)) {
		return false
	}
	return !f.any(engineEventFilters) && f.equal("type", string(m.Type)) && f.action(m.Action) && f.equal("scope", m.Scope) &&
		f.engineLabels("label", m.Actor.Attributes)
}

// any reports whether one of the keys is present.
func (f filters) any(keys []string) bool {
	return slices.ContainsFunc(keys, func(key string) bool { return len(f[key]) > 0 })
}

// action applies the filter event. The value health_status matches "health_status: healthy" too.
func (f filters) action(action events.Action) bool {
	kind, _, _ := strings.Cut(string(action), ":")
	return f.equal("event", string(action)) || f.equal("event", kind)
}
