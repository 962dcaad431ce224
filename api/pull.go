package api

import "warden"

// pullErrorMax is the limit of PullResult.error, in bytes.
const pullErrorMax = 800

// CutPull returns a copy of s.Pull that is cut to its limit. The result is nil if the task does not
// run, or if there is nothing to report.
func (s *TaskStatus) CutPull() *PullResult {
	if s.GetPull() == nil || s.State != TaskState_TASK_RUNNING {
		return nil
	}
	return &PullResult{UpdateIndex: s.Pull.UpdateIndex, Error: warden.Cut(s.Pull.Error, pullErrorMax)}
}

// PullAnswer returns the node's answer to the task's NextImage. It returns nil if the task has no
// NextImage, or if the node has not answered yet.
func (t *Task) PullAnswer() *PullResult {
	next, answer := t.GetNextImage(), t.GetStatus().GetPull()
	if next == nil || next.UpdateIndex != answer.GetUpdateIndex() {
		return nil
	}
	return answer
}

// PullFailure returns why the task's node could not pull the task's NextImage, or "".
func (t *Task) PullFailure() string { return t.PullAnswer().GetError() }

// Logins returns the registry logins that the task's record names: one for its own image, and one
// for its NextImage.
func (t *Task) Logins() (logins []*SecretReference) {
	for _, login := range []*SecretReference{t.GetLogin(), t.GetNextImage().GetLogin()} {
		if login != nil {
			logins = append(logins, login)
		}
	}
	return logins
}
