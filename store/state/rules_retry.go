package state

import (
	"warden"
	"warden/api"
)

// keepRetried copies the time of the last retry from the stored service, so that a put cannot
// change it.
func keepRetried(x *tx, old, next *api.Service) {
	if x.version() >= warden.RetryTasksVersion {
		next.RetriedNs = old.GetRetriedNs()
	}
}

// retryTasks applies the operation. The service keeps its version, its update and its previous
// spec.
func retryTasks(x *tx, r *api.RetryTasks) error {
	old := x.service(r.GetServiceId())
	switch {
	case x.version() < warden.RetryTasksVersion:
		return errUnknownOperation
	case old == nil:
		return warden.Errorf(warden.CodeNotFound, "retrying the tasks of service "+warden.Clip(r.GetServiceId()), "it does not exist")
	}
	next := api.Shallow(old)
	next.RetriedNs = x.now
	x.amend(api.Kind_KIND_SERVICE, next)
	return nil
}
