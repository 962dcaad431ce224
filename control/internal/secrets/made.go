package secrets

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"

	"warden"
	"warden/api"
	"warden/control/internal/core"
	"warden/control/internal/guarded"
	"warden/internal/clients/specrule"
	"warden/store"
)

// This file has the checks and operations for the secrets that renew themselves. Package renewal
// decides when a secret is renewed.

// PlanMade adds to c the operations that give a maker its secrets. A missing secret is created
// without a value. A secret without zones is limited to the maker's zone. logins is the result of
// NameLogins.
func PlanMade(s *core.Call, c *core.Change, v *store.View, op string, t *api.TaskSpec, logins map[string]*api.Secret) error {
	var ops []*api.Operation
	for _, name := range t.GetMakes().Names() {
		now, isSeed := v.SecretByName(name), name == t.Makes.Seed
		next := &api.Secret{Id: s.Request.NewID(s.ClusterID+"/"+name, api.Kind_KIND_SECRET), Name: name, Zones: []string{t.Zone}}
		if now == nil {
			if err := warden.Wrap(op, v.CheckCase(api.Kind_KIND_SECRET, name)); err != nil {
				return err
			}
			if next = cmp.Or(logins[name], next); !isSeed {
				c.Warnings = append(c.Warnings, newMadeWarnings(v, c.Name, next)...)
			}
		} else if next = api.Clone(now); len(now.Zones) == 0 {
			next.Zones = []string{t.Zone}
			c.Warnings = append(c.Warnings, fmt.Sprintf("secret %s is limited to zone %s from here on, because a job of that zone makes it",
				name, t.Zone))
		}
		if err := mayMake(v, c.ID, now, next, t.Zone, isSeed); err != nil {
			return warden.Wrap(op, err)
		}
		// The later steps of a plan may use the secret, because a deployment waits for its value.
		pretend := s.Trial != nil && next.CurrentVersion == 0
		if pretend {
			next.CurrentVersion = 1
		}
		if pretend || len(now.GetZones()) == 0 {
			ops = append(ops, store.Put(next, now.GetMeta().GetVersion()))
		}
		if pretend {
			version, err := seal(v, next, 1, []byte{0})
			if err != nil {
				return warden.Wrap(op, err)
			}
			ops = append(ops, store.Put(version, 0))
		}
	}
	// The operations on the secrets come first. If a secret in a hidden zone has one of the names,
	// the refusal then says only that the name is taken.
	c.Ops = append(ops, c.Ops...)
	return nil
}

// checkFirstValue is like checkSource, but also accepts a new secret that awaits its job.
func checkFirstValue(op string, kind api.Kind, r *api.CreateSecretRequest) error {
	switch {
	case !r.AwaitsJob:
		return checkSource(op, kind, r.Data, r.Generate)
	case kind != api.Kind_KIND_SECRET || len(r.Data) > 0 || r.Generate != nil || r.TemplateDriver != "" || r.GuardedVersion != 0:
		return warden.Errorf(warden.CodeInvalid, op, "only a plain secret without a value or a recipe can await a job")
	}
	return nil
}

// mayMake refuses to hand a secret to the job with the ID. now is the secret's record or nil, and
// next is the record as the job would leave it.
func mayMake(v *store.View, jobID string, now, next *api.Secret, zone string, isSeed bool) error {
	if now.GetLogin() != nil && len(now.Zones) > 1 {
		return warden.Hint(warden.Errorf(warden.CodeWrongZone, "", "the login for registry %s serves several zones, "+
			"but a job makes secrets only for its own zone", now.Login.Registry),
			"give the zone its own login: run `wardenctl registry login` with --zone "+zone+" and another password")
	}
	if err := next.MayBeMade(zone, isSeed); err != nil || now == nil {
		return err
	}
	switch maker := v.Maker(now.Name); {
	case maker.GetId() == jobID && (maker.Spec.Task.Makes.Seed == now.Name) == isSeed:
		return nil
	case maker != nil && maker.Id != jobID:
		return warden.Hint(warden.Errorf(warden.CodeInUse, "", "secret %s already belongs to job %s", now.Name, maker.Spec.Name),
			"a secret has only one job: change that job, or choose another secret")
	case isSeed && now.CurrentVersion != 0 && now.Recipe == nil:
		return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "secret %s has a supplied value, which the first round would overwrite with a seed", now.Name),
			"name a secret that does not exist yet, and Warden creates it")
	case len(now.Zones) > 0:
		return nil
	case now.Login != nil:
		return warden.Hint(warden.Errorf(warden.CodeWrongZone, "", "the login for registry %s serves all zones", now.Login.Registry),
			"log in again with --zone "+zone)
	}
	for sv := range v.ServicesBySecret(now.Id) {
		if sv.Spec.Task.Zone != zone {
			return warden.Hint(warden.Errorf(warden.CodeWrongZone, "", "service %s uses secret %s in zone %s, but a job makes secrets "+
				"only for its own zone", sv.Spec.Name, now.Name, sv.Spec.Task.Zone), "give each zone a secret of its own")
		}
	}
	return nil
}

