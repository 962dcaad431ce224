package secrets

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"warden"
	"warden/api"
	"warden/control/internal/report"
	"warden/internal/keys/makerlogin"
	"warden/internal/namelist"
	"warden/store"
)

// This file lists the secrets that a thief can still use, each with the step that ends the theft.
// store/state/rules_theft.go says how a value enters and leaves the list.

// usable is one entry of the list. It covers all stolen values of the secrets with one name.
type usable struct {
	name      string
	secret    *api.Secret // nil if the secret was removed
	hosts     []string
	exposures []*api.Exposure // those with a Theft
	current   bool            // the current value is among the stolen ones
}

// usable returns the entries by the names of their secrets. A stolen value that is still the
// current one has an entry even if the store has not marked it.
func (t thefts) usable() map[string]*usable {
	all := map[string]*usable{}
	add := func(name, host string) *usable {
		if all[name] == nil {
			all[name] = &usable{name: name, secret: t.v.SecretByName(name)}
		}
		all[name].hosts = append(all[name].hosts, host)
		return all[name]
	}
	for _, e := range t.v.Stolen() {
		u := add(e.SecretName, e.Theft.Hostname)
		u.exposures = append(u.exposures, e)
	}
	if t.none() {
		return all
	}
	for _, s := range t.v.Secrets() {
		if thief := t.thief(s, s.CurrentVersion); thief != nil {
			add(s.Name, thief.Hostname).current = true
		}
	}
	return all
}

// reportUsable adds the list to the status. The entries that do not fit share one line.
func (t thefts) reportUsable(r report.Status, now time.Time) {
	all := t.usable()
	names := slices.Sorted(maps.Keys(all))
	for i, name := range names {
		if i == report.ProblemsMax {
			const namesMax = 200
			r.Usable("these secrets: "+namelist.Some(names[i:], namesMax), "their steps appear once you have done those above")
			break
		}
		r.Usable(all[name].describe(t.v, now), all[name].step(t.v))
	}
}

// describe names the stolen values, their hosts and their certificates.
func (u *usable) describe(v *store.View, now time.Time) string {
	registry := u.secret.GetLogin().GetRegistry()
	var certificates []string
	for _, e := range u.exposures {
		registry = cmp.Or(registry, e.Registry)
		leaf := e.Theft.Leaf
		if version := v.SecretVersion(e.SecretId, e.Version); leaf == nil && version.GetLeaf() == nil {
			leaf = WithChain(v, version).GetLeaf()
		}
		if leaf.GetNotAfterNs() > now.UnixNano() {
			certificates = append(certificates, fmt.Sprintf("serial %X until %s", leaf.Serial, warden.FormatTime(time.Unix(0, leaf.NotAfterNs))))
		}
	}
	what := "secret " + u.name
	switch {
	case registry != "":
		what = "a password for registry " + registry
	case u.secret == nil:
		what = "the removed " + what
	case !u.current:
		what = "an old value of " + what
	}
	what += ", stolen from " + report.Some(slices.Compact(slices.Sorted(slices.Values(u.hosts))))
	if slices.Sort(certificates); len(certificates) > 0 {
		what += " (valid certificates: " + strings.Join(slices.Compact(certificates), ", ") + ")"
	}
	return what
}

// supplied reports whether an operator or a deploy may have supplied one of the stolen values.
func (u *usable) supplied() bool {
	return slices.ContainsFunc(u.exposures, func(e *api.Exposure) bool { return e.Theft.Supplied })
}

// step says what ends the theft, and whether a stack's file may still have the value.
func (u *usable) step(v *store.View) string {
	stack := u.secret.GetLabels()[api.StackLabel]
	if stack == "" || !u.supplied() || v.Maker(u.name) != nil {
		return u.remedy(v)
	}
	return u.remedy(v) + ". The secret comes from a file of stack " + warden.Clip(stack) + ", so put the new value into that file too"
}

