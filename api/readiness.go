package api

// ReadinessOf counts the wanted and the ready tasks of the service at the time now. tasks must
// include every task of the service that has not been told to stop.
//
// A slot wants no task if its task has done its work, or if the slot pauses between two successful
// runs. A slot that waits for a restart after a failure still wants its task. A global service also
// wants the tasks of its silent nodes, and at least one task. Pure.
func ReadinessOf(s *Service, tasks []*Task, now int64) *Readiness {
	var present, ready, idle uint64
	for _, t := range tasks {
		if t.GetDesiredState() != TaskState_TASK_RUNNING {
			continue
		}
		present++
		switch {
		case t.Serves():
			ready++
		case s.Exited(t), Finished(s.GetSpec().GetTask(), t), t.GetRestarts() == 0 && t.GetStartAfterNs() > now:
			idle++
		}
	}
	wanted := s.Wanted()
	if s.GetSpec().GetMode() == ServiceMode_SERVICE_MODE_GLOBAL {
		wanted = max(wanted, present, 1)
	}
	return &Readiness{Wanted: wanted - min(idle, wanted), Ready: ready}
}
