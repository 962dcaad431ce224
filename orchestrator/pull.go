package orchestrator

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"time"

	"warden"
	"warden/api"
	"warden/internal/keys/firstfiles"
	"warden/store"
)

// Before an update stops a task to give it another image, the task's node pulls that image. The
// request (api.NextImage) and the answer are in the record of the old task, so a new leader goes on
// where the old one stopped. The successor then prefers that node.
//
// A failed pull counts like a failed task (see judge), but the old task keeps running. If the
// update's policy tolerates the failure, the update skips the slot, and the slot's node tries
// again.
//
// Only roll waits for pulls. A task that has ended or must leave its node is replaced at once.

// pullRetry is the time between the attempts of a node whose failed pull is tolerated.
const pullRetry = time.Minute

// needsPull reports whether the node of t should have the new image before t stops. t may be nil.
func (r *reconciler) needsPull(w *want, t *api.Task) bool {
	c, image := r.cluster, w.spec.GetImage()
	isUpdating := w.service.GetUpdateStatus().GetState().Ongoing() && !w.paused && !w.service.GetSpec().GetMode().Job()
	isNewImage := image != t.GetSpec().GetImage() && warden.KindOf(image) == warden.KindImage
	if !isUpdating || !isNewImage || !r.mayWait(w, t) {
		return false
	}
	n := c.host(t.GetNodeId())
	if n == nil || n.needsUpgrade() {
		return false
	}
	// A successor that may run on another node avoids a full disk. A pull onto that disk would fail
	// the update needlessly.
	isBound := t.GetOnlyNode() != "" || w.spec.KeepsVolumes()
	return c.suits(w, n) && (isBound || !n.DiskFull)
}

// mayWait reports whether an outdated task may keep running during a pull. The task must take
// connections. It must not be due for a restart for its identity, and must not have a stolen secret
// that the update replaces.
func (r *reconciler) mayWait(w *want, t *api.Task) bool {
	if !t.Serves() || !shouldRun(t) || r.restartNeed(w, t) != firstfiles.None {
		return false
	}
	awaitsRotation := func(has *api.SecretReference) bool {
		stays := slices.ContainsFunc(w.spec.GetSecrets(), func(next *api.SecretReference) bool {
			return next.GetSecretId() == has.GetSecretId() && (next.GetVersion() == has.GetVersion() || has.InPlace())
		})
		return !stays && r.cluster.stolen != nil && r.cluster.stolen(has.GetSecretId(), has.GetVersion())
	}
	return !slices.ContainsFunc(t.GetSpec().GetSecrets(), awaitsRotation)
}

// stolen returns the function for Input.Stolen. A version counts as stolen if a compromised node
// had it, or if the secret's job is replacing its values because of a theft.
func stolen(v *store.View) func(secretID string, version uint64) bool {
	thieves := sync.OnceValue(func() []*api.Tombstone {
		return slices.DeleteFunc(slices.Clone(v.Tombstones()), func(t *api.Tombstone) bool { return !t.GetCompromised() })
	})
	return func(id string, n uint64) bool {
		if v.Maker(v.Secret(id).GetName()).GetRounds().GetCause() == api.RoundCause_ROUND_CAUSE_EVICTION {
			return true
		}
		version := v.SecretVersion(id, n)
		return slices.ContainsFunc(thieves(), func(t *api.Tombstone) bool { return v.Had(t, version) })
	}
}

// hasAsked reports whether the present update has asked the node of t for the new image.
func (w *want) hasAsked(t *api.Task) bool {
	asked := t.GetNextImage()
	return asked != nil && asked.GetUpdateIndex() == w.service.GetUpdateStatus().GetIndex() && asked.GetImage() == w.spec.GetImage()
}

// hasPulled reports whether the node of t has pulled the new image.
func (w *want) hasPulled(t *api.Task) bool {
	return w.hasAsked(t) && t.PullAnswer() != nil && t.PullFailure() == ""
}

// pullFails reports whether the node of t has failed to pull the new image, or has not answered
// within warden.UpdateDeadline. t may be nil.
func (r *reconciler) pullFails(w *want, t *api.Task) bool {
	if !w.hasAsked(t) || !r.needsPull(w, t) {
		return false
	}
	if t.PullAnswer() != nil {
		return t.PullFailure() != ""
	}
	return r.isDue(w, t.GetNextImage().GetAskedNs()+int64(warden.UpdateDeadline))
}

// nextImage returns the request that the slot's task should have, or nil. It returns the task's own
// request if that stays as it is.
func (r *reconciler) nextImage(w *want, x *slot) *api.NextImage {
	t := x.current
	goesOn := w.hasAsked(t) && r.needsPull(w, t)
	if !goesOn && !x.pulls {
		return nil
	}
	r.rolling[w.service.GetId()] = true
	if goesOn {
		triesAgain := t.PullFailure() != "" && r.isDue(w, t.GetNextImage().GetAskedNs()+int64(pullRetry))
		if !triesAgain {
			return t.GetNextImage()
		}
	}
	r.wake(w.service, r.in.Now+int64(pullRetry))
	return &api.NextImage{Image: w.spec.GetImage(), UpdateIndex: w.service.GetUpdateStatus().GetIndex(), AskedNs: r.in.Now}
}

// whyPullFailed is whyFailed for a task whose node could not pull the new image.
func whyPullFailed(t *api.Task) string {
	why := cmp.Or(t.PullFailure(), fmt.Sprintf("the pull has not ended after %v", warden.UpdateDeadline))
	return fmt.Sprintf("%s.%d keeps running, because its node cannot pull the new image: %s", t.GetServiceName(), t.GetSlot(), why)
}
