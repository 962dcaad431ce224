package restore

import (
	"cmp"
	"slices"

	"warden/api"
	"warden/internal/namelist"
	"warden/store"
)

// strays returns the mark of a node of the backup; see api.Strays.
func (r *restorer) strays(n *api.Node) api.Strays {
	mark := r.backup.StraysOf(n)
	if r.Later.of(api.Kind_KIND_NODE, n.Id).touched("availability") {
		mark = max(mark, api.Strays_STRAYS_ON_NODE)
	}
	if n.Id == r.Manager.Id && mark != api.Strays_STRAYS_NONE {
		return api.Strays_STRAYS_ON_FORMER_HOST
	}
	return mark
}

// markNewcomers gives each node that joined after the backup a tombstone with the mark, because its
// host may run any task. The compromised ones already have a tombstone.
func (r *restorer) markNewcomers() error {
	v := r.seed.View()
	var ops []*api.Operation
	for _, f := range r.Later.order {
		if f.Kind == api.Kind_KIND_NODE && v.Node(f.ID) == nil && v.Tombstone(f.ID) == nil {
			t := r.newcomer(f)
			t.LeftBehind = true
			ops = append(ops, store.Put(t, 0))
		}
	}
	return r.applyAll(ops)
}

// newcomer returns the tombstone of a node that only the export knows. f is the fate of the node or
// of its tombstone.
func (r *restorer) newcomer(f *fate) *api.Tombstone {
	t := &api.Tombstone{Id: f.ID, Hostname: f.name, Role: api.Role_ROLE_WORKER, Zone: f.zone(), WasManager: r.wasManager(f),
		Strays: api.Strays_STRAYS_ON_NODE}
	if f.value("role") == api.Role_ROLE_MANAGER.Word() {
		t.Role = api.Role_ROLE_MANAGER
	}
	return t
}

// zone returns the last zone of a node or tombstone, or "" if f is nil.
func (f *fate) zone() string {
	if f == nil || len(f.zones) == 0 {
		return ""
	}
	return cmp.Or(f.value("zone"), f.zones[0])
}

// stopUnstarted orders the tasks of store.View.StoppedUnstarted to stop.
func (r *restorer) stopUnstarted() error {
	var ops []*api.Operation
	for _, t := range r.seed.View().StoppedUnstarted() {
		ops = append(ops, store.Put(t, t.Meta.Version))
	}
	return r.applyAll(ops)
}

// warnOfStrays names the hosts that cannot report their tasks, if an exclusive service will wait
// for them.
func (r *restorer) warnOfStrays() {
	v := r.seed.View()
	waiting := api.FencedByZone(v.Services())
	var hosts []string
	if r.Self.Strays != api.Strays_STRAYS_NONE && len(waiting[r.Self.Zone]) > 0 {
		hosts = append(hosts, r.Self.Hostname)
	}
	for _, t := range v.Tombstones() {
		if t.Strays != api.Strays_STRAYS_NONE && len(waiting[t.Zone]) > 0 {
			hosts = append(hosts, t.Hostname)
		}
	}
	if slices.Sort(hosts); len(hosts) > 0 {
		r.Warnings = append(r.Warnings, "these old hosts may still run a task of an exclusive service: "+namelist.Some(hosts, 10)+
			". Such a service starts no task until they are off and you have run `wardenctl node confirm-off`, or its lease has ended")
	}
	if len(waiting) > 0 && r.Later.Signed.IsZero() {
		r.Warnings = append(r.Warnings, "exclusive services cannot wait for a host that joined, changed its zone or ended its drain "+
			"as a manager after the backup. Turn such hosts off before the resume")
	}
}
