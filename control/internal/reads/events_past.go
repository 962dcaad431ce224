package reads

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"warden"
	"warden/api"
	"warden/audit"
	"warden/control/internal/audits"
	"warden/control/internal/core"
	"warden/store"
	"warden/store/auditlog"
)

// A stream of events takes one view when it starts. The audit log supplies the events up to that
// view, and the watcher supplies the changes since, so no event is missing or sent twice.

// wantsPast reports whether the request asks for past events. As in Docker, an end alone does.
func wantsPast(r *api.EventsRequest) bool {
	return r.SinceIndex != 0 || r.SinceNs != 0 || r.UntilNs != 0
}

// within returns a context that ends at the request's end, and a function that sends only the
// events between the request's bounds.
func within(ctx context.Context, r *api.EventsRequest,
	send func(*api.Event) error) (context.Context, context.CancelFunc, func(*api.Event) error) {
	stop := func() {}
	if r.UntilNs != 0 {
		ctx, stop = context.WithDeadline(ctx, time.Unix(0, r.UntilNs))
	}
	return ctx, stop, func(e *api.Event) error {
		if e.Action != api.EventResync && (e.Index <= r.SinceIndex || !audits.Between(e.TimeNs, r.SinceNs, r.UntilNs)) {
			return nil
		}
		return send(e)
	}
}

// pastEvents sends the events of the kinds that the request asks for and that happened up to the
// view v. If retention has removed some of them, a "resync" event comes first, except in a
// detailed stream, whose reader takes that event for a gap.
func pastEvents(ctx context.Context, s *core.Call, r *api.EventsRequest, kinds []api.Kind, v *store.View, send func(*api.Event) error) error {
	const op = "reading past events"
	kept, err := audits.KeptRecords(ctx, s, op, v)
	if err != nil || kept.To < kept.From {
		return err
	}
	log := s.Store.Audit()
	if oldest, err := audits.HeadOf(ctx, log, kept.From); !r.Detailed && kept.From > 1 &&
		err == nil && oldest.TimeNs > r.SinceNs && oldest.Index > r.SinceIndex {
		if err := send(&api.Event{TimeNs: oldest.TimeNs, Index: oldest.Index,
			Action: api.EventResync, Detail: "earlier events are no longer kept"}); err != nil {
			return err
		}
	}
	if kept.From, err = firstAfter(ctx, log, kept, r.SinceIndex); err != nil || kept.To < kept.From {
		return warden.Wrap(op, err)
	}
	kept.SinceNs, kept.UntilNs = r.SinceNs, r.UntilNs
	sees, pay := newSeer(s, v), s.AuditMeter()
	last := &api.Event{}
	return warden.Wrap(op, log.Scan(ctx, kept, func(_ uint64, line []byte) error {
		if err := pay(ctx, len(line)); err != nil {
			return err
		}
		if h, err := audit.Peek(line); err != nil || !audits.Between(h.TimeNs, r.SinceNs, r.UntilNs) {
			return err
		}
		record, err := audit.ParseRecord(line)
		if err != nil || record.Code != "" {
			return err
		}
		for _, o := range record.Objects {
			// An object with very long lists is spread over several records.
			if o.Change == "" || !slices.Contains(kinds, o.Kind) || last.Index == record.Index && last.Kind == o.Kind && last.Id == o.Id {
				continue
			}
			last = &api.Event{TimeNs: record.TimeNs, Index: record.Index, Kind: o.Kind, Id: o.Id, Name: o.Name}
			if completePast(last, o, sees) && !onHiddenNode(v, o) && (!r.Detailed || addPastChanges(last, o)) {
				if err := send(last); err != nil {
					return err
				}
			}
		}
		return nil
	}))
}

// firstAfter returns the number of the first kept record whose raft index is greater than index, or
// the number after the last record.
func firstAfter(ctx context.Context, log *auditlog.Log, kept auditlog.Range, index uint64) (uint64, error) {
	low, high := kept.From, kept.To+1
	for index != 0 && low < high {
		middle := low + (high-low)/2
		h, err := audits.HeadOf(ctx, log, middle)
		if err != nil {
			return 0, err
		}
		if h.Index > index {
			high = middle
		} else {
			low = middle + 1
		}
	}
	return low, nil
}

// seer reports whether the caller may see an object of the kind in one of the zones.
type seer func(kind api.Kind, zones []string) bool

// newSeer returns the seer for the grants that the caller has in v.
func newSeer(s *core.Call, v *store.View) seer {
	all, grants := v.SeesAllZones(), s.Caller(v).GetGrants()
	return func(kind api.Kind, zones []string) bool { return all || store.Sees(grants, kind, zones) }
}

// onHiddenNode reports whether o is a volume on a node that the view hides. A volume keeps its zone
// when its node moves, but then only those who see the node see the volume.
func onHiddenNode(v *store.View, o *api.AuditObject) bool {
	id := audits.Fact(o, "node")
	return o.Kind == api.Kind_KIND_VOLUME && !v.SeesAllZones() && v.Node(id) == nil && v.Tombstone(id) == nil
}

// before returns the values that a field had before the change.
func before(o *api.AuditObject, name string) []string {
	if slices.ContainsFunc(o.Fields, func(f *api.AuditField) bool { return f.Name == "old_"+name }) {
		return o.Field("old_" + name)
	}
	return o.Field(name)
}

