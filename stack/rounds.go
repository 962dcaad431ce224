package stack

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"warden"
	"warden/api"
	"warden/stack/compose"
)

// A maker is a job that makes secrets. Its first round begins when the job is created, and usually
// needs a server of the stack. A service that uses such a secret cannot exist before the secret has
// a value. A deploy therefore goes from the servers to the makers to the users, and waits between
// these waves. The waits follow from the cluster's state, so another deploy resumes them.

// makerChange holds what a serviceChange has to do with makers.
type makerChange struct {
	// begins is true for a maker that gets a further secret, or has a secret without a value.
	begins bool
	lacks  []string         // the secrets of this maker that get their first value from it
	awaits []*serviceChange // the makers whose first values this service needs
}

// checkRounds refuses a job with rounds in a guarded zone.
func (p *planner) checkRounds(v *compose.Service, spec *api.ServiceSpec) {
	switch {
	case !spec.HasRounds() || p.opt.Guarded == nil:
	case spec.Task.Makes != nil:
		p.refuseRounds(&v.Origin, compose.MakesField, "let jobs make secrets", "makes")
	default:
		p.refuseRounds(&v.Origin, compose.ScheduleField, "start jobs on a schedule", "the schedule")
	}
}

// refuseRounds reports a key that a guarded zone cannot have.
func (p *planner) refuseRounds(at *compose.Origin, field, action, key string) {
	p.report(at, field, warden.CodeWrongZone, fmt.Sprintf("zone %s is guarded, so managers cannot %s there", p.opt.Zone, action),
		"leave out "+key+"; let a signer's CI system run `wardenctl secret rotate` or `wardenctl service update --force` on a schedule")
}

// planRounds finds the makers whose first round the deploy starts, and the services that wait for
// them.
func (p *planner) planRounds() {
	empty := map[string]bool{}
	for k, r := range p.now.records {
		if k.kind == api.Kind_KIND_SECRET {
			empty[k.name] = r.file().GetCurrentVersion() == 0
		}
	}
	for _, f := range p.files {
		if f.Kind == api.Kind_KIND_SECRET && (f.Action == Create || f.rotates) {
			empty[f.Name] = f.request.AwaitsJob
		}
	}
	makers := map[string]*serviceChange{} // by the name of a secret without a value
	for _, s := range p.services {
		for _, name := range s.spec.Task.Makes.Names() {
			if empty[name] {
				s.lacks, makers[name] = append(s.lacks, name), s
			}
			s.begins = s.begins || empty[name] || !slices.Contains(s.stored.GetSpec().GetTask().GetMakes().Names(), name)
		}
	}
	for _, s := range p.services {
		for _, r := range s.spec.Task.Secrets {
			if m := makers[r.SecretName]; m != nil && !slices.Contains(s.awaits, m) {
				s.awaits = append(s.awaits, m)
			}
		}
	}
	for _, s := range p.services {
		for i, r := range s.spec.Task.Secrets {
			why, hint := "", "give the secret a first value"
			switch m := makers[r.SecretName]; {
			case m == nil:
				continue
			case m == s:
				why, hint = "this job makes it", "remove it from this list: the job gets each of its secrets that has a value"
			case m.needs(s, map[*serviceChange]bool{}):
				why = "its job " + m.Name + " waits for this one"
			case m.spec.Replicas == 0:
				why = "its job " + m.Name + " has 0 replicas"
			default:
				continue
			}
			field, _ := s.dockerField(&api.StepFinding{Field: "task.secrets", Index: uint32(i)})
			p.report(&s.declared.Origin, field, warden.CodeInvalid, "secret "+r.SecretName+" has no value yet, and "+why, hint)
		}
	}
}

// needs reports whether s waits for the maker, perhaps through other makers.
func (s *serviceChange) needs(maker *serviceChange, seen map[*serviceChange]bool) bool {
	if seen[s] {
		return false
	}
	seen[s] = true
	return slices.ContainsFunc(s.awaits, func(m *serviceChange) bool { return m == maker || m.needs(maker, seen) })
}

// lacksSecrets reports whether the maker has a secret that is not usable.
func (s *serviceChange) lacksSecrets(usable map[key]bool) bool {
	return slices.ContainsFunc(s.spec.Task.Makes.Names(), func(name string) bool { return !usable[key{api.Kind_KIND_SECRET, name}] })
}

