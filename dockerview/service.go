package dockerview

import (
	"cmp"
	"fmt"
	"strings"

	"warden/api"
	"warden/internal/network/servicehost"
)

// Service shows a service and the progress of its last update.
func Service(s *api.Service, r *api.Rollout) Object {
	st := s.GetUpdateStatus()
	state, ended := UpdateState(s, r), st.GetEndedNs()
	// The record may mark the update as ended while tasks are still missing.
	if state == api.UpdateState_UPDATE_UPDATING.Word() {
		ended = 0
	}
	members := []Member{
		{"Spec", ServiceSpec(s.GetSpec())},
		{"UpdateStatus", Object{{"State", state}, {"Replicas", r.GetTotal()}, {"UpToDate", r.GetUpdated()}, {"Running", r.GetRunning()}, {"Completed", r.GetDone()},
			{"StartedAt", Stamp(st.GetStartedNs())}, {"CompletedAt", Stamp(ended)}, {"Message", st.GetMessage()}, {"Index", st.GetIndex()}}},
		{"SpecVersion", s.GetSpecVersion()},
		{"Endpoint", Object{{"Spec", endpointSpec(s.GetSpec())}, {"Ports", portViews(s.GetPorts())}, {"VirtualIPs", virtualIPs(s)},
			{"Hostname", servicehost.Of(s.GetSpec().GetName())}}},
	}
	if p := s.GetPrevious(); p != nil {
		spec := api.Clone(p.GetSpec())
		for i, ref := range spec.GetTask().Files() {
			// An unpinned reference that is updated in place keeps following the current version.
			if i < len(p.GetSecretVersions()) && (ref.GetVersion() != 0 || !ref.InPlace()) {
				ref.Version = p.GetSecretVersions()[i]
			}
		}
		members = append(members, Member{"PreviousSpec", ServiceSpec(spec)}, Member{"PreviousSpecVersion", p.GetSpecVersion()})
	}
	if r := s.GetRounds(); r != nil {
		rounds := Object{{"Running", r.GetOpen() != 0}, {"ScheduledAt", Stamp(r.GetScheduledNs())},
			{"BegunAt", Stamp(r.GetBegunNs())}, {"EndedAt", Stamp(r.GetEndedNs())}, {"SucceededAt", Stamp(r.GetSucceededNs())},
			{"Failures", r.GetFailures()}, {"Message", r.GetMessage()}, {"Owed", r.GetOwed()}, {"Cause", r.GetCause().Word()}}
		if problem := r.GetEvictionProblem(); problem != "" {
			rounds = append(rounds, Member{"EvictionProblem", problem})
		}
		members = append(members, Member{"Rounds", rounds})
	}
	return record(s.GetId(), s.GetMeta(), append(members, lostVolumes(s)...)...)
}

// UpdateState returns the state of the service's last update, in Docker's terms. Pure.
func UpdateState(s *api.Service, r *api.Rollout) string {
	state := s.GetUpdateStatus().GetState()
	switch {
	case state.Paused() || state == api.UpdateState_UPDATE_ROLLING_BACK:
	case !r.Complete() || state == api.UpdateState_UPDATE_UPDATING:
		// An update lasts until its last task has run for warden.UpdateMonitor.
		state = api.UpdateState_UPDATE_UPDATING
	case s.GetUpdateStatus() == nil:
		state = api.UpdateState_UPDATE_COMPLETED
	}
	return state.Word()
}

// ServiceSpec shows a service's spec.
func ServiceSpec(spec *api.ServiceSpec) Object {
	view := Object{
		{"Name", spec.GetName()},
		{"Labels", labelsOf(spec.GetLabels())},
		{"TaskTemplate", taskSpec(spec.GetTask(), placement(spec.GetPlacement()))},
		{"Mode", mode(spec)},
		{"UpdateConfig", updatePolicy(spec.GetUpdate())},
		{"RollbackConfig", updatePolicy(spec.GetRollback())},
		{"EndpointSpec", endpointSpec(spec)},
	}
	if spec.GetEarlyPeers() {
		view = append(view, Member{"EarlyPeers", true})
	}
	if spec.GetSharedWrites() {
		view = append(view, Member{"SharedWrites", true})
	}
	if at := spec.GetSchedule(); at != nil {
		view = append(view, Member{"Schedule", Object{{"Every", length(at.GetEveryNs())}, {"Cron", at.GetCron()}, {"TimeZone", at.GetTimeZone()}}})
	}
	if run := spec.GetRun(); run != nil {
		view = append(view, Member{"Run", Object{{"Stopped", run.GetStopped()}, {"AutoRemove", run.GetAutoRemove()}, {"AwaitClient", run.GetAwaitClient()}}})
	}
	return view
}

func updatePolicy(p *api.UpdatePolicy) Object {
	return Object{{"Parallelism", p.AtOnce()}, {"Delay", length(p.GetDelayNs())}, {"Monitor", p.Monitor().String()}, {"FailureAction", p.GetFailureAction().Word()},
		{"MaxFailureRatio", p.GetMaxFailureRatio()}, {"Order", p.GetOrder().Word()}}
}

// placement shows a service's placement settings, except for the constraints.
func placement(p *api.Placement) Object {
	preferences := make([]Object, 0, len(p.GetSpreads()))
	for _, key := range p.GetSpreads() {
		preferences = append(preferences, Object{{"Spread", Object{{"SpreadDescriptor", key}}}})
	}
	return Object{{"Preferences", preferences}, {"MaxReplicas", p.GetReplicasMaxPerNode()}, {"Affinities", List(p.GetAffinities())},
		{"AntiAffinities", List(p.GetAntiAffinities())}, {"Strategy", p.GetStrategy().Word()}}
}

func mode(spec *api.ServiceSpec) Object {
	switch spec.GetMode() {
	case api.ServiceMode_SERVICE_MODE_GLOBAL:
		return Object{{"Global", Object{}}}
	case api.ServiceMode_SERVICE_MODE_GLOBAL_JOB:
		return Object{{"GlobalJob", Object{}}}
	case api.ServiceMode_SERVICE_MODE_REPLICATED_JOB:
		concurrent := cmp.Or(spec.GetMaxConcurrent(), spec.GetReplicas())
		return Object{{"ReplicatedJob", Object{{"MaxConcurrent", concurrent}, {"TotalCompletions", spec.GetReplicas()}}}}
	}
	return Object{{"Replicated", Object{{"Replicas", spec.GetReplicas()}}}}
}

// ModeText returns the mode of a service in the words of Docker's list.
func ModeText(spec *api.ServiceSpec) string {
	return strings.ReplaceAll(spec.GetMode().Word(), "-", " ")
}

// ReplicasText returns the numbers of running and desired tasks. For a job, it adds the number of
// completed tasks.
func ReplicasText(s *api.Service, r *api.Rollout) string {
	spec := s.GetSpec()
	if !spec.GetMode().Job() {
		return fmt.Sprintf("%d/%d", r.GetRunning(), r.GetTotal())
	}
	wanted := r.GetTotal() - min(r.GetDone(), r.GetTotal())
	if most := spec.GetMaxConcurrent(); most > 0 {
		wanted = min(wanted, most)
	}
	return fmt.Sprintf("%d/%d (%d/%d completed)", r.GetRunning(), wanted, r.GetDone(), r.GetTotal())
}
