package dockerspec

import (
	"cmp"
	"math"
	"strconv"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/servicespec"
	"warden/taskspec"
)

// restartDelayDefault is Docker's delay before a task is replaced.
const restartDelayDefault = 5 * time.Second

// parseWait converts a time to wait. In Warden's spec, 0 stands for the default, and one nanosecond
// has the effect of Docker's 0.
func parseWait(d *time.Duration, byDefault time.Duration) int64 {
	if d == nil {
		return int64(byDefault)
	}
	return cmp.Or(int64(*d), 1)
}

// formatWait is the inverse of parseWait. byDefault is Warden's default.
func formatWait(ns int64, byDefault time.Duration) time.Duration {
	if ns == 1 {
		return 0
	}
	return cmp.Or(time.Duration(ns), byDefault)
}

func (p *serviceParser) mode(m swarm.ServiceMode) {
	number := func(path string, n *uint64, byDefault uint64) uint64 {
		if n == nil {
			return byDefault
		}
		return uint64(p.count(path, *n, warden.ReplicasMax))
	}
	s, modes := p.spec, 0
	if m.Global != nil {
		s.Mode, modes = api.ServiceMode_SERVICE_MODE_GLOBAL, modes+1
	}
	if m.GlobalJob != nil {
		s.Mode, modes = api.ServiceMode_SERVICE_MODE_GLOBAL_JOB, modes+1
	}
	if job := m.ReplicatedJob; job != nil {
		s.Mode, modes = api.ServiceMode_SERVICE_MODE_REPLICATED_JOB, modes+1
		s.MaxConcurrent = number("Mode.ReplicatedJob.MaxConcurrent", job.MaxConcurrent, 1)
		s.Replicas = number("Mode.ReplicatedJob.TotalCompletions", job.TotalCompletions, s.MaxConcurrent)
	}
	if m.Replicated != nil {
		s.Replicas, modes = number("Mode.Replicated.Replicas", m.Replicated.Replicas, 1), modes+1
	}
	switch {
	case modes == 0:
		s.Replicas = 1
	case modes > 1:
		p.refuse("Mode", "the service has more than one mode", "set one of Replicated, Global, ReplicatedJob and GlobalJob")
	}
}

func formatMode(s *api.ServiceSpec) swarm.ServiceMode {
	switch s.GetMode() {
	case api.ServiceMode_SERVICE_MODE_GLOBAL:
		return swarm.ServiceMode{Global: &swarm.GlobalService{}}
	case api.ServiceMode_SERVICE_MODE_GLOBAL_JOB:
		return swarm.ServiceMode{GlobalJob: &swarm.GlobalJob{}}
	case api.ServiceMode_SERVICE_MODE_REPLICATED_JOB:
		return swarm.ServiceMode{ReplicatedJob: &swarm.ReplicatedJob{MaxConcurrent: new(atOnce(s)), TotalCompletions: new(s.GetReplicas())}}
	}
	return swarm.ServiceMode{Replicated: &swarm.ReplicatedService{Replicas: new(s.GetReplicas())}}
}

// atOnce returns how many tasks of a replicated job run at the same time.
func atOnce(s *api.ServiceSpec) uint64 { return cmp.Or(s.GetMaxConcurrent(), s.GetReplicas()) }

func (p *serviceParser) restartPolicy(r *swarm.RestartPolicy) {
	given := r != nil
	r = cmp.Or(r, &swarm.RestartPolicy{})
	t := p.task
	t.Restart = choose(p, restartPath+".Condition", r.Condition, api.RestartCondition_RESTART_ANY, api.RestartCondition_RESTART_ON_FAILURE, api.RestartCondition_RESTART_NONE)
	if p.spec.Mode.Job() && t.Restart == api.RestartCondition_RESTART_ANY {
		t.Restart = api.RestartCondition_RESTART_ON_FAILURE // Swarm reads it so, too.
	}
	t.RestartDelayNs = parseWait(r.Delay, restartDelayDefault)
	if r.Delay != nil {
		p.storeIf(*r.Delay == restartDelayDefault, restartPath+".Delay", stated)
		p.check(restartPath+".Delay", &api.TaskSpec{RestartDelayNs: t.RestartDelayNs})
	}
	if r.MaxAttempts != nil {
		t.RestartAttemptsMax = p.count(restartPath+".MaxAttempts", *r.MaxAttempts, math.MaxUint32)
	}
	if r.Window != nil {
		t.RestartWindowNs = int64(*r.Window)
		p.storeIf(*r.Window == 0, restartPath+".Window", stated)
		if *r.Window < 0 {
			p.refuse(restartPath+".Window", "the window is negative", "leave it out to count consecutive failures")
		}
	}
	p.storeIf(given && restartsByDefault(t, p.spec.Mode.Job()), restartPath, stated)
}

