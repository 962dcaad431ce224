package stack

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"warden"
	"warden/api"
	"warden/guard"
	"warden/internal/clients/browse"
	"warden/servicespec"
	"warden/stack/compose"
)

// A service is an implied job if another service waits for it to complete, if it names no mode, and
// if it does not restart after a success. The job runs again when it or one of its dependants
// changes, and after a failure.
//
// The job's label api.ImpliedJobLabel lists the dependants for which the job last ran. Each has the
// version of its record from before the change, as in "shop_web@7". A deploy that was interrupted
// after the job finds these versions again, and does not repeat the job. A digest of the
// dependants' new specs would do the same, but would let viewers guess the passwords in those
// specs.

// dockerSpecOf returns the spec that the files mean for a service. stored is nil for a new service.
// An existing service keeps its mode.
func dockerSpecOf(v *compose.Service, stored *api.ServiceSpec) *swarm.ServiceSpec {
	implied := v.MayBeJob && (v.Awaited || stored.IsImpliedJob())
	if !implied {
		return &v.Spec
	}
	spec := v.Spec
	switch {
	case stored == nil, stored.Mode == api.ServiceMode_SERVICE_MODE_REPLICATED_JOB:
		spec = v.AsJob()
	case !v.Awaited, spec.TaskTemplate.RestartPolicy == nil: // It is an ordinary service.
		return &v.Spec
	}
	spec.Labels = maps.Clone(spec.Labels)
	spec.Labels[api.ImpliedJobLabel] = stored.GetLabels()[api.ImpliedJobLabel]
	return &spec
}

// planReruns lets implied jobs run again before their dependants change.
func (p *planner) planReruns() {
	dependants := map[*serviceChange][]*serviceChange{}
	for _, s := range p.services {
		for _, l := range s.links {
			dependants[l.to] = append(dependants[l.to], s)
		}
	}
	planned := map[*serviceChange]bool{}
	// plan reports whether the service changes. One job can be the dependant of another.
	var plan func(s *serviceChange) bool
	plan = func(s *serviceChange) bool {
		if !planned[s] && s.spec.IsImpliedJob() {
			planned[s] = true
			p.runBefore(s, slices.DeleteFunc(dependants[s], func(d *serviceChange) bool { return !plan(d) }))
		}
		return (s.Action != Keep && !s.onlyBecomesJob()) || p.followsRotation(s)
	}
	for _, s := range p.services {
		if s.spec.IsImpliedJob() {
			plan(s)
		}
	}
}

// onlyBecomesJob reports whether the label of an implied job is all that changes in the service.
func (s *serviceChange) onlyBecomesJob() bool {
	return s.stored != nil && !s.stored.Spec.IsImpliedJob() && s.spec.IsImpliedJob() && len(s.Fields) == 1
}

// runBefore lets a job run before the changes of its dependants, unless it has run for them
// already.
func (p *planner) runBefore(job *serviceChange, changing []*serviceChange) {
	ranFor := strings.Fields(job.spec.Labels[api.ImpliedJobLabel])
	i := slices.IndexFunc(changing, func(d *serviceChange) bool { return !slices.Contains(ranFor, d.nameAndVersion()) })
	if i >= 0 && job.stored != nil && !job.ReplacesTasks {
		job.runAgain(changing[i].Name + " changes")
	}
	// The charter of a guarded zone has all changes from the start, so the job's label needs no
	// list of dependants.
	if p.opt.Guarded == nil {
		job.precedes = changing
	}
}

// nameAndVersion returns the service's entry in the label of an implied job, such as "shop_web@7".
// The version is that of the stored record, so the entry differs once the service has changed.
func (s *serviceChange) nameAndVersion() string { return fmt.Sprintf("%s@%d", s.Name, s.version) }

// noteDependants lists the changing dependants in the label of a job that is about to
// run. A dependant that does not fit into the label only makes a repeated deploy run the job again.
func (s *serviceChange) noteDependants() {
	if len(s.precedes) == 0 {
		return
	}
	entries := ""
	for _, d := range s.precedes {
		longer := strings.TrimSpace(entries + " " + d.nameAndVersion())
		// A dependant that only follows a rotation keeps its version, so its entry would never
		// expire.
		if d.writes && len(longer) <= warden.LabelValueMax {
			entries = longer
		}
	}
	s.spec.Labels[api.ImpliedJobLabel] = entries
	servicespec.Normalize(s.spec)
}

// runAgain gives an existing job new tasks.
func (s *serviceChange) runAgain(why string) {
	s.spec.Task.Force++
	s.Action, s.writes, s.ReplacesTasks = Update, true, true
	s.Fields = append(s.Fields, Field{"runs again", why})
}

// retryJobs lets the implied jobs that have failed for good run again.
//
// In a guarded zone, this adds an order on the managers' word. The order repeats a signed job,
// which managers can do anyway.
func (p *planner) retryJobs(ctx context.Context) error {
	idle := map[string]*serviceChange{}
	for _, s := range p.services {
		if s.spec.IsImpliedJob() && s.stored != nil && !s.ReplacesTasks && !p.rotationReplaces(s) {
			idle[s.ID] = s
		}
	}
	if len(idle) == 0 {
		return nil
	}
	tasks, err := browse.Records(ctx, p.client, &api.BrowseRequest{Kind: api.Kind_KIND_TASK, Services: slices.Sorted(maps.Keys(idle))})
	if err != nil {
		return err
	}
	for _, o := range tasks {
		t := o.GetTask()
		s := idle[t.GetServiceId()]
		hasNoSuccessor := t.GetDesiredState() == api.TaskState_TASK_RUNNING
		if s == nil || s.ReplacesTasks || !t.Failed() || !hasNoSuccessor {
			continue
		}
		s.runAgain("its last run has failed")
		if p.opt.Guarded != nil {
			p.refuseIf(&s.declared.Origin, "", p.opt.Guarded.SetService(guard.Unbound(s.spec)))
		}
	}
	return nil
}
