package stack

import (
	"context"
	"slices"
	"strings"

	"warden"
	"warden/api"
	"warden/internal/clients/browse"
)

// Fate says what a rollback does about one service, and why.
type Fate int

// The fates. Only a service with the fate GoesBack is changed.
const (
	GoesBack Fate = iota + 1
	// IsBack: an earlier rollback has taken the service back, perhaps an automatic one.
	IsBack
	// IsNew: the deploy has created the service.
	IsNew
	// NeverWorked: no earlier spec is known to have worked.
	NeverWorked
	// RunsOnce: the earlier spec would do its work again, and that work may be a migration.
	RunsOnce
	// SameTasks: the deploy has changed only settings for which no earlier spec is kept.
	SameTasks
	// Overtaken: the spec from before the deploy is lost, because the service was changed since.
	Overtaken
	// Renewing: a rollback of the service would undo the failed renewal of a secret instead.
	Renewing
	// ChangedLater: the deploy has left the service alone, but something else has changed it since.
	ChangedLater
)

// Rollback is the plan to take back the last deploy of a stack.
type Rollback struct {
	// Fates holds the services, each list sorted by name.
	Fates map[Fate][]*api.Service

	client api.ControlClient
}

// NewRollback plans the rollback of a stack. services must hold the whole records of the stack's
// services. NewRollback changes nothing. Errors: CodeNotFound if no service has the mark of a
// deploy.
func NewRollback(ctx context.Context, c api.ControlClient, services []*api.Service) (*Rollback, error) {
	services = slices.SortedFunc(slices.Values(services), func(a, b *api.Service) int { return strings.Compare(a.Spec.Name, b.Spec.Name) })
	marked, index := lastDeploy(services)
	if len(marked) == 0 {
		return nil, warden.Errorf(warden.CodeNotFound, "", "the cluster has recorded no deploy of this stack")
	}
	r := &Rollback{Fates: map[Fate][]*api.Service{}, client: c}
	for _, s := range services {
		effect := s.GetDeploy().GetEffect()
		if s.GetDeploy().GetId() != marked[0].Deploy.Id || effect == api.DeployEffect_DEPLOY_EFFECT_UNCHANGED {
			if changedAfter(s, index) {
				r.Fates[ChangedLater] = append(r.Fates[ChangedLater], s)
			}
			continue
		}
		var tasks []*api.Object
		if !isJob(s.Spec) && s.Spec.Task.Restart != api.RestartCondition_RESTART_ANY {
			var err error
			if tasks, err = browse.Records(ctx, c, &api.BrowseRequest{Kind: api.Kind_KIND_TASK, Services: []string{s.Id}}); err != nil {
				return nil, err
			}
		}
		fate := fateOf(s, tasks)
		r.Fates[fate] = append(r.Fates[fate], s)
	}
	return r, nil
}

// changedAfter reports whether an operator has changed the service's tasks after a raft index.
func changedAfter(s *api.Service, index uint64) bool {
	status := s.GetUpdateStatus()
	return status.GetIndex() > index && !status.GetRenews() && !status.GetRebalances()
}

// fateOf judges a service that the last deploy has changed. Pure.
func fateOf(s *api.Service, tasks []*api.Object) Fate {
	switch effect := s.Deploy.Effect; {
	case effect == api.DeployEffect_DEPLOY_EFFECT_ROLLED_BACK:
		return IsBack
	case runsOnce(s, tasks):
		return RunsOnce
	case effect == api.DeployEffect_DEPLOY_EFFECT_CREATED:
		return IsNew
	case effect == api.DeployEffect_DEPLOY_EFFECT_OVERTAKEN:
		return Overtaken
	case effect != api.DeployEffect_DEPLOY_EFFECT_UPDATED:
		return SameTasks
	case s.RollbackTarget() != s.Previous:
		return Renewing
	case s.Previous == nil:
		return NeverWorked
	}
	return GoesBack
}

// runsOnce reports whether the service does some work and then ends. Files for Swarm write a
// migration as an ordinary service that does not restart, so the tasks must tell. Such a service
// counts as a server only if a task of an earlier spec has run until it was replaced.
func runsOnce(s *api.Service, tasks []*api.Object) bool {
	completed, served := false, false
	for _, o := range tasks {
		state := o.GetTask().GetStatus().GetState()
		endsOnRequest := state == api.TaskState_TASK_RUNNING || state == api.TaskState_TASK_SHUTDOWN
		completed = completed || state == api.TaskState_TASK_COMPLETE
		served = served || (endsOnRequest && o.GetTask().GetSpecVersion() < s.SpecVersion)
	}
	neverRestarts := s.Spec.Task.Restart == api.RestartCondition_RESTART_NONE
	return isJob(s.Spec) || completed || (neverRestarts && !served)
}

// Changes returns an entry for each service that goes back or is back already.
func (r *Rollback) Changes() (all []*Change) {
	for _, s := range r.Fates[GoesBack] {
		all = append(all, &Change{Action: Update, Kind: api.Kind_KIND_SERVICE, Name: s.Spec.Name, ID: s.Id})
	}
	for _, s := range r.Fates[IsBack] {
		all = append(all, &Change{Action: Keep, Kind: api.Kind_KIND_SERVICE, Name: s.Spec.Name, ID: s.Id})
	}
	return all
}

// Apply rolls the services back concurrently. It calls done for each success, and returns the other
// errors. A service that has changed since the plan is refused, because a second rollback would
// undo the first.
func (r *Rollback) Apply(ctx context.Context, done func(*Change)) []error {
	var jobs []job
	changes := r.Changes()
	for i, s := range r.Fates[GoesBack] {
		jobs = append(jobs, job{changes[i], func() error {
			return changes[i].made(r.client.RollBackService(ctx, &api.ReferenceRequest{Reference: s.Id, Version: s.Meta.GetVersion()}))
		}})
	}
	return run(jobs, done)
}
