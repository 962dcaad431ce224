package api

import (
	"slices"
	"time"

	"warden"
	"warden/taskspec"
)

// scheduleTextMax bounds the bytes of a cron expression and of the name of a time zone.
const scheduleTextMax = 512

// CheckRounds refuses a schedule or a Making that is out of bounds or does not fit the service. It
// does not parse the schedule, because replicas may know different time zones. Errors: CodeInvalid,
// CodeTooLarge.
func (s *ServiceSpec) CheckRounds() error {
	invalid := func(hint, format string, args ...any) error {
		return warden.Hint(warden.Errorf(warden.CodeInvalid, "", format, args...), hint)
	}
	at, m := s.GetSchedule(), s.GetTask().GetMakes()
	switch {
	case at != nil && !s.GetMode().Job():
		return invalid("create the service with --mode replicated-job or global-job", "only a job can have a schedule")
	case at != nil && (at.EveryNs == 0) == (at.Cron == ""):
		return invalid("give either --every or --schedule", "a schedule has either a period or a cron expression")
	case at.GetTimeZone() != "" && at.Cron == "":
		return invalid("add --schedule, or leave out --time-zone", "only a cron expression has a time zone")
	case len(at.GetCron()) > scheduleTextMax || len(at.GetTimeZone()) > scheduleTextMax:
		return warden.Errorf(warden.CodeTooLarge, "", "the schedule has more than %d bytes", scheduleTextMax)
	case at.GetEveryNs() < 0 || at.GetEveryNs() > int64(warden.RenewalPeriodMax):
		return CheckPeriod(at.GetEveryNs())
	case m == nil:
		return nil
	case s.GetMode() != ServiceMode_SERVICE_MODE_REPLICATED_JOB || s.GetReplicas() > 1:
		return invalid("use --mode replicated-job with one replica", "only a job with a single task can make secrets")
	case len(m.Secrets) == 0:
		return invalid("name a secret with --makes", "the job has a seed or a timeout, but makes no secret")
	case len(m.Secrets) > warden.MadeSecretsMax:
		return warden.Errorf(warden.CodeTooLarge, "", "the job makes %d secrets; the limit is %d", len(m.Secrets), warden.MadeSecretsMax)
	case m.TimeoutNs != 0 && m.TimeoutNs < int64(time.Second) || m.TimeoutNs > int64(warden.MakingTimeoutMax):
		return invalid("", "the timeout is %s; it must be from 1s to %s", time.Duration(m.TimeoutNs), warden.MakingTimeoutMax)
	}
	names := m.Names()
	for i, name := range names {
		if err := warden.CheckNameAnyCase("secret", name); err != nil {
			return err
		}
		if slices.Contains(names[:i], name) {
			return invalid("give the seed a name of its own", "the job names secret %s twice", name)
		}
		// The file of a registry login has the registry's name, which may include a port.
		host, _ := taskspec.RegistryHost(m.File(name))
		if err := taskspec.CheckTarget(m.File(name)); err != nil && host != m.File(name) {
			return err
		}
		if slices.ContainsFunc(names[:i], func(other string) bool { return m.File(other) == m.File(name) }) {
			return invalid("choose another name for secret "+name, "two secrets of the job have the file name %s", m.File(name))
		}
	}
	for name := range m.Files {
		if !slices.Contains(names, name) {
			return invalid("", "the job has a file name for a secret that it does not make")
		}
	}
	return nil
}

// CheckTimeout refuses a TaskSpec.timeout_ns that is out of bounds or does not fit the service.
// Errors: CodeInvalid.
func (s *ServiceSpec) CheckTimeout() error {
	switch d := time.Duration(s.GetTask().GetTimeoutNs()); {
	case d == 0:
	case !s.GetMode().Job():
		return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "only a job can have a time limit"),
			"add --schedule, or create the service with --mode replicated-job or global-job")
	case d < time.Second || d > warden.RenewalPeriodMax:
		return warden.Errorf(warden.CodeInvalid, "", "the time limit is %s; it must be from 1s to 10 years", d)
	}
	return nil
}

// CheckPeriod refuses a period of rounds or rotations that is out of bounds. 0 stands for none.
func CheckPeriod(ns int64) error {
	if d := time.Duration(ns); d != 0 && (d < warden.RenewalPeriodMin || d > warden.RenewalPeriodMax) {
		return warden.Errorf(warden.CodeInvalid, "", "the period is %s; it must be from %s to 10 years", d, warden.RenewalPeriodMin)
	}
	return nil
}

// MayBeMade refuses a secret that cannot belong to a maker in the zone. A maker's node chooses the
// value, so the secret must not reach another zone, and must not be a template, which could read
// other secrets.
func (s *Secret) MayBeMade(zone string, asSeed bool) error {
	refuse := func(code warden.Code, why, hint string) error {
		return warden.Hint(warden.Errorf(code, "", "secret %s cannot belong to a job of zone %s: %s", s.GetName(), zone, why), hint)
	}
	const another = "name a secret that does not exist yet, and Warden creates it"
	switch {
	case !slices.Equal(s.GetZones(), []string{zone}):
		return refuse(warden.CodeWrongZone, "the secret must be limited to that zone", another)
	case s.GetTemplateDriver() != "":
		return refuse(warden.CodeInvalid, "it is a template", another)
	case s.GetRotateEveryNs() != 0:
		return refuse(warden.CodeInvalid, "it cannot also have --rotate-every", another)
	case asSeed && s.GetLogin() != nil:
		return refuse(warden.CodeInvalid, "a registry login cannot be a seed", another)
	}
	return nil
}
