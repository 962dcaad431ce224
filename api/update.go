package api

import (
	"cmp"
	"iter"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"warden"
	"warden/taskspec"
)

// Files returns the references of the spec to all that its tasks get as files: first secrets, then configs. Pure.
func (s *TaskSpec) Files() []*SecretReference {
	if len(s.GetConfigs()) == 0 {
		return s.GetSecrets()
	}
	return slices.Concat(s.GetSecrets(), s.GetConfigs())
}

// Resolve returns the spec as a task that is made now gets it: a reference that follows its secret or config names the version that
// current returns for the ID of that. The spec itself where nothing follows, else a copy. Pure.
func Resolve(spec *TaskSpec, current func(secretID string) uint64) *TaskSpec {
	follows := func(r *SecretReference) bool { return r.GetVersion() == 0 }
	if !slices.ContainsFunc(spec.Files(), follows) {
		return spec
	}
	spec = proto.CloneOf(spec)
	for _, r := range spec.Files() {
		if follows(r) {
			r.Version = current(r.GetSecretId())
		}
	}
	return spec
}

// stays has the fields of a task's spec that change without a new task. How a task is restarted and stopped is what the service says today,
// for tasks that run, too. Constraints let a task stay while its node meets them, which the caller looks at. Platforms say more of the image, not another one.
var stays = map[protoreflect.Name]bool{"constraints": true, "platforms": true, "restart": true, "restart_delay_ns": true, "restart_attempts_max": true, "restart_window_ns": true, "stop_grace_ns": true}

// Changed reports whether a task that has one spec must be replaced to become what the service wants; both are resolved. Every field
// counts but those in stays, the aliases in networks, and what Refreshed brings to a running task. The order of secrets, configs and
// networks means nothing. Pure.
func Changed(want, has *TaskSpec) bool {
	if want == has {
		return false
	}
	w, h := want.ProtoReflect(), has.ProtoReflect()
	fields := w.Descriptor().Fields()
	for i := range fields.Len() {
		switch f := fields.Get(i); {
		case stays[f.Name()]:
		case f.Name() == "network":
			if !sameNetwork(want, has) {
				return true
			}
		case f.Name() == "secrets":
			if !sameSecrets(want.GetSecrets(), has.GetSecrets()) {
				return true
			}
		case f.Name() == "configs":
			if !sameSecrets(want.GetConfigs(), has.GetConfigs()) {
				return true
			}
		case !w.Get(f).Equal(h.Get(f)):
			return true
		}
	}
	return false
}

// sameNetwork reports whether both connect a task alike. Aliases are what others call the service, not what its tasks have.
func sameNetwork(a, b *TaskSpec) bool {
	if a.SharesHostNetwork() && b.SharesHostNetwork() {
		return true
	}
	in, other := a.GetNetwork().GetNetworks(), b.GetNetwork().GetNetworks()
	return (a.GetNetwork() == nil) == (b.GetNetwork() == nil) && a.GetNetwork().GetMode() == b.GetNetwork().GetMode() && len(in) == len(other) &&
		!slices.ContainsFunc(in, func(n *NetworkAttachment) bool {
			return !slices.ContainsFunc(other, func(o *NetworkAttachment) bool { return o.GetNetworkId() == n.GetNetworkId() })
		})
}

// sameSecrets reports whether a task that has b need not be replaced to have a.
func sameSecrets(a, b []*SecretReference) bool {
	if len(a) != len(b) {
		return false
	}
	if slices.EqualFunc(a, b, sameSecret) {
		return true
	}
	byTarget := func(a, b *SecretReference) int { return cmp.Compare(a.GetTarget(), b.GetTarget()) } // no two have the same
	return slices.EqualFunc(slices.SortedFunc(slices.Values(a), byTarget), slices.SortedFunc(slices.Values(b), byTarget), sameSecret)
}

func sameSecret(a, b *SecretReference) bool {
	const modeDefault = 0o400
	return a.GetSecretId() == b.GetSecretId() && (a.GetVersion() == b.GetVersion() || a.InPlace()) && a.GetTarget() == b.GetTarget() &&
		a.GetUid() == b.GetUid() && a.GetGid() == b.GetGid() && cmp.Or(a.GetMode(), modeDefault) == cmp.Or(b.GetMode(), modeDefault)
}

