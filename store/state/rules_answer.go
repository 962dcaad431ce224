package state

import (
	"warden"
	"warden/api"
	"warden/internal/keys/firstfiles"
)

// This file keeps the answers of operators to the theft of a workload CA. Package
// internal/keys/firstfiles says what an answer means for the tasks of a service.

// keepAnswers copies the answers from the stored service, so that a put cannot change them.
func keepAnswers(x *tx, old, next *api.Service) {
	if x.version() >= warden.ReloadVersion {
		next.RestartBefore, next.VouchedBefore = old.GetRestartBefore(), old.GetVouchedBefore()
	}
}

// answerExposure applies the operation. The service keeps its version, its update and its previous
// spec. Each kind of answer cancels the other. After a request for a restart, the tasks are thus
// listed until they are gone, even if an operator has vouched for them.
func answerExposure(x *tx, a *api.AnswerExposure) error {
	op := "answering the theft of a workload CA for service " + warden.Clip(a.GetServiceId())
	old := x.service(a.GetServiceId())
	switch {
	case x.version() < warden.ReloadVersion:
		return errUnknownOperation
	case old == nil:
		return warden.Errorf(warden.CodeNotFound, op, "it does not exist")
	case (a.GetRestartBefore() == 0) == (a.GetVouchedBefore() == 0):
		return warden.Errorf(warden.CodeInvalid, op, "an answer must either restart or vouch")
	case max(a.GetRestartBefore(), a.GetVouchedBefore()) > x.cluster().GetWorkloadCa().GetExposedBefore():
		return warden.Errorf(warden.CodeInvalid, op, "no answer can cover a later theft")
	case a.GetRestartBefore() > 0 && !firstfiles.Restartable(old):
		return warden.Errorf(warden.CodeInvalid, op, "Warden does not restart jobs and containers")
	}
	next := api.Shallow(old)
	next.RestartBefore = max(old.GetRestartBefore(), a.GetRestartBefore())
	next.VouchedBefore = max(old.GetVouchedBefore(), a.GetVouchedBefore())
	if a.GetRestartBefore() >= next.VouchedBefore {
		next.VouchedBefore = 0
	}
	if a.GetVouchedBefore() >= next.RestartBefore {
		next.RestartBefore = 0
	}
	x.amend(api.Kind_KIND_SERVICE, next)
	return nil
}
