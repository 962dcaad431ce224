package dockerspec

import (
	"cmp"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"warden/api"
)

// FormatService shows the service of a line, without its ServiceStatus. For defaults, see
// FormatServiceSpec.
func FormatService(line *api.Line, defaults bool) swarm.Service {
	s := line.GetObject().GetService()
	shown := swarm.Service{ID: s.GetId(), Meta: FormatMeta(s.GetMeta()), Spec: FormatServiceSpec(s.GetSpec(), defaults)}
	if previous := previousSpec(s); previous != nil {
		shown.PreviousSpec = new(FormatServiceSpec(previous, false))
	}
	shown.Endpoint.Spec = *shown.Spec.EndpointSpec
	for _, p := range s.GetPorts() {
		shown.Endpoint.Ports = append(shown.Endpoint.Ports, publishedPort(p))
	}
	for _, ip := range s.GetVirtualIps() {
		shown.Endpoint.VirtualIPs = append(shown.Endpoint.VirtualIPs, swarm.EndpointVirtualIP{NetworkID: ip.GetNetworkId(), Addr: AddressPrefix(ip.GetAddress())})
	}
	if s.GetSpec().GetMode().Job() {
		shown.JobStatus = &swarm.JobStatus{JobIteration: jobIteration(s.GetSpecVersion()), LastExecution: timeOf(cmp.Or(s.GetUpdateStatus().GetStartedNs(), s.GetMeta().GetCreatedNs()))}
		if r := s.GetRounds(); r != nil {
			shown.JobStatus.LastExecution, shown.UpdateStatus = timeOf(cmp.Or(r.GetBegunNs(), s.GetMeta().GetCreatedNs())), roundStatus(s)
		}
	} else {
		shown.UpdateStatus = updateStatus(s, line.GetRollout())
	}
	return shown
}

// previousSpec returns the spec that Docker's clients see as the previous one. In Swarm, that is
// the spec before the last update, even if the update has changed nothing. Shepherd compares the
// two specs to learn whether there was a change, and fails if an updated service has only one. The
// current spec therefore also stands in where Warden knows no earlier spec that worked.
func previousSpec(s *api.Service) *api.ServiceSpec {
	writes := s.GetMeta().GetVersion()
	if writes != 0 && s.GetRepostedVersion() == writes || writes > 1 && s.GetPrevious() == nil {
		return s.GetSpec()
	}
	return s.GetPrevious().GetSpec()
}

// FormatServiceStatus counts the tasks of a line's service, as Swarm does.
func FormatServiceStatus(line *api.Line) *swarm.ServiceStatus {
	spec, r := line.GetObject().GetService().GetSpec(), line.GetRollout()
	status := &swarm.ServiceStatus{RunningTasks: r.GetRunning(), DesiredTasks: r.GetTotal()}
	switch spec.GetMode() {
	case api.ServiceMode_SERVICE_MODE_REPLICATED_JOB:
		status.CompletedTasks, status.DesiredTasks = r.GetDone(), atOnce(spec)
	case api.ServiceMode_SERVICE_MODE_GLOBAL_JOB:
		status.CompletedTasks, status.DesiredTasks = r.GetDone(), r.GetTotal()-min(r.GetTotal(), r.GetDone())
	}
	return status
}