// completePast sets the action and the detail of the event for o, and reports whether the caller
// may see the event. As in a live stream, an object that enters the caller's zones is created, and
// one that leaves them is removed.
func completePast(e *api.Event, o *api.AuditObject, sees seer) bool {
	was, is := o.Zones, o.Zones
	switch o.Kind {
	case api.Kind_KIND_SERVICE, api.Kind_KIND_NODE:
		was, is = before(o, "zone"), o.Field("zone")
	case api.Kind_KIND_SECRET, api.Kind_KIND_CONFIG:
		was, is = before(o, "allowed_zones"), o.Field("allowed_zones")
	}
	switch saw, shown := sees(o.Kind, was), sees(o.Kind, is); {
	case saw && shown:
		e.Action = o.Change
	case shown:
		e.Action = "create"
	case saw:
		e.Action, e.Detail = "remove", "it still exists, but outside your zones"
		return true
	default:
		return false
	}
	if o.Kind == api.Kind_KIND_TOKEN {
		e.Name = cmp.Or(audits.Fact(o, "role"), e.Name)
	}
	e.Detail = pastDetail(o, e.Action)
	return true
}

// pastProperties names the field of an audit record that holds each property of api.EventChanges.
var pastProperties = map[api.Kind][]struct{ name, field string }{
	api.Kind_KIND_SERVICE: {{"image", "image"}, {"replicas", "replicas"}, {"updatestate", "update_state"}},
	api.Kind_KIND_NODE:    {{"availability", "availability"}, {"desiredrole", "desired_role"}, {"role", "role"}},
}

// addPastChanges is like withChanges, and reports whether a detailed stream has the event.
func addPastChanges(e *api.Event, o *api.AuditObject) bool {
	if e.Action != "update" {
		return true
	}
	for _, p := range pastProperties[o.Kind] {
		if was, is := strings.Join(before(o, p.field), ""), audits.Fact(o, p.field); was != is {
			e.Changes = append(e.Changes, &api.EventChange{Name: p.name, Before: was, After: is})
		}
	}
	return o.Kind != api.Kind_KIND_SERVICE || o.Version != 1
}

// pastDetail returns the detail that the live event had, as far as the audit record holds the
// facts.
func pastDetail(o *api.AuditObject, action string) string {
	number := func(name string) string { return cmp.Or(audits.Fact(o, name), "0") }
	flag := func(name string) string { return cmp.Or(audits.Fact(o, name), "false") }
	switch o.Kind {
	case api.Kind_KIND_CLUSTER:
		seconds, _ := strconv.Atoi(audits.Fact(o, "cert_expiry_seconds"))
		return fmt.Sprintf("certificate life: %s, keyset: %s, autolock: %s",
			time.Duration(seconds)*time.Second, number("keyset_generation"), flag("autolock"))
	case api.Kind_KIND_NODE:
		return pastNodeDetail(o, action)
	case api.Kind_KIND_TOMBSTONE:
		return "evicted, compromised: " + flag("compromised")
	case api.Kind_KIND_NETWORK:
		return "zones: " + strings.Join(o.Zones, ", ")
	case api.Kind_KIND_TOKEN:
		return "uses: " + number("uses") + ", revoked: " + flag("revoked")
	case api.Kind_KIND_SERVICE:
		var parts []string
		if n := audits.Fact(o, "replicas"); n != "" {
			parts = append(parts, "replicas: "+n)
		}
		if changed := audits.Fact(o, "changed"); action == "update" && changed != "" {
			parts = append(parts, "changed: "+strings.Join(o.Field("changed"), " "))
		}
		if state := o.Field("update_state"); action == "update" && len(state) > 0 && !slices.Equal(state, before(o, "update_state")) {
			parts = append(parts, "update: "+state[0])
		}
		return strings.Join(parts, ", ")
	case api.Kind_KIND_SECRET, api.Kind_KIND_CONFIG:
		return "version: " + number("current_version")
	case api.Kind_KIND_SECRET_VERSION, api.Kind_KIND_CONFIG_VERSION:
		return "version: " + number("secret_version")
	case api.Kind_KIND_VOLUME:
		if action == "update" && audits.Fact(o, "removing") != "" {
			return "node: " + audits.Fact(o, "node") + ", being removed"
		}
		return "node: " + audits.Fact(o, "node")
	case api.Kind_KIND_EXPOSURE:
		return "version: " + number("secret_version") + ", node: " + audits.Fact(o, "node")
	}
	return ""
}

// pastNodeDetail rebuilds the node before and after the change for nodeDetail.
func pastNodeDetail(o *api.AuditObject, action string) string {
	node := func(field func(*api.AuditObject, string) []string) *api.Node {
		text := func(name string) string { return strings.Join(field(o, name), "") }
		return &api.Node{Zone: text("zone"), NextZone: text("next_zone"),
			KeyHash: []byte(text("key_hash")), NextKeyHash: []byte(text("next_key_hash")),
			Role:         api.Role(api.Role_value["ROLE_"+strings.ToUpper(text("role"))]),
			DesiredRole:  api.Role(api.Role_value["ROLE_"+strings.ToUpper(text("desired_role"))]),
			Availability: api.Availability(api.Availability_value["AVAILABILITY_"+strings.ToUpper(text("availability"))])}
	}
	switch {
	case action == "create":
		return nodeDetail(nil, node((*api.AuditObject).Field))
	case audits.Fact(o, "old_hostname") != "":
		return "renamed from " + audits.Fact(o, "old_hostname")
	case slices.Contains(o.Field("changed"), "hostname"):
		return "renamed"
	}
	return nodeDetail(node(before), node((*api.AuditObject).Field))
}
