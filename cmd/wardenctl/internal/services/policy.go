package services

import (
	"cmp"
	"time"

	"github.com/spf13/pflag"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/opt"
	"warden/internal/typed"
	"warden/servicespec"
	"warden/taskspec"
)

// policyChange holds the flags of one policy for replacing tasks. kind is "update" or "rollback".
type policyChange struct {
	kind           string
	parallelism    uint32
	delay, monitor time.Duration
	action         api.FailureAction
	order          api.UpdateOrder
	failureRatio   float64
}

func (p *policyChange) add(u *serviceChange, flags *pflag.FlagSet, kind, when string) {
	p.kind = kind
	// An update has no defaults, because it keeps the values that are not given.
	var parallelism uint32
	if u.create {
		parallelism = servicespec.DefaultPolicy().GetParallelism()
	}
	actions, parse := "pause|continue", opt.WordOf(api.FailureAction_FAILURE_ACTION_PAUSE, api.FailureAction_FAILURE_ACTION_CONTINUE)
	if kind == "update" {
		actions = "pause|continue|rollback"
		parse = opt.WordOf(api.FailureAction_FAILURE_ACTION_PAUSE, api.FailureAction_FAILURE_ACTION_CONTINUE,
			api.FailureAction_FAILURE_ACTION_ROLLBACK)
	}
	flags.Uint32Var(&p.parallelism, kind+"-parallelism", parallelism, "replace `N` tasks at once when the service is "+when+" (0: all)")
	opt.Var(flags, &p.delay, kind+"-delay", "duration", "when a new task runs, wait this long before replacing the next old task",
		opt.ZeroOr(opt.ParseDuration))
	opt.Var(flags, &p.monitor, kind+"-monitor", "duration",
		"a new task that ends sooner than this counts as failed"+u.byDefault(warden.UpdateMonitor.String()), opt.ZeroOr(opt.ParseDuration))
	opt.Var(flags, &p.failureRatio, kind+"-max-failure-ratio", "ratio",
		"part of the tasks, from 0 to 1, that may fail before the failure action is taken"+u.byDefault("0"), typed.Ratio)
	opt.Var(flags, &p.action, kind+"-failure-action", actions,
		"what to do when too many new tasks fail"+u.byDefault(taskspec.ActionPause), parse)
	opt.Var(flags, &p.order, kind+"-order", "stop-first|start-first",
		"stop the old task before the new one starts, or once the new one takes connections"+u.byDefault(taskspec.OrderStopFirst),
		opt.WordOf(api.UpdateOrder_UPDATE_ORDER_STOP_FIRST, api.UpdateOrder_UPDATE_ORDER_START_FIRST))
}

// change applies the flags to a policy and returns it. A nil policy stands for the default policy.
func (p *policyChange) change(u *serviceChange, policy *api.UpdatePolicy) *api.UpdatePolicy {
	policy = cmp.Or(policy, servicespec.DefaultPolicy())
	set(u, p.kind+"-parallelism", &policy.Parallelism, p.parallelism)
	set(u, p.kind+"-delay", &policy.DelayNs, int64(p.delay))
	set(u, p.kind+"-monitor", &policy.MonitorNs, int64(p.monitor))
	set(u, p.kind+"-max-failure-ratio", &policy.MaxFailureRatio, p.failureRatio)
	set(u, p.kind+"-failure-action", &policy.FailureAction, p.action)
	set(u, p.kind+"-order", &policy.Order, p.order)
	return policy
}
