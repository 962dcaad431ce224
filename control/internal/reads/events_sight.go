package reads

import (
	"slices"

	"warden/api"
	"warden/store"
)

// Some records appear in a narrowed view, or leave it, when another record changes. A secret
// without zones is visible while a visible service uses it, and the volumes and exposures of a node
// follow the node.
var (
	leadingKinds   = []api.Kind{api.Kind_KIND_SERVICE, api.Kind_KIND_NODE}
	followingKinds = []api.Kind{api.Kind_KIND_SECRET, api.Kind_KIND_SECRET_VERSION,
		api.Kind_KIND_CONFIG, api.Kind_KIND_CONFIG_VERSION, api.Kind_KIND_EXPOSURE, api.Kind_KIND_VOLUME}
)

// watchedKinds returns the kinds that a stream of the wanted kinds must watch.
func watchedKinds(v *store.View, wanted []api.Kind) []api.Kind {
	if v.SeesAllZones() {
		return wanted
	}
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(wanted, leadingKinds))))
}

// withShownOrHidden returns the keys that changed, and the keys of the records that these changes
// have shown or hidden. told holds the records before the changes. The records of followingKinds
// are scanned only if a node has come or gone, or if a service has changed its secrets or configs.
func withShownOrHidden(v *store.View, wanted []api.Kind, told map[store.Key]*api.Object, changed []store.Key) []store.Key {
	if v.SeesAllZones() || !slices.ContainsFunc(changed, func(k store.Key) bool { return leads(k.Kind, told[k], v.Object(k.Kind, k.ID)) }) {
		return changed
	}
	kinds := slices.DeleteFunc(slices.Clone(followingKinds), func(k api.Kind) bool { return !slices.Contains(wanted, k) })
	now, keys := snapshot(v, kinds), slices.Clone(changed)
	for k := range now {
		if told[k] == nil {
			keys = append(keys, k)
		}
	}
	for k := range told {
		if slices.Contains(kinds, k.Kind) && now[k] == nil {
			keys = append(keys, k)
		}
	}
	slices.SortFunc(keys, store.Key.Compare)
	return slices.Compact(keys)
}

// leads reports whether the change of a record can show or hide other records.
func leads(kind api.Kind, before, after *api.Object) bool {
	if kind == api.Kind_KIND_NODE {
		return (before == nil) != (after == nil)
	}
	files := func(o *api.Object) []*api.SecretReference { return o.GetService().GetSpec().GetTask().Files() }
	return !slices.EqualFunc(files(before), files(after), func(a, b *api.SecretReference) bool { return a.GetSecretId() == b.GetSecretId() })
}

// shownEvent adapts an event to a narrowed view, and returns nil if the event is hidden.
func shownEvent(v *store.View, e *api.Event) *api.Event {
	switch {
	case e == nil || v.SeesAllZones():
	case e.Kind == api.Kind_KIND_CLUSTER:
		return nil
	case e.Action == "remove" && v.Whole().Object(e.Kind, e.Id) != nil:
		e.Detail = "it still exists, but outside your zones"
	}
	return e
}