// updateStatus shows the status of the update, or nil where Swarm has none. The docker command
// stops waiting as soon as it reads "completed", so that state must never describe an earlier
// change, or tasks that do not run.
func updateStatus(s *api.Service, rollout *api.Rollout) *swarm.UpdateStatus {
	st := s.GetUpdateStatus()
	state := st.GetState()
	switch {
	case state.Paused():
	case st == nil, s.GetSpecVersion() <= 1 && st.GetStartedNs() == s.GetMeta().GetCreatedNs():
		return nil // Swarm does not count the creation as an update.
	case !state.Ongoing() && s.GetMeta().GetUpdatedNs() > st.GetEndedNs():
		return nil // A later change, such as scaling, has replaced no task.
	case state == api.UpdateState_UPDATE_COMPLETED && !rollout.Complete():
		state = api.UpdateState_UPDATE_UPDATING // Warden does not wait for tasks without a node.
	}
	why := ""
	if st.GetMessage() != "" {
		why = " due to failure: " + PlainText(st.GetMessage())
	}
	if retries := st.GetRetries().Text(); retries != "" {
		why += "; " + retries
	}
	shown := &swarm.UpdateStatus{StartedAt: new(timeOf(st.GetStartedNs()))}
	switch state {
	case api.UpdateState_UPDATE_PAUSED:
		shown.State, shown.Message = swarm.UpdateStatePaused, "update paused"+why
	case api.UpdateState_UPDATE_COMPLETED:
		shown.State, shown.Message, shown.CompletedAt = swarm.UpdateStateCompleted, "update completed", new(timeOf(st.GetEndedNs()))
	case api.UpdateState_UPDATE_ROLLING_BACK:
		shown.State, shown.Message = swarm.UpdateStateRollbackStarted, "manually requested rollback"
		if why != "" {
			shown.Message = "update rolled back" + why
		}
	case api.UpdateState_UPDATE_ROLLBACK_PAUSED:
		shown.State, shown.Message = swarm.UpdateStateRollbackPaused, "rollback paused"+why
	case api.UpdateState_UPDATE_ROLLED_BACK:
		shown.State, shown.Message, shown.CompletedAt = swarm.UpdateStateRollbackCompleted, "rollback completed", new(timeOf(st.GetEndedNs()))
		if why != "" {
			shown.Message += "; the update was rolled back" + why
		}
	default:
		shown.State, shown.Message = swarm.UpdateStateUpdating, "update in progress"
	}
	return shown
}

// roundStatus shows the rounds of a job as the status of an update, or returns nil while a round is
// owed. After each change, the docker command waits for complete tasks or for the end of an update.
// Without this status, it would wait until the schedule has begun a round and that round succeeds.
func roundStatus(s *api.Service) *swarm.UpdateStatus {
	r, changed := s.GetRounds(), s.GetMeta().GetUpdatedNs()
	shown := &swarm.UpdateStatus{StartedAt: new(timeOf(changed))}
	switch {
	case r.Failing() && r.GetEndedNs() > changed:
		shown.State, shown.Message = swarm.UpdateStatePaused, "the round has failed: "+PlainText(r.GetMessage())
	case r.Settled(), r.Failing(), s.GetSpec().Suspended():
		shown.State, shown.Message = swarm.UpdateStateCompleted, "update completed"
		shown.CompletedAt = new(timeOf(max(changed, r.GetEndedNs())))
	default:
		return nil
	}
	return shown
}

// MayFailUnnoticed reports whether the tasks of a service may have failed although its update is
// shown as in progress. Warden does not pause the update of a service that has never worked,
// because there is no earlier spec to protect. The caller should then call NoteFailures.
func MayFailUnnoticed(line *api.Line, shown *swarm.UpdateStatus) bool {
	s := line.GetObject().GetService()
	return shown != nil && shown.State == swarm.UpdateStateUpdating && s.Fallback() == nil && !line.GetRollout().Complete() &&
		!s.GetUpdateStatus().GetSteady() && s.Policy().GetFailureAction() != api.FailureAction_FAILURE_ACTION_CONTINUE
}

// NoteFailures shows an update as paused if its tasks have failed in more slots than its policy
// tolerates. Swarm pauses such an update, and the docker command would otherwise wait forever.
func NoteFailures(shown *swarm.UpdateStatus, s *api.Service, tasks []*api.Task) {
	failed, why := map[uint64]bool{}, ""
	for _, t := range tasks {
		switch t.GetStatus().GetState() {
		case api.TaskState_TASK_COMPLETE, api.TaskState_TASK_FAILED, api.TaskState_TASK_REJECTED:
			if t.GetSpecVersion() == s.GetSpecVersion() && !api.Finished(s.GetSpec().GetTask(), t) {
				failed[t.GetSlot()] = true
				why = cmp.Or(why, taskStatus(t, s).Err)
			}
		}
	}
	if float64(len(failed)) > s.Policy().GetMaxFailureRatio()*float64(s.Wanted()) {
		shown.State, shown.Message = swarm.UpdateStatePaused, "update paused due to failure: "+cmp.Or(why, "a task has ended early")
	}
}

// jobIteration numbers the runs of a job from 0.
func jobIteration(specVersion uint64) swarm.Version {
	return swarm.Version{Index: max(1, specVersion) - 1}
}

func publishedPort(p *api.PortConfig) swarm.PortConfig {
	return swarm.PortConfig{Protocol: network.IPProtocol(p.GetProtocol().Word()), TargetPort: p.GetTarget(), PublishedPort: p.GetPublished(),
		PublishMode: swarm.PortConfigPublishMode(p.GetMode().Word())}
}
