package taskspec

import (
	"time"

	"warden"
)

// Service holds the service-level settings that CheckService validates.
type Service struct {
	Mode             string // "" if the mode is invalid
	Replicas         uint64
	MaxConcurrent    uint64
	RestartAny       bool // tasks are restarted even after they succeed
	Update, Rollback UpdatePolicy
}

// UpdatePolicy says how tasks are replaced.
type UpdatePolicy struct {
	Parallelism    uint32
	Delay, Monitor time.Duration
	Action, Order  string // "" if invalid
	FailureRatio   float64
}

// Modes of a service.
const (
	ModeReplicated    = "replicated"
	ModeGlobal        = "global"
	ModeReplicatedJob = "replicated-job"
	ModeGlobalJob     = "global-job"
)

// What an update does when too many new tasks fail.
const (
	ActionPause    = "pause"
	ActionContinue = "continue"
	ActionRollback = "rollback"
)

// Whether an update stops the old task or starts the new task first.
const (
	OrderStopFirst  = "stop-first"
	OrderStartFirst = "start-first"
)

// CheckService refuses settings that are out of bounds under the rules of applyVersion. Errors:
// CodeInvalid, CodeTooLarge.
func CheckService(s Service, applyVersion uint32) error {
	if s.Replicas > warden.ReplicasMax {
		return tooLarge("%d replicas; the limit is %d", s.Replicas, warden.ReplicasMax)
	}
	if err := s.Update.check("update", applyVersion); err != nil || applyVersion < warden.ModesVersion {
		return err
	}
	job := s.Mode == ModeReplicatedJob || s.Mode == ModeGlobalJob
	switch {
	case s.Mode == "":
		return invalid("the mode is none of %s, %s, %s and %s", ModeReplicated, ModeGlobal, ModeReplicatedJob, ModeGlobalJob)
	case s.Replicas > 0 && (s.Mode == ModeGlobal || s.Mode == ModeGlobalJob):
		return invalid("a %s service has one task on each node that fits, and no number of replicas", s.Mode)
	case s.MaxConcurrent > 0 && s.Mode != ModeReplicatedJob:
		return invalid("only a %s limits how many of its tasks run at the same time", ModeReplicatedJob)
	case s.MaxConcurrent > warden.ReplicasMax:
		return tooLarge("%d tasks at the same time; the limit is %d", s.MaxConcurrent, warden.ReplicasMax)
	case job && s.RestartAny:
		return invalid("the tasks of a job end: its restart condition is on-failure or none")
	}
	if s.Rollback.Action == ActionRollback {
		return invalid("a rollback that fails cannot be rolled back: its failure action is pause or continue")
	}
	return s.Rollback.check("rollback", applyVersion)
}

func (p UpdatePolicy) check(what string, applyVersion uint32) error {
	switch {
	case p.Parallelism > warden.ReplicasMax:
		return tooLarge("%d tasks replaced at once by an %s; the limit is %d", p.Parallelism, what, warden.ReplicasMax)
	case p.Delay < 0 || p.Delay > warden.UpdateDelayMax:
		return invalid("the %s delay is %s; it must be from 0 to %s", what, p.Delay, warden.UpdateDelayMax)
	case applyVersion < warden.RollbackVersion: // older rules check nothing further
		return nil
	case p.Monitor < 0 || p.Monitor > warden.UpdateDelayMax:
		return invalid("the %s monitor is %s; it must be from 0 to %s", what, p.Monitor, warden.UpdateDelayMax)
	case p.Action == "":
		return invalid("the %s failure action is none of pause, continue and rollback", what)
	case p.Order == "":
		return invalid("the %s order is neither stop-first nor start-first", what)
	case !(p.FailureRatio >= 0 && p.FailureRatio <= 1): // this form also refuses NaN
		return invalid("the %s failure ratio is %v; it must be from 0 to 1", what, p.FailureRatio)
	}
	return nil
}
