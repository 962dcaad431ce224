package stack

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"warden"
	"warden/api"
	"warden/dockerspec"
)

// job is one call of a deploy or a removal.
type job struct {
	change *Change // nil if the call is not reported
	do     func() error
}

// run does the jobs concurrently, and then reports those that succeeded. It returns the errors of
// the others.
func run(jobs []job, done func(*Change)) (failed []error) {
	calls := make([]func() error, len(jobs))
	for i, j := range jobs {
		calls[i] = j.do
	}
	for i, err := range together(calls) {
		if err != nil {
			failed = append(failed, err)
		} else if jobs[i].change != nil {
			done(jobs[i].change)
		}
	}
	return failed
}

// Apply makes the plan's changes, and calls done for each one that it has made. Changes that do not
// depend on each other are made concurrently. If some of them fail, Apply returns their errors and
// does not go on. A new plan for the same files then holds the rest.
func (p *Plan) Apply(ctx context.Context, done func(*Change)) []error {
	if n := Errors(p.Problems); n > 0 {
		return []error{warden.Errorf(warden.CodeInvalid, "deploying a stack", "its plan has %d errors", n)}
	}
	// The first phase frees ports and creates what services refer to. The second rotates.
	phases := make([][]job, 2)
	phases[0] = []job{{do: func() error { return p.markOnly(ctx, p.witness) }}}
	for _, c := range p.removals {
		phases[0] = append(phases[0], removal(ctx, p.client, c))
	}
	for _, n := range p.networks {
		if n.Action == Create {
			phases[0] = append(phases[0], job{&n.Change, func() error { return n.made(p.client.CreateNetwork(ctx, n.request)) }})
		}
	}
	for _, f := range p.files {
		switch f.Action {
		case Create:
			phases[0] = append(phases[0], job{&f.Change, func() error {
				return f.made(ofKind(f.Kind, p.client.CreateSecret, p.client.CreateConfig)(ctx, f.request))
			}})
		case Update:
			if f.wave == 0 {
				phases[1] = append(phases[1], job{&f.Change, func() error { return p.updateFile(ctx, f) }})
			}
		case Keep:
			// Tell the managers that the files have the rotated value. They would otherwise warn
			// that the files' next value undoes the rotation.
			if f.catchesUp {
				phases[1] = append(phases[1], job{do: func() error { return p.updateFile(ctx, f) }})
			}
		}
	}
	phases[0] = append(phases[0], p.pins(ctx, 0)...)
	wave, awaited := 0, map[*serviceChange]bool{}
	for _, s := range p.services {
		if s.Action == Keep && !s.begins {
			continue
		}
		if s.wave != wave {
			wave = s.wave
			phases = append(phases, p.gatePhases(ctx, wave)...)
			phases = append(append(phases, p.waitsBefore(ctx, wave, awaited)...), nil)
		}
		if s.Action == Keep {
			phases[len(phases)-1] = append(phases[len(phases)-1], job{do: func() error { return p.hasten(ctx, s) }})
			continue
		}
		phases[len(phases)-1] = append(phases[len(phases)-1], job{&s.Change, func() (err error) {
			s.noteDependants()
			switch {
			case s.stored == nil:
				err = s.made(p.client.CreateService(ctx, &api.CreateServiceRequest{Spec: s.spec, Deploy: p.markOf(s)}))
			case s.writes:
				err = s.made(p.updateService(ctx, s, s.spec, p.markOf(s)))
				s.held = s.held && err != nil
			default:
				err = p.markOnly(ctx, s)
			}
			s.Warnings = slices.DeleteFunc(s.Warnings, s.hasWarned)
			if err == nil {
				err = p.hasten(ctx, s)
			}
			return err
		}})
	}
	phases = append(phases, p.retries(ctx, p.Changes()))
	for _, jobs := range phases {
		if failed := run(jobs, done); len(failed) > 0 {
			return failed
		}
	}
	return nil
}

// pins returns the jobs that pin services before the rotations of a wave; see followFiles.
func (p *Plan) pins(ctx context.Context, wave int) (jobs []job) {
	for _, s := range p.services {
		if s.pinned == nil || s.pinWave != wave {
			continue
		}
		jobs = append(jobs, job{do: func() error {
			reply, err := p.updateService(ctx, s, s.pinned, nil)
			s.version, s.held = max(s.version, reply.GetVersion()), err == nil
			if api.Transient(err) || (p.delays(s) && wave < s.wave) {
				return err
			}
			// Without the pins, a task may be replaced twice, which is no reason to give up.
			return nil
		}})
	}
	return jobs
}

