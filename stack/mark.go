package stack

import (
	"context"
	"slices"

	"warden"
	"warden/api"
)

// A deploy leaves a mark on each service that it changes, so that a rollback can tell the last
// deploy from earlier ones. The mark travels with the change, and is not part of the spec.

// lastDeploy returns the services that have the newest mark, and the raft index of that mark.
func lastDeploy(services []*api.Service) (marked []*api.Service, index uint64) {
	var newest *api.DeployMark
	for _, s := range services {
		if s.GetDeploy().GetIndex() > newest.GetIndex() {
			newest = s.Deploy
		}
	}
	for _, s := range services {
		if newest != nil && s.GetDeploy().GetId() == newest.Id {
			marked = append(marked, s)
		}
	}
	return marked, newest.GetIndex()
}

// planMarks chooses the deploy's mark. The actions of all services must be final.
func (p *planner) planMarks() {
	changesNothing := !slices.ContainsFunc(p.Changes(), func(c *Change) bool { return c.Action != Keep })
	if changesNothing {
		return
	}
	var stored []*api.Service
	for _, name := range p.now.owned(p.stack.Name, api.Kind_KIND_SERVICE) {
		stored = append(stored, p.now.records[key{api.Kind_KIND_SERVICE, name}].object.GetService())
	}
	last, _ := lastDeploy(stored)
	changing := slices.DeleteFunc(slices.Clone(p.services), func(s *serviceChange) bool { return s.Action == Keep })
	if completes(changing, last) {
		p.mark = last[0].Deploy
		return
	}
	p.mark = &api.DeployMark{Id: warden.NewID(), Services: uint32(len(changing))}
	// A deploy that updates no existing service marks an unchanged one. Otherwise no trace would
	// remain of a deploy that only prunes, or of one whose new services are removed later.
	updates := slices.ContainsFunc(changing, func(s *serviceChange) bool { return s.stored != nil })
	if i := slices.IndexFunc(p.services, func(s *serviceChange) bool { return s.stored != nil }); i >= 0 && !updates {
		p.witness = p.services[i]
	}
}

// completes reports whether the changes only finish the last deploy. Together, both deploys must
// change as many services as the last one set out to change. A service that the last deploy has
// already changed may change again only if it is a job, or if its update has failed. The two
// deploys then count as one, because a rollback would otherwise take back half of a release.
func completes(changing []*serviceChange, last []*api.Service) bool {
	reached := map[string]bool{}
	for _, s := range last {
		if s.Deploy.Effect != api.DeployEffect_DEPLOY_EFFECT_UNCHANGED {
			reached[s.Spec.Name] = true
		}
	}
	wasUnfinished := false
	for _, s := range changing {
		rolledBack := s.stored.GetDeploy().GetEffect() == api.DeployEffect_DEPLOY_EFFECT_ROLLED_BACK
		switch {
		case !reached[s.Name], rolledBack, s.stored.UpdateStatus.GetState().Paused():
			reached[s.Name], wasUnfinished = true, true
		case !isJob(s.stored.Spec):
			return false
		}
	}
	return wasUnfinished && len(last) > 0 && len(reached) == int(last[0].Deploy.Services)
}

// isJob reports whether the spec says that the service's tasks do some work and then end.
func isJob(spec *api.ServiceSpec) bool { return spec.GetMode().Job() || spec.IsImpliedJob() }

// markOf returns the mark for the change of a service, or nil if the managers store no marks.
func (p *Plan) markOf(s *serviceChange) *api.DeployMark {
	if p.mark == nil {
		return nil
	}
	mark := &api.DeployMark{Id: p.mark.Id, Services: p.mark.Services}
	if s.Action == Keep {
		mark.Effect = api.DeployEffect_DEPLOY_EFFECT_UNCHANGED
	} else if s.ReplacesTasks {
		mark.Effect = api.DeployEffect_DEPLOY_EFFECT_UPDATED
	}
	return mark
}

// markOnly marks a service whose spec the deploy does not write. It does nothing if s is nil.
func (p *Plan) markOnly(ctx context.Context, s *serviceChange) error {
	if s == nil || p.mark == nil {
		return nil
	}
	_, err := p.client.UpdateService(ctx, &api.UpdateServiceRequest{Reference: s.ID, Deploy: p.markOf(s)})
	if s.Action == Keep && codeOf(err) == warden.CodeDenied { // The caller may only view the zone.
		return nil
	}
	return err
}
