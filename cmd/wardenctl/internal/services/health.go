package services

import (
	"time"

	"github.com/spf13/pflag"
	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/opt"
	"warden/taskspec"
)

// healthChange holds the flags that change a service's health check.
type healthChange struct {
	command                                       string
	interval, timeout, startPeriod, startInterval time.Duration
	retries                                       uint32
	none                                          bool
}

var healthFlags = []string{"health-cmd", "health-interval", "health-timeout", "health-retries", "health-start-period", "health-start-interval"}

const noHealthFlag = "no-healthcheck"

func (u *serviceChange) addHealth(flags *pflag.FlagSet) {
	h := &u.health
	flags.StringVar(&h.command, "health-cmd", "",
		"`COMMAND` for the shell in each task that succeeds while the task works; an empty string: that of the image")
	opt.Var(flags, &h.interval, "health-interval", "duration", "time between two checks (default "+taskspec.HealthInterval.String()+")",
		opt.ZeroOr(opt.ParseDuration))
	opt.Var(flags, &h.timeout, "health-timeout", "duration", "time that a check may take (default "+taskspec.HealthTimeout.String()+")",
		opt.ZeroOr(opt.ParseDuration))
	flags.Uint32Var(&h.retries, "health-retries", 0, "replace a task after `N` failed checks in a row (default 3)")
	opt.Var(flags, &h.startPeriod, "health-start-period", "duration", "after the start, ignore failed checks for this long",
		opt.ZeroOr(opt.ParseDuration))
	opt.Var(flags, &h.startInterval, "health-start-interval", "duration",
		"time between two checks while a task starts (default up to "+taskspec.HealthStartInterval.String()+")", opt.ZeroOr(opt.ParseDuration))
	flags.BoolVar(&h.none, noHealthFlag, false, "do not check the health of tasks, whatever the image says")
}

// checks returns the first given flag that changes the health check, or "".
func (u *serviceChange) checks() string {
	if flag := u.firstGiven(healthFlags...); flag != "" {
		return flag
	}
	if u.given(noHealthFlag) && u.health.none {
		return noHealthFlag
	}
	return ""
}

// checkHealth refuses flags that contradict each other. Errors: CodeUsage.
func (u *serviceChange) checkHealth() error {
	if flag := u.checks(); u.health.none && flag != noHealthFlag {
		return warden.Errorf(warden.CodeUsage, "", "--%s conflicts with --%s", noHealthFlag, flag)
	}
	return nil
}

// watch applies the health check flags to t. Pure.
func (u *serviceChange) watch(t *api.TaskSpec) {
	if u.checks() == "" {
		return
	}
	h := t.GetHealth()
	if h == nil || u.health.none {
		h = &api.HealthCheck{}
	}
	if u.health.none {
		h.Test = []string{taskspec.HealthNone}
	} else if len(h.Test) == 1 {
		h.Test = nil // the health check was disabled
	}
	set(u, "health-cmd", &h.Test, shellCommand(u.health.command))
	set(u, "health-interval", &h.IntervalNs, int64(u.health.interval))
	set(u, "health-timeout", &h.TimeoutNs, int64(u.health.timeout))
	set(u, "health-retries", &h.Retries, u.health.retries)
	set(u, "health-start-period", &h.StartPeriodNs, int64(u.health.startPeriod))
	set(u, "health-start-interval", &h.StartIntervalNs, int64(u.health.startInterval))
	if t.Health = h; proto.Size(h) == 0 { // no settings are left, so use the image's check
		t.Health = nil
	}
}

// shellCommand returns the command that runs line in a task's shell, or nil for an empty line.
func shellCommand(line string) []string {
	if line == "" {
		return nil
	}
	return []string{taskspec.HealthShell, line}
}