// standInSteps returns steps for the managers' check of the plan. Each step generates a stand-in
// value for an existing secret that waits for its maker. The managers thus judge the services as
// they will after the first rounds.
func (p *planner) standInSteps() (steps []step) {
	for _, s := range p.services {
		for _, name := range s.lacks {
			if id := p.now.records[key{api.Kind_KIND_SECRET, name}].id; id != "" {
				r := &api.RotateSecretRequest{Reference: id, Generate: &api.SecretRecipe{}, KnowsMakers: true}
				// The verdict is ignored, because the steps of the services report the same
				// refusal.
				steps = append(steps, step{&api.PlanStep{Of: &api.PlanStep_RotateSecret{RotateSecret: r}}, func(*api.StepVerdict) {}})
			}
		}
	}
	return steps
}

// Waits reports whether Apply may call a function of Options that waits.
func (p *Plan) Waits() bool {
	return slices.ContainsFunc(p.services, func(s *serviceChange) bool { return s.begins || (p.delays(s) && s.Action != Keep) })
}

// waitsBefore returns a phase for each wait that precedes a wave. awaited holds the makers for
// which an earlier phase waits.
func (p *Plan) waitsBefore(ctx context.Context, wave int, awaited map[*serviceChange]bool) (phases [][]job) {
	for _, s := range p.services {
		if s.wave != wave {
			continue
		}
		for _, m := range s.awaits {
			if !awaited[m] && p.opt.AwaitRound != nil {
				awaited[m], phases = true, append(phases, []job{{do: func() error { return p.opt.AwaitRound(ctx, &m.Change) }}})
			}
		}
		if !s.begins || p.opt.AwaitServices == nil {
			continue
		}
		if servers := p.serversOf(s, awaited); len(servers) > 0 {
			phases = append(phases, p.retries(ctx, servers))
			phases = append(phases, []job{{do: func() error { return p.opt.AwaitServices(ctx, &s.Change, servers) }}})
		}
	}
	return phases
}

// serversOf returns the services of earlier waves that share a network with the maker, and adds
// them to awaited. It leaves out those that are in awaited already.
func (p *Plan) serversOf(maker *serviceChange, awaited map[*serviceChange]bool) (servers []*Change) {
	networks := networksOf(maker.spec.Task)
	for _, s := range p.services {
		shares := slices.ContainsFunc(networksOf(s.spec.Task), func(k key) bool { return slices.Contains(networks, k) })
		if shares && s.wave < maker.wave && !s.spec.HasRounds() && !awaited[s] {
			awaited[s], servers = true, append(servers, &s.Change)
		}
	}
	return servers
}

// networksOf returns the networks of a task. The node's network has the zero key.
func networksOf(t *api.TaskSpec) []key {
	all := map[key]bool{}
	if t.SharesHostNetwork() {
		all[key{}] = true
	}
	for _, n := range t.GetNetwork().GetNetworks() {
		all[networkKey(n)] = true
	}
	return slices.Collect(maps.Keys(all))
}

// hasten asks an existing maker for a round if its last round has failed, because the next attempt
// may be an hour away. The deploy has either changed the maker, or needs its first values.
func (p *Plan) hasten(ctx context.Context, s *serviceChange) error {
	if s.stored.GetRounds().GetFailures() == 0 || s.spec.Task.Makes == nil {
		return nil
	}
	reply, err := p.client.List(ctx, &api.ListRequest{Kind: api.Kind_KIND_SERVICE, References: []string{s.ID}})
	for _, o := range reply.GetObjects() {
		// A round that was open before the deploy may fail for a reason that the deploy has
		// removed.
		if r := o.GetService().GetRounds(); r.Failing() || r.GetOpen() != 0 && r.GetOpen() == s.stored.Rounds.Open && !r.GetPrompt() {
			_, err = p.client.RotateSecret(ctx, &api.RotateSecretRequest{Reference: s.spec.Task.Makes.Secrets[0], Job: &api.RoundOptions{}})
		}
	}
	return err
}

func periodText(ns int64) string {
	if ns == 0 {
		return "none"
	}
	return warden.FormatSpan(time.Duration(ns))
}
