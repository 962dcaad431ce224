package api

import "warden"

// Limits of TaskStatus.reloading, in bytes.
const (
	reloadingTextMax   = 200
	reloadingOutputMax = 512
	reloadingIssuerMax = 64
)

// CutReloading returns a copy of s.Reloading that is cut to its limits. The result is nil if the
// task does not run, or if there is nothing to report.
func (s *TaskStatus) CutReloading() *Reloading {
	r := s.GetReloading()
	isEmpty := r.GetReadExpiresNs() == 0 && !r.GetBundleUnread() && r.GetCommandFailure() == "" && r.GetUnwatched() == ""
	if isEmpty || s.State != TaskState_TASK_RUNNING {
		return nil
	}
	return &Reloading{
		ReadExpiresNs:  r.ReadExpiresNs,
		ReadIssuer:     append([]byte(nil), r.ReadIssuer[:min(len(r.ReadIssuer), reloadingIssuerMax)]...),
		BundleUnread:   r.BundleUnread,
		CommandFailure: warden.Cut(r.CommandFailure, reloadingTextMax),
		CommandOutput:  warden.Cut(r.CommandOutput, reloadingOutputMax),
		Unwatched:      warden.Cut(r.Unwatched, reloadingTextMax),
	}
}