// Complete reports whether each slot has the wanted task, and that takes connections or is done.
func (r *Rollout) Complete() bool { return r.GetDone() >= r.GetTotal() }

// Orders returns what package taskspec checks of the service beside its tasks.
func (s *ServiceSpec) Orders() taskspec.Service {
	return taskspec.Service{Mode: s.GetMode().Word(), Replicas: s.GetReplicas(), MaxConcurrent: s.GetMaxConcurrent(), RestartAny: s.GetTask().GetRestart() == RestartCondition_RESTART_ANY,
		Update: s.GetUpdate().values(), Rollback: s.GetRollback().values()}
}

func (p *UpdatePolicy) values() taskspec.UpdatePolicy {
	return taskspec.UpdatePolicy{Parallelism: p.GetParallelism(), Delay: time.Duration(p.GetDelayNs()), Monitor: time.Duration(p.GetMonitorNs()),
		Action: p.GetFailureAction().Word(), Order: p.GetOrder().Word(), FailureRatio: p.GetMaxFailureRatio()}
}

// AtOnce returns how many slots may wait for their new task at the same time; 0: all.
func (p *UpdatePolicy) AtOnce() uint32 {
	if p == nil {
		return 1
	}
	return p.GetParallelism()
}

// Monitor returns for how long a new task must run to count as up.
func (p *UpdatePolicy) Monitor() time.Duration {
	return cmp.Or(time.Duration(p.GetMonitorNs()), warden.UpdateMonitor)
}

// Policy returns how the service's tasks are replaced at present.
func (s *Service) Policy() *UpdatePolicy {
	switch s.GetUpdateStatus().GetState() {
	case UpdateState_UPDATE_ROLLING_BACK, UpdateState_UPDATE_ROLLBACK_PAUSED:
		return s.GetSpec().GetRollback()
	}
	return s.GetSpec().GetUpdate()
}

// BeforeUpdate returns the spec of the service that worked before its last update, for as many tasks as it has today. A secret or config that tasks are
// replaced for is pinned to the version that they had, where it has another one by now. has reports whether a secret or config has the version, current
// returns its current one. Errors: CodeNotFound where there is no such spec, or where what it needs is gone. Pure.
func (s *Service) BeforeUpdate(has func(secretID string, version uint64) bool, current func(secretID string) uint64) (*ServiceSpec, error) {
	p := s.GetPrevious()
	if p == nil {
		return nil, warden.Errorf(warden.CodeNotFound, "", "no earlier version of it is known that worked")
	}
	spec := proto.CloneOf(p.GetSpec())
	spec.Replicas = s.GetSpec().GetReplicas()
	for i, r := range spec.GetTask().Files() {
		if r.InPlace() || i >= len(p.GetSecretVersions()) {
			if current(r.GetSecretId()) == 0 {
				return nil, warden.Errorf(warden.CodeNotFound, "", "the earlier version needs %q, which was removed", r.GetSecretName())
			}
			continue
		}
		was := p.GetSecretVersions()[i]
		if !has(r.GetSecretId(), was) {
			return nil, warden.Errorf(warden.CodeNotFound, "", "the earlier version needs version %d of %q, which was removed", was, r.GetSecretName())
		}
		if r.GetVersion() == 0 && current(r.GetSecretId()) != was {
			r.Version = was
		}
	}
	return spec, nil
}

// MayRebalance refuses to move tasks of the service to other nodes where that makes no sense, or not now. Errors: CodeNotFound, CodeInvalid, CodeInUse. Pure.
func (s *Service) MayRebalance() error {
	status := s.GetUpdateStatus()
	switch mode := s.GetSpec().GetMode(); {
	case s == nil:
		return warden.Errorf(warden.CodeNotFound, "", "it does not exist")
	case mode.Job():
		return warden.Errorf(warden.CodeInvalid, "", "it is a job: its tasks end where they began")
	case mode.Global():
		return warden.Errorf(warden.CodeInvalid, "", "it has a task on each node that fits already")
	case s.GetSpec().GetTask().KeepsVolumes():
		return warden.Errorf(warden.CodeInvalid, "", "its tasks have volumes, and would come back to the nodes that have these")
	case status.GetRebalances():
		return nil
	case status.GetState().Ongoing():
		return warden.Hint(warden.Errorf(warden.CodeInUse, "", "its tasks are being replaced already"), "wait until the update has ended")
	case status.GetState().Paused():
		return warden.Hint(warden.Errorf(warden.CodeInUse, "", "its update is paused"),
			"let the update go on with `wardenctl service update "+s.GetSpec().GetName()+"`, or undo it with `wardenctl service rollback "+s.GetSpec().GetName()+"`")
	}
	return nil
}