func (p *Plan) updateService(ctx context.Context, s *serviceChange, spec *api.ServiceSpec, mark *api.DeployMark) (*api.ChangeReply, error) {
	return p.client.UpdateService(ctx, &api.UpdateServiceRequest{Reference: s.ID, Version: s.version, Spec: spec, Deploy: mark})
}

// hasWarned reports whether the plan has reported the warning. Only the first sentence counts,
// because the advice that follows can depend on tasks that the deploy has started since.
func (s *serviceChange) hasWarned(warning string) bool {
	fact, _, _ := strings.Cut(warning, ". ")
	return slices.ContainsFunc(s.warned, func(w string) bool { return w == warning || strings.HasPrefix(w, fact+". ") })
}

// made notes the reply to a change, and returns its error.
func (c *Change) made(reply *api.ChangeReply, err error) error {
	if err == nil {
		c.ID, c.Warnings = reply.Id, slices.Clone(reply.Warnings)
	}
	for _, id := range reply.GetSilentManagers() {
		c.Warnings = append(c.Warnings, fmt.Sprintf("manager %s has not acknowledged the change", id))
	}
	return err
}

func (p *Plan) updateFile(ctx context.Context, f *fileChange) (err error) {
	if f.update != nil {
		var reply *api.UpdateSecretReply
		reply, err = ofKind(f.Kind, p.client.UpdateSecret, p.client.UpdateConfig)(ctx, f.update)
		if reply.GetWithheld() { // A node was evicted after the plan was made.
			text, hint := dockerspec.Withheld(f.stored, f.origin.ValueSource())
			f.Warnings = append(f.Warnings, text+": "+hint)
		}
	}
	if err == nil && f.rotates && len(f.update.GetData()) == 0 {
		_, err = ofKind(f.Kind, p.client.RotateSecret, p.client.RotateConfig)(ctx, &api.RotateSecretRequest{Reference: f.ID, Data: f.request.Data,
			Generate: f.request.Generate, GuardedVersion: f.request.GuardedVersion, KnowsMakers: true, ByDeploy: true})
	}
	return err
}

// removal returns the job that removes an object. An object that is gone already is no error.
func removal(ctx context.Context, c api.ControlClient, of *Change) job {
	call := ofKind(of.Kind, c.RemoveSecret, c.RemoveConfig)
	switch of.Kind {
	case api.Kind_KIND_SERVICE:
		call = c.RemoveService
	case api.Kind_KIND_NETWORK:
		call = c.RemoveNetwork
	}
	return job{of, func() error {
		if of.ID == "" { // Only the charter had the object.
			return nil
		}
		err := of.made(call(ctx, &api.ReferenceRequest{Reference: of.ID}))
		if err == nil || codeOf(err) == warden.CodeNotFound {
			return nil
		}
		// The manager knows the object only by its ID.
		if e := api.FromError(err); !api.Transient(e) {
			return warden.Hint(warden.Errorf(warden.CodeOf(e), "removing "+of.Noun()+" "+of.Name, "%s", attempt().ReplaceAllString(e.Error(), "")), warden.HintOf(e))
		}
		return err
	}}
}

var errNoName = warden.Errorf(warden.CodeUsage, "removing a stack", "its name is empty")

// Delete removes the services of a stack, and then its secrets, configs and networks. It calls done
// for each object that it has removed, and returns the errors of the others. If a service cannot be
// removed, all other kinds stay. Volumes always stay. The tasks may still be stopping when Delete
// returns.
func Delete(ctx context.Context, c api.ControlClient, name string, done func(*Change)) []error {
	if name == "" { // It would match every object without a stack.
		return []error{errNoName}
	}
	now, err := read(ctx, c, name, nil)
	if err != nil {
		return []error{err}
	}
	return deleteOwned(ctx, c, now, name, done)
}

// deleteOwned removes the objects that the stack has in now.
func deleteOwned(ctx context.Context, c api.ControlClient, now *cluster, name string, done func(*Change)) []error {
	for _, kinds := range [][]api.Kind{{api.Kind_KIND_SERVICE}, {api.Kind_KIND_SECRET, api.Kind_KIND_CONFIG, api.Kind_KIND_NETWORK}} {
		var jobs []job
		for _, kind := range kinds {
			for _, object := range now.owned(name, kind) {
				jobs = append(jobs, removal(ctx, c, &Change{Action: Remove, Kind: kind, Name: object, ID: now.records[key{kind, object}].id}))
			}
		}
		if failed := run(jobs, done); len(failed) > 0 {
			return failed
		}
	}
	return nil
}