// requestRound makes the job of a secret owe a round.
func requestRound(ctx context.Context, s *core.Call, op string, r *api.RotateSecretRequest) (*api.RotateSecretReply, error) {
	if s.Kind() != api.Kind_KIND_SECRET || len(r.Data) > 0 || r.Generate != nil || r.RotateEveryNs != nil {
		return nil, warden.Errorf(warden.CodeInvalid, op, "a request for a round names a secret, and has no value, recipe or period")
	}
	cause, job := api.RoundCause_ROUND_CAUSE_REQUEST, ""
	if r.Job.Eviction {
		cause = api.RoundCause_ROUND_CAUSE_EVICTION
	}
	done, err := s.Alter(ctx, func(v *store.View) (core.Change, error) {
		c := s.ChangeOf(r.Reference)
		id, err := resolveMade(v, op, r.Reference)
		if err != nil {
			return c, err
		}
		secret := v.Secret(id)
		if err := s.Owns(v, secret); err != nil {
			return c, warden.Wrap(op, err)
		}
		maker := v.Maker(secret.Name)
		if maker == nil {
			return c, warden.Hint(warden.Errorf(warden.CodeInvalid, op, "no job makes this secret"),
				"give a file or --generate, or create a job with `wardenctl service create --makes "+secret.Name+"`")
		}
		c.ID, c.Name, c.Audited, job = id, secret.Name, "request round", maker.Spec.Name
		c.Ops = []*api.Operation{{Of: &api.Operation_RequestRound{
			RequestRound: &api.RequestRound{ServiceId: maker.Id, Cause: cause, NewSeed: r.Job.NewSeed}}}}
		return c, nil
	})
	if err != nil {
		return nil, err
	}
	reply, v := &api.RotateSecretReply{Id: done.Id, Index: done.Index, Job: job}, s.Seen()
	for _, name := range v.ServiceByName(job).GetSpec().GetTask().GetMakes().Names() {
		reply.PassedOver = append(reply.PassedOver, passedOver(v, v.SecretByName(name))...)
	}
	return reply, nil
}

// makerOf returns the job to which the secret belongs, or nil. A config has none.
func makerOf(v *store.View, s *api.Secret) *api.Service {
	if s.GetConfig() {
		return nil
	}
	return v.Maker(s.GetName())
}

// mayGenerate refuses to replace a value that a job has made with a random one.
func mayGenerate(v *store.View, op string, s *api.Secret) error {
	if maker := makerOf(v, s); s.CurrentVersion != 0 && slices.Contains(maker.GetSpec().GetTask().GetMakes().GetSecrets(), s.Name) {
		return warden.Hint(warden.Errorf(warden.CodeInvalid, op, "job %s makes this secret, and the system that checks it would not accept a random value",
			maker.Spec.Name), "run `wardenctl secret rotate --job "+s.Name+"`")
	}
	return nil
}

// setPeriod sets how often the leader rotates the secret. generated says whether the leader makes
// the secret's current value.
func setPeriod(v *store.View, op string, next *api.Secret, everyNs int64, generated bool) error {
	if next.RotateEveryNs = everyNs; everyNs == 0 {
		return nil
	}
	if maker := makerOf(v, next); maker != nil {
		return warden.Hint(warden.Errorf(warden.CodeInvalid, op, "the secret belongs to job %s", maker.Spec.Name),
			"give the job a schedule: `wardenctl service update --every DURATION "+maker.Spec.Name+"`")
	}
	if !generated {
		return warden.Hint(warden.Errorf(warden.CodeInvalid, op, "only a generated secret can rotate by itself"),
			"add --generate, or let a job make the secret: see `wardenctl service create --help`")
	}
	return cmp.Or(warden.Wrap(op, api.CheckPeriod(everyNs)),
		warden.Wrap(op, guarded.NotInGuarded(v, "only its signers can rotate a secret", next.Zones...)))
}

// Renew returns the operations that give a secret its next version. The value is data, or a
// generated one if data is nil. It returns no operations if data is the current value.
func Renew(s *core.Server, v *store.View, of *api.Secret, data []byte) ([]*api.Operation, error) {
	op, next := "storing secret "+of.Name, api.Clone(of)
	next.CurrentVersion++
	var asked *api.SecretRecipe
	if data == nil {
		asked = &api.SecretRecipe{}
	} else if err := specrule.CheckValue(op, api.Kind_KIND_SECRET, data); err != nil {
		return nil, err
	} else if of.Login != nil {
		data = bytes.TrimSuffix(data, []byte("\n"))
		user, password, _ := bytes.Cut(data, []byte(":"))
		next.Login.User = string(user)
		if len(user) == 0 || len(password) == 0 || len(password) > warden.LoginBytesMax || warden.CheckText("", next.Login.User, warden.LabelValueMax) != nil {
			return nil, warden.Errorf(warden.CodeInvalid, op, "a registry login has the form USER:PASSWORD")
		}
	}
	if differs, err := valueDiffers(v, of, data); err != nil || data != nil && !differs {
		return nil, warden.Wrap(op, err)
	}
	var c core.Change
	if err := addVersion(s.Guards(), &c, v, op, next, data, asked); err != nil {
		return nil, err
	}
	// A deployer may have written the job, so compare its value with a deployer's rights.
	listed, err := listAgain(v, next, data, false)
	return append(c.Ops, listed...), warden.Wrap(op, err)
}