// Wanted returns how many tasks the service is to have. Whoever makes, counts or waits for tasks asks this function, so that a service which
// does not have replicas, but a task on each node, changes it alone.
func (s *Service) Wanted() uint64 {
	if s.GetSpec().GetMode().Global() {
		return s.GetNodes()
	}
	return s.GetSpec().GetReplicas()
}

// Global reports whether the service has a task on each node that fits.
func (m ServiceMode) Global() bool {
	return m == ServiceMode_SERVICE_MODE_GLOBAL || m == ServiceMode_SERVICE_MODE_GLOBAL_JOB
}

// Job reports whether each of the service's tasks is to end with success, once.
func (m ServiceMode) Job() bool {
	return m == ServiceMode_SERVICE_MODE_REPLICATED_JOB || m == ServiceMode_SERVICE_MODE_GLOBAL_JOB
}

// Word returns the mode as users write it; "" for one that does not exist.
func (m ServiceMode) Word() string {
	switch m {
	case ServiceMode_SERVICE_MODE_UNSPECIFIED, ServiceMode_SERVICE_MODE_REPLICATED:
		return taskspec.ModeReplicated
	case ServiceMode_SERVICE_MODE_GLOBAL:
		return taskspec.ModeGlobal
	case ServiceMode_SERVICE_MODE_REPLICATED_JOB:
		return taskspec.ModeReplicatedJob
	case ServiceMode_SERVICE_MODE_GLOBAL_JOB:
		return taskspec.ModeGlobalJob
	}
	return ""
}

// RolloutOf counts the service's tasks, which tasks yields; those told to stop are left out. current returns the current version
// of a secret or config, by ID. fits reports whether a placed task's node meets the service's constraints; nil where they do not matter:
// then a task whose constraints alone are older counts as updated. Pure.
func RolloutOf(s *Service, tasks iter.Seq[*Task], current func(secretID string) uint64, fits func(*Task) bool) *Rollout {
	r := &Rollout{Total: s.Wanted()}
	old := Outdated(Resolve(s.GetSpec().GetTask(), current))
	for t := range tasks {
		if t.GetDesiredState() != TaskState_TASK_RUNNING {
			continue
		}
		state := t.GetStatus().GetState()
		runs := state == TaskState_TASK_RUNNING
		if runs {
			r.Running++
		}
		if old(t) || fits != nil && t.Holds() && !fits(t) {
			continue
		}
		r.Updated++
		if t.Serves() && !s.GetSpec().GetMode().Job() || Finished(s.GetSpec().GetTask(), t) {
			r.Done++
		}
	}
	return r
}

// Changes returns Changed for one want and many tasks, most of which share their spec with the one before.
func Changes(want *TaskSpec) func(has *TaskSpec) bool {
	return last(want, func(has *TaskSpec) bool { return Changed(want, has) })
}

// last returns f, which is false for want itself, with a memory of the spec that was asked about last.
func last(want *TaskSpec, f func(has *TaskSpec) bool) func(has *TaskSpec) bool {
	asked, answer := want, false
	return func(has *TaskSpec) bool {
		if has != asked {
			asked, answer = has, f(has)
		}
		return answer
	}
}

// Outdated returns a function that reports whether a task has yet to become what the service wants: it is to be replaced, or its node has yet to
// give it a new version of a secret or config.
func Outdated(want *TaskSpec) func(*Task) bool {
	old := last(want, func(has *TaskSpec) bool { return Changed(want, has) || Behind(want, has) })
	return func(t *Task) bool { return old(t.GetSpec()) || t.Refreshing() }
}

// Finished reports whether the task did its work, and the service's restart condition wants no other in its place. Pure.
func Finished(want *TaskSpec, t *Task) bool {
	return t.GetStatus().GetState() == TaskState_TASK_COMPLETE && t.GetStatus().GetExitCode() == 0 && want.GetRestart() != RestartCondition_RESTART_ANY
}
