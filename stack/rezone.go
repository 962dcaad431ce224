package stack

import (
	"context"
	"fmt"
	"slices"

	"warden"
	"warden/api"
	"warden/dockerspec"
)

// refuseOtherZone refuses each existing service that is not in the zone of --zone, unless its file
// names a zone. A warning would come too late: new secrets would already be open to the other zone.
func (p *planner) refuseOtherZone(ctx context.Context) {
	strays := slices.DeleteFunc(slices.Clone(p.services), func(s *serviceChange) bool {
		return p.opt.Zone == "" || s.stored == nil || s.declared.Spec.Labels[dockerspec.ZoneLabel] != "" ||
			s.stored.Spec.GetTask().GetZone() == p.opt.Zone
	})
	unused := len(strays) > 0 && p.opt.Guarded == nil && p.filesHaveAll() && p.neverRan(ctx)
	for _, s := range strays {
		has := s.stored.Spec.GetTask().GetZone()
		hint := fmt.Sprintf("give it `x-warden: {zone: %s}` to keep it there, or `x-warden: {zone: %s}` to move it; "+
			"a move leaves the data of its volumes behind", has, p.opt.Zone)
		// Networks and secrets never change their zones, so the stack must be made anew.
		if unused {
			hint = "no task of the stack has run, so `wardenctl stack rm " + p.stack.Name + "` deletes only what the files make again; " +
				"then repeat this command"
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
	var ids []string
	keeps := map[string]bool{} // the zones in which a service has volumes
	for _, name := range p.now.owned(p.stack.Name, api.Kind_KIND_SERVICE) {
		s := p.now.records[key{api.Kind_KIND_SERVICE, name}].object.GetService()
		if other, err := p.byAnother(ctx, s.GetAuthor()); other || err != nil || len(s.GetLostVolumes()) > 0 || s.GetVolumesHeld() {
			return false
		}
		if ids = append(ids, s.GetId()); s.GetSpec().GetTask().KeepsVolumes() {
			keeps[s.Spec.Task.Zone] = true
		}
	}
	tasks, err := records(ctx, p.client, &api.BrowseRequest{Kind: api.Kind_KIND_TASK, Services: ids})
	if err != nil || len(tasks) == 0 || slices.ContainsFunc(tasks, func(o *api.Object) bool { return o.GetTask().GetNodeId() != "" }) {
		return false
	}
	volumes, err := records(ctx, p.client, &api.BrowseRequest{Kind: api.Kind_KIND_VOLUME})
	return err == nil && !slices.ContainsFunc(volumes, func(o *api.Object) bool { return keeps[o.GetVolume().GetZone()] })
}
