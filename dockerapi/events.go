package dockerapi

import (
	"encoding/json"
	"net/http"
	"slices"
	"time"

	"github.com/moby/moby/api/types/events"

	"warden"
	"warden/api"
)

var eventRoutes = []route{
	{pattern: "GET /events", handle: streamEvents, readOnly: true},
}

// swarmKinds are the kinds of Swarm's objects, except for tasks. Swarm has no events for tasks.
var swarmKinds = []api.Kind{api.Kind_KIND_SERVICE, api.Kind_KIND_NODE, api.Kind_KIND_NETWORK, api.Kind_KIND_SECRET, api.Kind_KIND_CONFIG}

// The filters that name an object. Only an engine has the objects of engineEventFilters.
var (
	objectEventFilters = []string{"service", "node", "network", "secret", "config"}
	engineEventFilters = []string{"container", "image", "volume", "plugin", "daemon"}
)

// streamEvents sends the headers once the source has subscribed. A client that lists objects after
// it has got the headers therefore misses no change. If events are lost, the stream breaks off.
func streamEvents(r *request) error {
	f, err := r.filters(slices.Concat([]string{"type", "event", "scope", "label"}, objectEventFilters, engineEventFilters)...)
	if err != nil {
		return err
	}
	request, err := eventsRequest(f, r.query("since"), r.query("until"))
	if err != nil {
		return err
	}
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
		if m := eventMessage(e); e.GetAction() != api.EventStart && matchesEvent(f, m) {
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

// eventMessage shows an event as Swarm does.
func eventMessage(e *api.Event) events.Message {
	attributes := map[string]string{"name": e.GetName()}
	for _, c := range e.GetChanges() {
		if c.GetBefore() != "" {
			attributes[c.GetName()+".old"] = c.GetBefore()
		}
		if c.GetAfter() != "" {
			attributes[c.GetName()+".new"] = c.GetAfter()
		}
	}
	return events.Message{
		Type: events.Type(nounOf(e.GetKind())), Action: events.Action(e.GetAction()), Actor: events.Actor{ID: e.GetId(), Attributes: attributes},
		Scope: "swarm", Time: e.GetTimeNs() / int64(time.Second), TimeNano: e.GetTimeNs(),
	}
}

// matchesEvent applies the filters as Swarm does. The filter label looks at the event's attributes,
// and a filter such as service matches a prefix of the ID or the name of an object of any type.
func matchesEvent(f filters, m events.Message) bool {
	for _, key := range objectEventFilters {
		if !f.prefix(key, m.Actor.ID) && !f.prefix(key, m.Actor.Attributes["name"]) {
			return false
		}
	}
	return !slices.ContainsFunc(engineEventFilters, func(key string) bool { return len(f[key]) > 0 }) &&
		f.equal("type", string(m.Type)) && f.equal("event", string(m.Action)) && f.equal("scope", m.Scope) && f.engineLabels("label", m.Actor.Attributes)
}
