package reads

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"warden"
	"warden/api"
	"warden/control/internal/audits"
	"warden/control/internal/core"
	"warden/store"
)

var eventKinds = []api.Kind{
	api.Kind_KIND_CLUSTER, api.Kind_KIND_NODE, api.Kind_KIND_TOMBSTONE, api.Kind_KIND_ZONE, api.Kind_KIND_TOKEN,
	api.Kind_KIND_SERVICE, api.Kind_KIND_TASK, api.Kind_KIND_SECRET, api.Kind_KIND_SECRET_VERSION, api.Kind_KIND_EXPOSURE,
	api.Kind_KIND_NETWORK, api.Kind_KIND_CONFIG, api.Kind_KIND_CONFIG_VERSION, api.Kind_KIND_VOLUME,
}

// Events streams the changes that this manager applies from now on, after any past events that the
// request asks for. A watcher that falls too far behind gets one "resync" event.
func Events(ctx context.Context, s *core.Call, r *api.EventsRequest, send func(*api.Event) error) error {
	const op = "watching events"
	kinds, selected := r.Kinds, only(r.OnlyId)
	if err := selected.check(op, r); err != nil {
		return err
	}
	if len(kinds) == 0 && selected != "" {
		kinds = []api.Kind{api.Kind_KIND_SERVICE, api.Kind_KIND_TASK}
	} else if len(kinds) == 0 {
		kinds = eventKinds
	}
	for _, k := range kinds {
		if !slices.Contains(eventKinds, k) {
			return warden.Errorf(warden.CodeInvalid, op, "unknown kind %d", k)
		}
	}
	if wantsPast(r) {
		if err := s.CatchUp(ctx); err != nil {
			return err
		}
	}
	states, endStates := watchStates(ctx, s, r, kinds)
	defer endStates()
	watched := watchedKinds(s.Seen(), kinds)
	w := s.Store.Watch(watched...)
	defer w.Close()
	start := s.Seen()
	told := selected.snapshot(start, watched)
	if r.Detailed {
		if err := announce(ctx, s, r, start, send); err != nil {
			return err
		}
	}
	live, stop, send := within(ctx, r, send)
	defer stop()
	if wantsPast(r) {
		if err := pastEvents(ctx, s, r, kinds, start, send); err != nil {
			return err
		}
	}
	for {
		ch, err := states.next(live, w)
		if ctx.Err() != nil || err != nil && live.Err() != nil {
			return nil // the caller is gone, or the requested period is over
		}
		if err != nil {
			return warden.Wrap(op, err) // the manager stops
		}
		now := s.Seen()
		if ch.Resync {
			if err := send(&api.Event{TimeNs: time.Now().UnixNano(), Index: now.Index(),
				Action: api.EventResync, Detail: "events were lost: read the lists again"}); err != nil {
				return err
			}
			told = selected.snapshot(now, watched)
		}
		var events []*api.Event
		batch := reported{told: told, unsent: map[store.Key]*api.Object{}}
		for _, k := range withShownOrHidden(now, kinds, told, selected.keys(now, told, ch.Keys)) {
			after := now.Object(k.Kind, k.ID)
			e := shownEvent(now, event(told[k], after, k, now))
			if r.Detailed {
				e = withChanges(e, told[k], after)
			}
			if e != nil && slices.Contains(kinds, k.Kind) {
				if r.Records {
					batch.unsent[k] = told[k]
				}
				events = append(events, e)
			}
			told[k] = after
			if after == nil {
				delete(told, k)
			}
		}
		slices.SortStableFunc(events, func(a, b *api.Event) int { return cmp.Compare(a.Index, b.Index) })
		for _, e := range append(events, states.events(live, now)...) {
			if r.Records {
				e.Records = batch.records(now, e)
			}
			if err := send(e); err != nil {
				return err
			}
		}
		if live.Err() != nil {
			return nil
		}
	}
}

// announce sends the first event of a detailed stream, unless the stream cannot have the past
// events that the request asks for.
func announce(ctx context.Context, s *core.Call, r *api.EventsRequest, v *store.View, send func(*api.Event) error) error {
	if wantsPast(r) {
		if _, err := audits.KeptRecords(ctx, s, "reading past events", v); err != nil {
			return err
		}
	}
	return send(&api.Event{TimeNs: time.Now().UnixNano(), Index: v.Index(), Action: api.EventStart})
}

// withChanges adds the changed properties to an event, which may be nil. It returns nil if only the
// progress of a service's creation was recorded.
func withChanges(e *api.Event, before, after *api.Object) *api.Event {
	if e.GetAction() != "update" {
		return e
	}
	e.Changes = api.EventChanges(before, after)
	if s := after.GetService(); s != nil && len(e.Changes) == 0 && s.Meta.GetIndex() == before.GetService().GetMeta().GetIndex() {
		return nil
	}
	return e
}

// snapshot returns the records of the given kinds, by key. A view may be newer than the changes
// that the watcher has delivered. The caller therefore remembers the last reported state of each
// record, so that every change is reported exactly once.
func snapshot(v *store.View, kinds []api.Kind) map[store.Key]*api.Object {
	out := map[store.Key]*api.Object{}
	for _, k := range kinds {
		objects, _ := every(v, k) // Events has checked the kinds.
		for _, o := range objects {
			_, record := store.Unwrap(o)
			out[store.Key{Kind: k, ID: record.GetId()}] = o
		}
	}
	return out
}