// remedy says what ends the theft.
func (u *usable) remedy(v *store.View) string {
	supplied := u.supplied()
	job, user := v.Maker(u.name), loginUser(v, u.secret)
	certified := slices.ContainsFunc(u.exposures, func(e *api.Exposure) bool { return e.Theft.Leaf != nil })
	seeded := job.GetSpec().GetTask().GetMakes().GetSeed() != "" && !supplied && !certified
	rounds := "run `wardenctl secret rotate --job --compromised " + u.name + "`"
	confirm := ", and then run `wardenctl secret revoked " + u.name + "`"
	revoke := "revoke the stolen value at its issuer" + confirm
	if !supplied && u.secret.GetRecipe() != nil {
		revoke = "make sure that no database or other system accepts the stolen value" + confirm
	}
	evicting := job != nil && job.Rounds.GetCause() == api.RoundCause_ROUND_CAUSE_EVICTION
	switch {
	case evicting && job.Rounds.Failures > 0:
		return "job " + job.Spec.Name + " has not finished replacing it, because its round has failed (" + job.Rounds.Message + "). " +
			"The job tries again; to try at once, " + rounds
	case job != nil && job.Rounds.GetEvictionProblem() != "" && !u.current:
		return "job " + job.Spec.Name + " has reported a problem (" + job.Rounds.EvictionProblem + "). To try again, " + rounds +
			". Otherwise " + revoke
	case seeded && !job.Rounds.Settled() && job.Rounds.Cause == api.RoundCause_ROUND_CAUSE_EVICTION:
		return "job " + job.Spec.Name + " has not finished replacing it. If this lasts, `wardenctl service ps " + job.Spec.Name + "` shows why"
	case seeded && (!u.current || NeedsEviction(v)(job)):
		return rounds
	case job != nil && u.current && job.Rounds.Settled() && !NeedsEviction(v)(job):
		return "job " + job.Spec.Name + " has kept this value. Change it at its source, and " + rounds +
			". If it is not confidential, run `wardenctl secret revoked --not-confidential " + u.name + "`"
	case user != nil && u.current:
		return "job " + user.Spec.Name + " logs in with it; " + makerlogin.Hint(u.name, user.Spec.Task.Makes.Secrets[0])
	case user != nil && user.Rounds.Settled() && !u.stolenAfterRoundsOf(user) &&
		user.Rounds.GetEvictedNs() > v.SecretVersion(u.secret.Id, u.secret.CurrentVersion).GetMeta().GetCreatedNs():
		return "make sure that the database or other system refuses the stolen value" + confirm +
			". If the value still works, see " + makerlogin.Manual
	case user != nil:
		return "make sure that the database or other system refuses the stolen value, run `wardenctl secret rotate --job --compromised " +
			user.Spec.Task.Makes.Secrets[0] + "`" + confirm + ". See " + makerlogin.Manual
	// In the round of an eviction, a job can revoke its older values, as the ACME recipe does.
	case job != nil && (u.current || u.stolenAfterRoundsOf(job)):
		return rounds + ", " + revoke
	case job != nil && !supplied:
		return "unless `wardenctl service logs " + job.Spec.Name + "` shows that the job has revoked it, " + revoke
	case !u.current:
		return revoke
	case u.secret.Login != nil:
		return "change it at the registry, run `" + u.secret.RenewCommand() + "`" + confirm
	case u.secret.Guarded:
		return "once the zone has a new key, run `wardenctl secret rotate " + u.name + " FILE`, " + revoke
	case u.secret.RotateEveryNs != 0 && len(u.exposures) == 0:
		return "run `wardenctl secret rotate --generate " + u.name + "`"
	case u.secret.Recipe != nil:
		return "run `wardenctl secret rotate --generate " + u.name + "`, " + revoke
	}
	return "store a new value with `wardenctl secret rotate " + u.name + " FILE`, " + revoke
}

// stolenAfterRoundsOf reports whether a node with the value was removed after the last request for
// the job's rounds of an eviction.
func (u *usable) stolenAfterRoundsOf(job *api.Service) bool {
	return slices.ContainsFunc(u.exposures, func(e *api.Exposure) bool { return e.Theft.RemovedNs > job.Rounds.GetEvictedNs() })
}

// loginUser returns a maker that uses the secret as its own login, or nil. s may be nil.
func loginUser(v *store.View, s *api.Secret) *api.Service {
	for sv := range v.ServicesBySecret(s.GetId()) {
		if sv.Spec.Task.Makes != nil && v.Maker(s.GetName()) == nil {
			return sv
		}
	}
	return nil
}

// leftByRotation returns warnings about the steps that remain after a rotation. s may be nil.
func leftByRotation(v *store.View, s *api.Secret) (warnings []string) {
	if user := loginUser(v, s); user != nil && s.Recipe != nil {
		warnings = append(warnings, fmt.Sprintf("job %s logs in with this secret, so its rounds fail unless the server takes the new value too. See %s",
			user.Spec.Name, makerlogin.Manual))
	}
	if again := stolenValueWarnings(v, s.GetId()); again != nil {
		return append(warnings, again...)
	}
	u := &usable{name: s.GetName(), secret: s, exposures: stolenOf(v, s)}
	if len(u.exposures) > 0 {
		warnings = append(warnings, "a thief can still use an old value of secret "+u.name+": "+u.step(v))
	}
	return warnings
}

// stolenOf returns the exposures of the secret's values that a thief may still use. s may be nil.
func stolenOf(v *store.View, s *api.Secret) []*api.Exposure {
	return slices.DeleteFunc(v.Stolen(), func(e *api.Exposure) bool { return e.SecretId != s.GetId() })
}
