package api

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/internal/state/fieldrule"
	"warden/taskspec"
)

// Files returns the spec's references to secrets, followed by its references to configs.
func (s *TaskSpec) Files() []*SecretReference {
	if len(s.GetConfigs()) == 0 {
		return s.GetSecrets()
	}
	return slices.Concat(s.GetSecrets(), s.GetConfigs())
}

// Resolve returns the spec that a newly created task gets. Each reference with version 0 is pinned
// to the version that current returns for the secret or config. Resolve returns spec itself if
// there is no such reference, and a copy otherwise.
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

// Changed reports whether a task must be replaced because its spec (has) differs from the wanted
// spec (want). Both specs must come from Resolve. Changed compares every field except those whose
// rule is "stays", network aliases, service labels that no placeholder of the spec uses, and the
// differences that Refreshed can apply to a running task. The order of secrets, configs and
// networks is ignored.
func Changed(want, has *TaskSpec) bool {
	if want == has {
		return false
	}
	w, h := want.ProtoReflect(), has.ProtoReflect()
	fields := w.Descriptor().Fields()
	for i := range fields.Len() {
		switch f := fields.Get(i); {
		case fieldrule.Is(f, fieldrule.Stays):
		case f.Name() == "network":
			if !sameNetwork(want, has) {
				return true
			}
		case f.Name() == "service_labels":
			if !maps.Equal(want.GetServiceLabels(), has.GetServiceLabels()) && !maps.Equal(want.LabelsUsed(want.GetServiceLabels()), want.LabelsUsed(has.GetServiceLabels())) {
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
		case f.Name() == "identity": // Value.Equal takes an empty message for an absent one.
			if !proto.Equal(want.GetIdentity(), has.GetIdentity()) {
				return true
			}
		case !w.Get(f).Equal(h.Get(f)):
			return true
		}
	}
	return false
}

// sameNetwork reports whether both specs connect a task in the same way. Aliases are ignored,
// because they only affect how other tasks find the service.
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

// sameSecrets reports whether a task with the references b can satisfy the references a without
// being replaced.
func sameSecrets(a, b []*SecretReference) bool {
	if len(a) != len(b) {
		return false
	}
	if slices.EqualFunc(a, b, sameSecret) {
		return true
	}
	// targets are unique
	byTarget := func(a, b *SecretReference) int { return cmp.Compare(a.GetTarget(), b.GetTarget()) }
	return slices.EqualFunc(slices.SortedFunc(slices.Values(a), byTarget), slices.SortedFunc(slices.Values(b), byTarget), sameSecret)
}

func sameSecret(a, b *SecretReference) bool {
	return a.GetSecretId() == b.GetSecretId() && (a.GetVersion() == b.GetVersion() || a.InPlace()) && a.GetTarget() == b.GetTarget() &&
		a.GetEnv() == b.GetEnv() &&
		a.GetUid() == b.GetUid() && a.GetGid() == b.GetGid() && cmp.Or(a.GetMode(), taskspec.SecretFileMode) == cmp.Or(b.GetMode(), taskspec.SecretFileMode)
}

// Complete reports whether every slot has an up-to-date task that accepts connections or has
// finished its work.
func (r *Rollout) Complete() bool { return r.GetDone() >= r.GetTotal() }

// Orders converts the service's mode, replica counts and update policies to the type that package
// taskspec validates.
func (s *ServiceSpec) Orders() taskspec.Service {
	return taskspec.Service{Mode: s.GetMode().Word(), Replicas: s.GetReplicas(), MaxConcurrent: s.GetMaxConcurrent(), RestartAny: s.GetTask().GetRestart() == RestartCondition_RESTART_ANY,
		Update: s.GetUpdate().values(), Rollback: s.GetRollback().values()}
}

func (p *UpdatePolicy) values() taskspec.UpdatePolicy {
	return taskspec.UpdatePolicy{Parallelism: p.GetParallelism(), Delay: time.Duration(p.GetDelayNs()), Monitor: time.Duration(p.GetMonitorNs()),
		Action: p.GetFailureAction().Word(), Order: p.GetOrder().Word(), FailureRatio: p.GetMaxFailureRatio()}
}

// AtOnce returns the number of slots that may be updated at the same time, or 0 for all. A nil
// policy updates one slot at a time.
func (p *UpdatePolicy) AtOnce() uint32 {
	if p == nil {
		return 1
	}
	return p.GetParallelism()
}

// Monitor returns how long a new task must run before it counts as successfully started.
func (p *UpdatePolicy) Monitor() time.Duration {
	return cmp.Or(time.Duration(p.GetMonitorNs()), warden.UpdateMonitor)
}

// Policy returns the policy by which the service's tasks are currently replaced: the rollback
// policy during a rollback, and the update policy otherwise.
func (s *Service) Policy() *UpdatePolicy {
	switch s.GetUpdateStatus().GetState() {
	case UpdateState_UPDATE_ROLLING_BACK, UpdateState_UPDATE_ROLLBACK_PAUSED:
		return s.GetSpec().GetRollback()
	}
	return s.GetSpec().GetUpdate()
}

// BeforeUpdate returns the spec that a rollback restores (see RollbackTarget), with the current
// number of replicas. If a secret or config has been rotated since then, its reference is pinned to
// the old version, unless the reference is updated in place.
//
// has reports whether a version of a secret or config exists, and current returns the current
// version. The error is CodeNotFound if no earlier spec is known, or if that spec needs a secret or
// config that was removed.
func (s *Service) BeforeUpdate(has func(secretID string, version uint64) bool, current func(secretID string) uint64) (*ServiceSpec, error) {
	p := s.RollbackTarget()
	if p == nil {
		return nil, warden.Errorf(warden.CodeNotFound, "", "the service has no earlier version that is known to have worked")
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

// PausedWithWayBack reports whether the service's update is paused, and a rollback would end the
// pause with a version that worked. Lists of all services omit that version, so s must be the whole
// record.
func (s *Service) PausedWithWayBack() bool {
	status := s.GetUpdateStatus()
	hasTarget := s.RollbackTarget() != nil && !status.GetRetries().GetNoWayBack()
	return status.GetState().Paused() && !status.GetRebalances() && hasTarget && s.GetSpec().GetRun() == nil
}

// PauseHint says which versions of secrets the retries of a paused update get, how to find the
// cause, and how to end the pause. s must be the whole record. guarded says that the service is in
// a guarded zone.
func (s *Service) PauseHint(guarded bool) string {
	command := func(verb string) string { return "`wardenctl service " + verb + " " + s.GetSpec().GetName() + "`" }
	hint := "find the cause with " + command("logs") + " and " + command("ps") + "; "
	if retries := s.GetUpdateStatus().GetRetries().Text(); retries != "" {
		hint = retries + "; " + hint
	}
	switch {
	case s.GetUpdateStatus().GetRebalances():
		return hint + "then continue with " + command("rebalance")
	case s.PausedWithWayBack():
		hint += "go back with " + command("rollback") + ", or "
	default:
		hint += "there is no version to go back to, so "
	}
	hint += "correct the service with " + command("update") + "; without flags, that command tries the same version again"
	if guarded {
		// A manager can put escape sequences into logs, and so forge what a signer is shown.
		hint += "; the zone is guarded, so a signer must make the change; sign in another terminal, because logs can forge what one shows"
	}
	return hint
}

// MayRebalance returns an error if the service cannot be rebalanced. The code is CodeNotFound for a
// nil service, CodeInvalid if the service's tasks can never move, and CodeInUse while an update is
// in progress or paused.
func (s *Service) MayRebalance() error {
	status := s.GetUpdateStatus()
	switch mode := s.GetSpec().GetMode(); {
	case s == nil:
		return warden.Errorf(warden.CodeNotFound, "", "it does not exist")
	case s.GetSpec().GetRun() != nil:
		return warden.Errorf(warden.CodeInvalid, "", "it is a container of `docker run`, which gets a node only when it starts")
	case mode.Job():
		return warden.Errorf(warden.CodeInvalid, "", "it is a job, and the tasks of a job never move")
	case mode.Global():
		return warden.Errorf(warden.CodeInvalid, "", "it is a global service, which already has a task on every eligible node")
	case s.GetSpec().GetTask().KeepsVolumes():
		return warden.Errorf(warden.CodeInvalid, "", "its tasks use volumes and would return to the nodes that hold those volumes")
	case status.GetRebalances():
		return nil
	case status.GetState().Ongoing():
		return warden.Hint(warden.Errorf(warden.CodeInUse, "", "its tasks are already being replaced"), "wait until the update has ended")
	case status.GetState().Paused():
		return warden.Hint(warden.Errorf(warden.CodeInUse, "", "its update is paused"), s.PauseHint(false))
	}
	return nil
}

// Wanted returns the number of tasks that the service should have. All code that creates, counts or
// waits for tasks calls Wanted, so that global services, stopped containers and jobs between two
// rounds need a special case only here.
func (s *Service) Wanted() uint64 {
	if s.GetSpec().GetRun().GetStopped() || s.GetRounds() != nil && s.GetRounds().GetOpen() == 0 {
		return 0
	}
	if s.GetSpec().GetMode().Global() {
		return s.GetNodes()
	}
	return s.GetSpec().GetReplicas()
}

// Global reports whether a service of this mode runs one task on each eligible node.
func (m ServiceMode) Global() bool {
	return m == ServiceMode_SERVICE_MODE_GLOBAL || m == ServiceMode_SERVICE_MODE_GLOBAL_JOB
}

// Job reports whether the tasks of this mode run until they have completed successfully once.
func (m ServiceMode) Job() bool {
	return m == ServiceMode_SERVICE_MODE_REPLICATED_JOB || m == ServiceMode_SERVICE_MODE_GLOBAL_JOB
}

// Word returns the name of the mode that users type, or "" for an unknown mode.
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

// RolloutOf counts how many of the service's tasks are up to date, running and done. Tasks that
// are absent or were told to stop are ignored.
//
// current returns the current version of the secret or config with the given ID. fits reports
// whether a placed task's node meets the service's constraints. If fits is nil, constraints are
// ignored, so a task that differs only in its constraints counts as updated.
func RolloutOf(s *Service, tasks iter.Seq[*Task], current func(secretID string) uint64, fits func(*Task) bool) *Rollout {
	r := &Rollout{Total: s.Wanted()}
	old := s.Outdated(Resolve(s.GetSpec().GetTask(), current))
	for t := range tasks {
		if s.Exited(t) {
			r.Total = 0
			continue
		}
		if t.GetDesiredState() != TaskState_TASK_RUNNING || t.Absent() {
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

// Changes returns a function that computes Changed(want, has). The function caches its last result,
// which pays off because consecutive tasks usually share one spec.
func Changes(want *TaskSpec) func(has *TaskSpec) bool {
	return last(want, func(has *TaskSpec) bool { return Changed(want, has) })
}

// last wraps f with a cache of the most recent argument and result. f(want) must be false, because
// the cache starts with that entry.
func last(want *TaskSpec, f func(has *TaskSpec) bool) func(has *TaskSpec) bool {
	asked, answer := want, false
	return func(has *TaskSpec) bool {
		if has != asked {
			asked, answer = has, f(has)
		}
		return answer
	}
}

// Outdated returns a function that reports whether a task does not yet match the spec want. Such a
// task either must be replaced, or is waiting for its node to give it a new version of a secret or
// config. A task that has ended waits for no version.
func Outdated(want *TaskSpec) func(*Task) bool {
	changed, behind := Changes(want), last(want, func(has *TaskSpec) bool { return Behind(want, has) })
	return func(t *Task) bool {
		hasEnded := t.GetStatus().GetState().Ended()
		return changed(t.GetSpec()) || (!hasEnded && (behind(t.GetSpec()) || t.Refreshing()))
	}
}

// Finished reports whether the task completed successfully and the restart condition in want does
// not ask for a replacement.
func Finished(want *TaskSpec, t *Task) bool {
	return t.GetStatus().GetState() == TaskState_TASK_COMPLETE && t.GetStatus().GetExitCode() == 0 && want.GetRestart() != RestartCondition_RESTART_ANY
}
