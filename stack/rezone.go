package stack

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"warden"
	"warden/api"
	"warden/dockerspec"
	"warden/internal/clients/browse"
)

// refuseOtherZone refuses each existing service that is not in the zone of --zone, unless its file
// names a zone. A warning would come too late: new secrets would already be open to the other zone.
func (p *planner) refuseOtherZone(ctx context.Context) {
	strays := slices.DeleteFunc(slices.Clone(p.services), func(s *serviceChange) bool {
		return p.opt.Zone == "" || s.stored == nil || s.declared.Spec.Labels[dockerspec.ZoneLabel] != "" ||
			s.stored.Spec.GetTask().GetZone() == p.opt.Zone
	})
	unused := len(strays) > 0 && p.opt.Guarded == nil && !p.failed() && p.filesHaveAll() && p.neverRan(ctx)
	for _, s := range strays {
		has := s.stored.Spec.GetTask().GetZone()
		hint := fmt.Sprintf("give it `x-warden: {zone: %s}` to keep it there, or `x-warden: {zone: %s}` to move it. "+
			"A move leaves the data of its volumes behind, and needs networks and secrets that are open to the new zone", has, p.opt.Zone)
		// Networks and secrets never change their zones, so the stack must be made anew.
		if unused {
			hint = "no task of the stack has run, so delete its services and secrets with `wardenctl stack rm " + p.stack.Name +
				"`, and repeat this command. Generated secrets get new values"
		}
		p.report(&s.declared.Origin, "", warden.CodeWrongZone,
			fmt.Sprintf("the service exists in zone %s, and --zone %s does not move it", has, p.opt.Zone), hint)
	}
}

// filesHaveAll reports whether the files declare all services, secrets and configs of the stack,
// and nobody has given one of them a second value.
func (p *planner) filesHaveAll() bool {
	made := map[key]bool{}
	for _, v := range p.stack.Services {
		made[key{api.Kind_KIND_SERVICE, v.Spec.Name}] = true
	}
	for _, f := range declaredFiles(p.stack) {
		made[key{f.Kind, f.Name}] = !f.external
	}
	for k, r := range p.now.records {
		if r.stack() == p.stack.Name && k.kind != api.Kind_KIND_NETWORK && (!made[k] || r.file().GetCurrentVersion() > 1) {
			return false
		}
	}
	return true
}

// neverRan reports whether the stack is the caller's, has tasks that wait, and shows no trace of a
// task on a node. It returns false if the managers do not tell.
func (p *planner) neverRan(ctx context.Context) bool {
	services := map[string]*api.Service{} // by ID
	keeps := map[string]bool{}            // the zones in which a service has volumes
	for _, name := range p.now.owned(p.stack.Name, api.Kind_KIND_SERVICE) {
		s := p.now.records[key{api.Kind_KIND_SERVICE, name}].object.GetService()
		if other, err := p.byAnother(ctx, s.GetAuthor()); other || err != nil || len(s.GetLostVolumes()) > 0 || s.GetVolumesHeld() {
			return false
		}
		services[s.GetId()] = s
		if s.GetSpec().GetTask().KeepsVolumes() {
			keeps[s.Spec.Task.Zone] = true
		}
	}
	tasks, err := browse.Records(ctx, p.client, &api.BrowseRequest{Kind: api.Kind_KIND_TASK, Services: slices.Sorted(maps.Keys(services))})
	if err != nil || len(tasks) == 0 {
		return false
	}
	byService := map[string][]*api.Task{}
	for _, o := range tasks {
		id := o.GetTask().GetServiceId()
		byService[id] = append(byService[id], o.GetTask())
	}
	for id, s := range services {
		if !onlyWaited(s, byService[id]) {
			return false
		}
	}
	volumes, err := browse.Records(ctx, p.client, &api.BrowseRequest{Kind: api.Kind_KIND_VOLUME})
	return err == nil && !slices.ContainsFunc(volumes, func(o *api.Object) bool { return keeps[o.GetVolume().GetZone()] })
}

// firstTasksWithin is ample time for a busy leader to create the tasks of a new service.
const firstTasksWithin = time.Minute

// onlyWaited reports whether the service's tasks have waited for a node since it was created.
// Removing a node deletes the records of its tasks, so a later task, or the lack of one, may mean
// that a task ran. The state of the rollout tells nothing: it also completes without a node.
func onlyWaited(s *api.Service, tasks []*api.Task) bool {
	if s.GetPrevious() != nil || s.GetUpdateStatus().GetSteady() {
		return false
	}
	if len(tasks) == 0 {
		return s.GetRounds() != nil && s.Rounds.BegunNs == 0 // A job before its first round.
	}
	return !slices.ContainsFunc(tasks, func(t *api.Task) bool {
		return t.GetNodeId() != "" || t.GetMeta().GetCreatedNs()-s.GetMeta().GetCreatedNs() > int64(firstTasksWithin)
	})
}
