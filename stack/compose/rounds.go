package compose

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"warden/api"
	"warden/internal/typed"
)

// This file has the x-warden keys of jobs with rounds, and of secrets that renew themselves.

// These fields of an Origin stand for keys that Docker's spec has no field for.
const (
	MakesField       = "Makes"       // of a Service
	ScheduleField    = "Schedule"    // of a Service
	TimeoutField     = "Timeout"     // of a Service
	RotateEveryField = "RotateEvery" // of a Secret
)

func periodShape() *shape { return plain(periodForm).merged(mergeAlways) }

func (n *node) period() time.Duration {
	d, _ := typed.Period(n.str())
	return d
}

// hasRounds reports whether the keys of a service ask for rounds.
func hasRounds(service *node) bool {
	x := service.get("x-warden")
	return !x.get("makes").empty() || !x.get("schedule").empty() || x.get("every").period() != 0
}

// madeBy returns the nodes that name the secrets and the seed of a service.
func madeBy(service *node) []*node {
	all := slices.Clone(service.get("x-warden", "makes").list())
	if seed := service.get("x-warden", "seed"); !seed.empty() {
		all = append(all, seed)
	}
	return all
}

// rounds reads the keys of a job's rounds. The managers check the values.
func (b *builder) rounds(x *node) {
	b.making(x)
	b.schedule(x)
	b.timeout(x)
	if b.node.get("deploy", "restart_policy", "condition").empty() && b.node.get("restart").empty() {
		b.extend(func(spec *api.ServiceSpec) {
			if spec.HasRounds() { // The next round is the next attempt.
				spec.Task.Restart = api.RestartCondition_RESTART_NONE
			}
		})
	}
}

// making reads makes and seed. "makes: []" overrules the seed.
func (b *builder) making(x *node) {
	makes, seed := x.get("makes"), x.get("seed")
	if b.from(MakesField, cmp.Or(makes, seed)) == nil {
		return
	}
	if makes != nil && makes.empty() {
		b.extend(func(spec *api.ServiceSpec) { spec.Task.Makes = nil })
		return
	}
	asked := &api.Making{Files: map[string]string{}}
	for _, n := range madeBy(b.node) {
		if b.lookUp("secrets", n.text, n) == nil {
			continue
		}
		if first := b.made[n.text]; first != nil {
			b.fail(n, "names the same secret as "+first.path(), "a secret belongs to one job, and a seed is a secret of its own")
			continue
		}
		b.use("secrets", n.text)
		name := b.nameOf("secrets", n.text)
		if b.made[n.text], asked.Files[name] = n, n.text; n == seed {
			asked.Seed = name
		} else {
			asked.Secrets = append(asked.Secrets, name)
		}
	}
	b.extend(func(spec *api.ServiceSpec) {
		m := cmp.Or(spec.Task.Makes, &api.Making{})
		if makes != nil {
			m.Secrets = slices.Clone(asked.Secrets)
		}
		if seed != nil {
			m.Seed = asked.Seed
		}
		if m.Files == nil {
			m.Files = map[string]string{}
		}
		maps.Copy(m.Files, asked.Files)
		if spec.Task.Makes = m; proto.Size(m) == 0 {
			spec.Task.Makes = nil
		}
	})
}

// timeout reads job_timeout, or its other name makes_timeout, which "makes: []" overrules.
func (b *builder) timeout(x *node) {
	n, other := x.get("job_timeout"), x.get("makes_timeout")
	if makes := x.get("makes"); makes != nil && makes.empty() {
		other = nil
	}
	if n != nil && other != nil && n.period() != other.period() {
		b.fail(other, "contradicts the key job_timeout", "remove one of them")
	} else if n = b.from(TimeoutField, cmp.Or(n, other)); n != nil {
		b.extend(func(spec *api.ServiceSpec) { spec.Task.SetTimeout(n.period()) })
	}
}

// schedule reads every, schedule and time_zone. Each of the first two keys replaces the other.
func (b *builder) schedule(x *node) {
	every, cron, zone := x.get("every"), x.get("schedule"), x.get("time_zone")
	if b.from(ScheduleField, cmp.Or(cron, every, zone)) == nil {
		return
	}
	if every.period() != 0 {
		if b.from(ScheduleField, every); !cron.empty() {
			b.fail(every, "contradicts the key schedule", "remove one of them; in a later file, write every: 0 or schedule: \"\"")
			return
		}
	}
	b.extend(func(spec *api.ServiceSpec) {
		at := cmp.Or(spec.Schedule, &api.Schedule{})
		if every != nil || cron != nil {
			if at.EveryNs, at.Cron = int64(every.period()), cron.str(); at.Cron == "" {
				at.TimeZone = ""
			}
		}
		if zone != nil {
			at.TimeZone = zone.text
		}
		if spec.Schedule = at; proto.Size(at) == 0 {
			spec.Schedule = nil
		}
	})
}

// renewal notes what renews the secret s, whose declaration is n. s must have its recipe.
func (c *converter) renewal(s *Secret, n *node) {
	ref, every := c.made[s.Key], s.from(RotateEveryField, n.get("x-warden", "rotate_every"))
	s.Made, s.RotateEvery = ref != nil, optional(every, (*node).period)
	switch err := api.CheckPeriod(int64(every.period())); {
	case every.period() == 0:
	case s.Made:
		c.fail(every, "contradicts "+ref.path(), "remove this key, and give the job the key every")
	case s.Generate == nil:
		c.fail(every, "only a generated secret can rotate by itself", "add generate: true, or let a job make the secret")
	case err != nil:
		c.fail(every, err.Error(), "write 0 to end the rotations")
	}
	if c.errors > 0 { // The managers would repeat the problem.
		s.RotateEvery = nil
	}
	if source := cmp.Or(n.get("file"), n.get("environment")); source != nil && s.Made && ref.name == "seed" {
		c.fail(source, "the first round would replace this value, because the secret is a seed", removeHint)
		s.Generate = &api.SecretRecipe{}
	}
	if driver := n.get("template_driver"); !driver.empty() && s.Made && s.Generate == nil {
		c.fail(driver, "contradicts "+ref.path(), "declare the template as another secret, and insert this one with {{secret \"NAME\"}}")
		s.Spec.Templating = nil
	}
}