// restartCondition returns the condition of a task, or else the default for its kind of service.
func restartCondition(t *api.TaskSpec, job bool) api.RestartCondition {
	if job {
		return cmp.Or(t.GetRestart(), api.RestartCondition_RESTART_ON_FAILURE)
	}
	return cmp.Or(t.GetRestart(), api.RestartCondition_RESTART_ANY)
}

// restartsByDefault reports whether the task has Docker's default restart policy.
func restartsByDefault(t *api.TaskSpec, job bool) bool {
	return restartCondition(t, job) == restartCondition(nil, job) && t.GetRestartDelayNs() == int64(restartDelayDefault) &&
		t.GetRestartAttemptsMax() == 0 && t.GetRestartWindowNs() == 0
}

func (f serviceFormat) restartPolicy(t *api.TaskSpec) *swarm.RestartPolicy {
	if !f.defaults && !f.has(restartPath) && restartsByDefault(t, f.job) {
		return nil
	}
	r := &swarm.RestartPolicy{Condition: swarm.RestartPolicyCondition(restartCondition(t, f.job).Word()), MaxAttempts: new(uint64(t.GetRestartAttemptsMax()))}
	delay := formatWait(t.GetRestartDelayNs(), warden.RestartDelayMin)
	if delay != restartDelayDefault || f.defaults || f.has(restartPath+".Delay") {
		r.Delay = &delay
	}
	if t.GetRestartWindowNs() != 0 || f.has(restartPath+".Window") {
		r.Window = new(time.Duration(t.GetRestartWindowNs()))
	}
	return r
}

// updateConfig reads the policy for updates or for rollbacks. It needs the task's mounts.
func (p *serviceParser) updateConfig(path string, c *swarm.UpdateConfig) *api.UpdatePolicy {
	if c == nil {
		return servicespec.DefaultPolicy()
	}
	// The shortest decimal keeps 0.2 from becoming 0.20000000298.
	ratio, _ := strconv.ParseFloat(strconv.FormatFloat(float64(c.MaxFailureRatio), 'g', -1, 32), 64)
	policy := &api.UpdatePolicy{
		Parallelism: uint32(min(c.Parallelism, warden.ReplicasMax)), // No service has more tasks.
		DelayNs:     int64(c.Delay), MonitorNs: int64(c.Monitor), MaxFailureRatio: ratio,
	}
	action := choose(p, path+".FailureAction", c.FailureAction, api.FailureAction_FAILURE_ACTION_PAUSE, api.FailureAction_FAILURE_ACTION_CONTINUE, api.FailureAction_FAILURE_ACTION_ROLLBACK)
	switch {
	case action == api.FailureAction_FAILURE_ACTION_ROLLBACK && path == rollbackConfigPath:
		// Swarm pauses such a rollback, too.
		p.store(path+".FailureAction", taskspec.ActionRollback)
	case action != api.FailureAction_FAILURE_ACTION_PAUSE:
		policy.FailureAction = action
	}
	if choose(p, path+".Order", c.Order, api.UpdateOrder_UPDATE_ORDER_STOP_FIRST, api.UpdateOrder_UPDATE_ORDER_START_FIRST) == api.UpdateOrder_UPDATE_ORDER_START_FIRST {
		policy.Order = api.UpdateOrder_UPDATE_ORDER_START_FIRST
		if p.task.KeepsVolumes() {
			p.refuse(path+".Order", "the tasks have volumes, so the old task must stop before the new one starts", "use the order stop-first")
		}
	}
	check := func(field string, part *api.UpdatePolicy) {
		s := &api.ServiceSpec{Update: part}
		if path == rollbackConfigPath {
			s = &api.ServiceSpec{Rollback: part}
		}
		p.report(path+field, taskspec.CheckService(s.Orders(), warden.ApplyVersion))
	}
	check(".Delay", &api.UpdatePolicy{DelayNs: policy.DelayNs})
	check(".Monitor", &api.UpdatePolicy{MonitorNs: policy.MonitorNs})
	check(".MaxFailureRatio", &api.UpdatePolicy{MaxFailureRatio: ratio})
	p.storeIf(proto.Equal(policy, servicespec.DefaultPolicy()), path, stated)
	return policy
}

func (f serviceFormat) updateConfig(path string, p *api.UpdatePolicy) *swarm.UpdateConfig {
	if p == nil && !f.defaults && !f.has(path) {
		return nil
	}
	c := &swarm.UpdateConfig{Parallelism: uint64(p.AtOnce()), Delay: time.Duration(p.GetDelayNs()), Monitor: time.Duration(p.GetMonitorNs()),
		FailureAction: swarm.FailureAction(p.GetFailureAction().Word()), MaxFailureRatio: float32(p.GetMaxFailureRatio()), Order: swarm.UpdateOrder(p.GetOrder().Word())}
	if f.defaults {
		c.Monitor = p.Monitor()
	}
	if c.FailureAction == swarm.UpdateFailureActionPause && path == rollbackConfigPath && f.has(rollbackConfigPath+".FailureAction") {
		c.FailureAction = swarm.UpdateFailureActionRollback
	}
	return c
}
