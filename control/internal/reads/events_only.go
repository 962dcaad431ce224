package reads

import (
	"slices"

	"warden"
	"warden/api"
	"warden/store"
)

// only is the value of EventsRequest.only_id. The empty value selects every record.
type only string

// check refuses a request that combines only_id with other kinds or with past events.
func (id only) check(op string, r *api.EventsRequest) error {
	other := func(k api.Kind) bool { return k != api.Kind_KIND_SERVICE && k != api.Kind_KIND_TASK }
	if id != "" && (wantsPast(r) || slices.ContainsFunc(r.Kinds, other)) {
		return warden.Errorf(warden.CodeInvalid, op, "the stream of one service or task has no other kinds and no past events")
	}
	return nil
}

// snapshot is like the function snapshot, but reads only the selected records.
func (id only) snapshot(v *store.View, kinds []api.Kind) map[store.Key]*api.Object {
	if id == "" {
		return snapshot(v, kinds)
	}
	out := map[store.Key]*api.Object{}
	for _, kind := range []api.Kind{api.Kind_KIND_SERVICE, api.Kind_KIND_TASK} {
		if o := v.Object(kind, string(id)); o != nil {
			out[store.Key{Kind: kind, ID: string(id)}] = o
		}
	}
	for _, t := range v.TasksByService(string(id)) {
		out[store.Key{Kind: api.Kind_KIND_TASK, ID: t.Id}] = store.Wrap(t)
	}
	return out
}

// keys returns the changed keys that are selected. told holds the records before the changes.
func (id only) keys(v *store.View, told map[store.Key]*api.Object, changed []store.Key) []store.Key {
	if id == "" {
		return changed
	}
	var keys []store.Key
	for _, k := range changed {
		switch {
		case k.Kind != api.Kind_KIND_SERVICE && k.Kind != api.Kind_KIND_TASK:
		case k.ID == string(id), told[k] != nil, k.Kind == api.Kind_KIND_TASK && v.Task(k.ID).GetServiceId() == string(id):
			keys = append(keys, k)
		}
	}
	return keys
}
