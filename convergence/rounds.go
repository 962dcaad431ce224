package convergence

import "warden/api"

// Rounds judges a job that has rounds. The verdict is Converged if the job owes no round, Ended if
// a round has failed since the last change or request, and UnderWay otherwise. A job that is scaled
// to 0 has converged, because it begins no round.
func Rounds(s *api.Service) Verdict {
	switch r := s.GetRounds(); {
	case s.GetSpec().Suspended():
		return Converged
	case r.Failing() && (!r.Settled() || r.GetEndedNs() > s.GetMeta().GetUpdatedNs()):
		return Ended
	case r.Settled():
		return Converged
	}
	return UnderWay
}

// judgeRounds replaces the verdict on the tasks of a job that has rounds, because those tasks come
// and go.
func (p *Progress) judgeRounds(s *api.Service) {
	p.uncounted = false
	switch verdict := Rounds(s); {
	case verdict == Ended:
		p.Verdict, p.Obstacle, p.Total, p.Up = Ended, Ended, max(1, int(s.GetSpec().GetReplicas())), 0
		p.Slots = []Slot{{Number: 1, State: api.TaskState_TASK_FAILED, Reason: s.GetRounds().GetMessage()}}
	case verdict == Converged:
		*p = Progress{Verdict: Converged, LastProgress: p.LastProgress, job: true}
	case p.Verdict != Unplaced:
		p.Verdict, p.Total, p.Up = UnderWay, max(1, p.Total), 0
	}
}
