package signer

import (
	"cmp"
	"context"
	"slices"

	"warden/api"
	"warden/guard"
	"warden/guard/internal/records"
)

// Usage is what the managers say about the services of a zone, and about their tasks that have not
// ended.
type Usage struct {
	Services []*api.Service
	Tasks    []*api.Task
	// KeepProtected keeps all lines that only owners may remove.
	KeepProtected bool
}

// ReadUsage asks the managers what runs in the zone.
func (z *Zone) ReadUsage(ctx context.Context, control api.ControlClient) (u Usage, err error) {
	services, err := servicesOf(ctx, control, z.Name())
	if err != nil || len(services) == 0 {
		return u, err
	}
	tasks := &api.BrowseRequest{Kind: api.Kind_KIND_TASK, Whole: true}
	for _, s := range services {
		u.Services, tasks.Services = append(u.Services, s), append(tasks.Services, s.Id)
	}
	err = records.Browse(ctx, control, tasks, func(o *api.Object) {
		if t := o.GetTask(); !t.GetStatus().GetState().Ended() {
			u.Tasks = append(u.Tasks, t)
		}
	})
	return u, err
}

// Stay says why a line remains in the charter.
type Stay struct {
	Line, Why string
	// Claimed is true if the reason is only a manager's word.
	Claimed bool
}

// Tidy drafts the removal of the unused orders and versions. It also removes every line that allows
// a restore or a move, and the lines that allow backups of unused volumes. Whatever the usage says,
// the newest order of each service, the versions that it pins, and each newest version stay. Pure.
func Tidy(c *guard.Charter, u Usage) (d *guard.Draft, stays []Stay) {
	reasons := stayReasons{c, map[*guard.Order]Stay{}, map[*api.ValueLine]Stay{}}
	for _, v := range c.Values() {
		reasons.values[c.Value(v.Config, v.Name, 0)] = Stay{Why: "the newest version"}
	}
	for _, service := range c.Services() {
		o := newest(c, service)
		reasons.orders[o] = Stay{Why: "the newest order"}
		reasons.keep(o, o.Spec.GetTask(), Stay{Why: "pinned by service " + service})
		if o.Spec == nil {
			for _, v := range c.Values() {
				reasons.values[v] = cmp.Or(reasons.values[v], Stay{Why: "perhaps pinned by service " + service + ", whose spec cannot be read"})
			}
		}
	}
	for _, t := range u.Tasks {
		if signed, orders, err := c.Match(t.GetServiceName(), t.GetSpec()); err == nil {
			reasons.keep(orders[0], signed, Stay{Why: "used by a task of service " + t.ServiceName, Claimed: true})
			if t.Refreshing() {
				reasons.keepRefreshed(signed, Stay{Why: "perhaps still in a task of service " + t.ServiceName + " that awaits a new version", Claimed: true})
			}
		}
	}
	for _, s := range u.Services {
		reasons.keepService(s.Spec, "used by service ")
		if s.UpdateStatus.GetState() == api.UpdateState_UPDATE_UPDATING || s.UpdateStatus.GetState().Paused() {
			reasons.keepService(records.Previous(s), "needed to roll back the unfinished update of service ")
		}
	}
	protected := func(use api.Use) bool { return u.KeepProtected && c.ProtectedUser(use) != "" }
	owners := Stay{Why: "only owners tidy for a protected service"}
	for _, o := range c.AllOrders() {
		if u.KeepProtected && c.Protects(o.Service) {
			reasons.orders[o] = cmp.Or(reasons.orders[o], owners)
		}
	}
	for _, v := range c.Values() {
		if protected(api.UseOfFile(v.Config, v.Name)) {
			reasons.values[v] = cmp.Or(reasons.values[v], owners)
		}
	}
	d = c.Draft()
	for _, o := range c.AllOrders() {
		if stay, kept := reasons.orders[o]; kept {
			stays = append(stays, Stay{orderName(o.Line()), stay.Why, stay.Claimed})
		} else {
			d.RemoveOrder(o)
		}
	}
	for _, v := range c.Values() {
		if stay, kept := reasons.values[v]; kept {
			stays = append(stays, Stay{ValueName(v), stay.Why, stay.Claimed})
		} else {
			d.RemoveValue(v)
		}
	}
	for _, v := range c.Volumes() {
		if i := slices.IndexFunc(u.Tasks, func(t *api.Task) bool { return t.HasVolume(v.Volume) }); i >= 0 && v.To == "" {
			stays = append(stays, Stay{Line: "the recipients of volume " + v.Volume, Why: "service " + u.Tasks[i].ServiceName + " uses the volume"})
		} else if protected(api.UseOfVolume(v.Volume)) {
			stays = append(stays, Stay{Line: guard.VolumeText(v), Why: owners.Why})
		} else {
			d.RemoveVolume(v)
		}
	}
	return d, stays
}

// stayReasons has the first reason for each line that stays.
type stayReasons struct {
	charter *guard.Charter
	orders  map[*guard.Order]Stay
	values  map[*api.ValueLine]Stay
}

func (reasons stayReasons) keep(o *guard.Order, t *api.TaskSpec, why Stay) {
	reasons.orders[o] = cmp.Or(reasons.orders[o], why)
	for i, r := range t.Files() {
		v := reasons.charter.Value(i >= len(t.Secrets), r.SecretName, r.Version)
		reasons.values[v] = cmp.Or(reasons.values[v], why)
	}
}

// keepRefreshed keeps all versions of the files that change in place. Until a node confirms such a
// change, the task's record does not say which version the task has.
func (reasons stayReasons) keepRefreshed(t *api.TaskSpec, why Stay) {
	for i, r := range t.Files() {
		if r.InPlace() {
			for _, v := range reasons.charter.Versions(i >= len(t.Secrets), r.SecretName) {
				reasons.values[v] = cmp.Or(reasons.values[v], why)
			}
		}
	}
}

func (reasons stayReasons) keepService(spec *api.ServiceSpec, why string) {
	if o, err := reasons.charter.MatchService(spec); err == nil {
		reasons.keep(o, spec.Task, Stay{Why: why + o.Service, Claimed: true})
	}
}