// event builds the event for a change from the record before and after. It returns nil if there is
// nothing to report.
func event(before, after *api.Object, k store.Key, v *store.View) *api.Event {
	e := &api.Event{Kind: k.Kind, Id: k.ID, Index: v.Index(), TimeNs: v.Time()}
	// noted is set if only an update's progress was recorded, which does not change the service's
	// version.
	noted := false
	switch {
	case before == nil && after == nil:
		return nil
	case before == nil:
		e.Action = "create"
	case after == nil:
		e.Action, after = "remove", before
	default:
		_, was := store.Unwrap(before)
		_, is := store.Unwrap(after)
		if was.GetMeta().GetIndex() == is.GetMeta().GetIndex() {
			noted = before.GetService().GetUpdateStatus().GetState() != after.GetService().GetUpdateStatus().GetState()
			if !noted {
				return nil // already reported
			}
		}
		e.Action = "update"
	}
	_, record := store.Unwrap(after)
	if e.Action != "remove" && !noted {
		e.Index, e.TimeNs = record.GetMeta().GetIndex(), record.GetMeta().GetUpdatedNs()
	}
	switch o := after.Of.(type) {
	case *api.Object_Cluster:
		e.Detail = fmt.Sprintf("certificate life: %s, issuing CA: %d, keyset: %d, autolock: %t",
			time.Duration(o.Cluster.LeafTtlNs), o.Cluster.IssuingGeneration, o.Cluster.KeysetGeneration, o.Cluster.Autolock)
	case *api.Object_Node:
		e.Name, e.Detail = o.Node.Hostname, nodeDetail(before.GetNode(), o.Node)
	case *api.Object_Tombstone:
		e.Name, e.Detail = o.Tombstone.Hostname, fmt.Sprintf("evicted, compromised: %t", o.Tombstone.Compromised)
	case *api.Object_Zone:
		e.Name = o.Zone.Name
	case *api.Object_Network:
		e.Name, e.Detail = o.Network.Name, "zones: "+strings.Join(o.Network.Zones, ", ")
	case *api.Object_Token:
		e.Name, e.Detail = o.Token.Role.Word(), fmt.Sprintf("uses: %d, revoked: %t", o.Token.Uses, o.Token.RevokedNs != 0)
	case *api.Object_Service:
		e.Name, e.Detail = o.Service.Spec.GetName(), fmt.Sprintf("replicas: %d", o.Service.Wanted())
		if was := before.GetService(); was != nil && was.SpecVersion != o.Service.SpecVersion {
			e.Detail += ", task spec: changed"
		}
		if st := o.Service.UpdateStatus; before != nil && st.GetState() != before.GetService().GetUpdateStatus().GetState() {
			e.Detail += ", update: " + st.GetState().Word()
			if st.GetMessage() != "" {
				e.Detail += ": " + st.GetMessage()
			}
		}
	case *api.Object_Task:
		e.Name = fmt.Sprintf("%s.%d", o.Task.ServiceName, o.Task.Slot)
		e.Detail = "state: " + o.Task.GetStatus().GetState().Word()
		if o.Task.NodeId != "" {
			e.Detail += ", node: " + o.Task.NodeId
		}
		if why := o.Task.GetStatus().GetError(); why != "" {
			e.Detail += ", error: " + why
		}
	case *api.Object_Secret:
		e.Name, e.Detail = o.Secret.Name, fmt.Sprintf("version: %d", o.Secret.CurrentVersion)
	case *api.Object_SecretVersion:
		e.Name, e.Detail = v.Secret(o.SecretVersion.SecretId).GetName(), fmt.Sprintf("version: %d", o.SecretVersion.Version)
	case *api.Object_Config:
		e.Name, e.Detail = o.Config.Name, fmt.Sprintf("version: %d", o.Config.CurrentVersion)
	case *api.Object_ConfigVersion:
		e.Name, e.Detail = v.Config(o.ConfigVersion.SecretId).GetName(), fmt.Sprintf("version: %d", o.ConfigVersion.Version)
	case *api.Object_Volume:
		e.Name, e.Detail = o.Volume.Name, "node: "+o.Volume.NodeId
		if o.Volume.Removing && e.Action == "update" {
			e.Detail += ", being removed"
		}
	case *api.Object_Exposure:
		e.Name, e.Detail = o.Exposure.SecretName, fmt.Sprintf("version: %d, node: %s", o.Exposure.Version, o.Exposure.NodeId)
	}
	return e
}

func nodeDetail(before, n *api.Node) string {
	switch {
	case before == nil:
		return fmt.Sprintf("role: %s, zone: %s", n.EffectiveRole().Word(), n.Zone)
	case before.Hostname != n.Hostname:
		return "renamed from " + before.Hostname
	case before.EffectiveRole() != n.EffectiveRole():
		return "role: " + n.EffectiveRole().Word()
	case before.Availability != n.Availability:
		return "availability: " + n.Availability.Word()
	case before.Zone != n.Zone:
		return "zone: " + n.Zone
	case before.NextZone != n.NextZone && n.Leaves():
		return "moves to zone: " + n.NextZone
	case before.Leaves() && n.NextZone == "":
		return "stays in zone: " + n.Zone
	case before.NextZone != "" && n.NextZone == "":
		return "certificate renewed, takes tasks of zone: " + n.Zone
	case !bytes.Equal(before.KeyHash, n.KeyHash):
		return "certificate renewed"
	case !bytes.Equal(before.NextKeyHash, n.NextKeyHash):
		return "certificate issued"
	}
	return ""
}
