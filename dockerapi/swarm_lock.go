package dockerapi

import (
	"context"
	"net/http"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"warden"
	"warden/api"
	"warden/autolock"
	"warden/internal/courier"
	"warden/internal/pasted"
	"warden/shares"
)

// withUnlockKey makes an unlock key, passes its public half to send, and keeps the key for the
// caller. The key is also kept if the outcome of send is unknown, because the managers may already
// be sealed under that key.
func (r *request) withUnlockKey(send func(recipient []byte) error) error {
	key, err := autolock.NewUnlockKey()
	if err != nil {
		return err
	}
	defer key.Wipe()
	to := key.Recipient()
	if err = api.FromError(send(to[:])); err != nil && (api.KeyRefused(err) || warden.CodeOf(err) == warden.CodeConflict) {
		return err
	}
	r.server.kept.keep(r.ID, unlockKeyName(to.KeyID()), to.KeyID(), key.Text())
	if err != nil {
		return dockerError(http.StatusInternalServerError, "%s. The managers may be sealed under a new unlock key all the same: "+
			"run `docker swarm unlock-key` within a minute, or rotate the key before a manager restarts", withHint(err))
	}
	return nil
}

func unlockKeyName(id string) string { return "unlock key " + id }

// showUnlockKey returns the cluster's unlock key if the caller has just made it. An empty key tells
// clients that autolock is off.
func showUnlockKey(r *request) error {
	c, err := r.clusterRecord(r.ctx, false)
	if api.Transient(err) { // An election must not cost the caller the only copy of the key.
		if own, _ := r.clusterRecord(r.ctx, true); own.GetAutolock() {
			if id, _ := r.server.kept.show(r.ID, unlockKeyName(own.GetUnlockKeyId())); id != "" {
				c, err = own, nil
			}
		}
	}
	if err != nil {
		return err
	}
	_, text := r.server.kept.show(r.ID, unlockKeyName(c.GetUnlockKeyId()))
	if c.GetAutolock() && text == "" {
		return dockerError(http.StatusNotFound, "the unlock key cannot be shown: the cluster has no copy, and only the caller who made the key sees it, for a minute; "+
			"if the key is lost, run `docker swarm unlock-key --rotate` while the managers are running")
	}
	r.w.Header().Set("Cache-Control", "no-store")
	return r.reply(http.StatusOK, swarm.UnlockKeyResponse{UnlockKey: text})
}

// Timing of the wait for the managers to adopt a new lock. The wait must be far shorter than
// keptFor, because the caller fetches the key afterwards.
const (
	resealPatience = 10 * time.Second
	resealLook     = 100 * time.Millisecond
)

// awaitResealed waits until the reachable managers have adopted the cluster's lock, so that a
// restart just after the answer finds them locked with the new key. It logs the managers that are
// behind.
func (r *request) awaitResealed() {
	ctx, cancel := context.WithTimeout(r.ctx, resealPatience)
	defer cancel()
	var behind []string
	for waits := true; waits; waits = waits && warden.Sleep(ctx, resealLook) {
		if names, reachable, err := r.unsealedManagers(ctx); err == nil {
			behind, waits = names, reachable
		}
	}
	if len(behind) > 0 {
		r.server.cfg.Logger.Warn("some managers have not adopted the new lock yet, and need the previous unlock key, if there was one, after a restart",
			"managers", strings.Join(behind, ", "), "hint", "`wardenctl swarm unlock-key` shows the key of each manager")
	}
}

// unsealedManagers returns the host names of the managers that have not adopted the cluster's lock,
// and whether any of these is reachable.
func (r *request) unsealedManagers(ctx context.Context) (names []string, reachable bool, err error) {
	c, err := r.clusterRecord(ctx, false)
	if err != nil {
		return nil, false, err
	}
	for line, err := range r.Source.Browse(ctx, &api.BrowseRequest{Kind: api.Kind_KIND_NODE}) {
		if err != nil {
			return nil, false, err
		}
		if n := line.GetObject().GetNode(); n.EffectiveRole() == api.Role_ROLE_MANAGER && !n.Resealed(line.GetNode(), c) {
			names, reachable = append(names, n.GetHostname()), reachable || line.GetNode().GetReachable()
		}
	}
	return names, reachable, nil
}

var errNotLocked = dockerError(http.StatusConflict, "swarm is not locked")

func unlockSwarm(r *request) error {
	var body swarm.UnlockRequest
	if err := r.decode(&body); err != nil {
		return err
	}
	info, err := r.Local.Info(r.ctx, &api.InfoRequest{})
	if err != nil {
		return err
	}
	if len(info.GetUnlockInbox()) == 0 {
		return errNotLocked
	}
	key := []byte(strings.TrimSpace(body.UnlockKey))
	defer clear(key)
	found := pasted.Keys(key[:min(len(key), pasted.Max)])
	defer pasted.Wipe(found)
	if len(found) > 1 {
		return dockerError(http.StatusBadRequest, "invalid key string: give one key or one share at a time")
	} else if len(found) == 1 {
		key = found[0]
	}
	if len(key) > warden.UnlockKeyTextMax {
		return dockerError(http.StatusBadRequest, "invalid key string: an unlock key has at most %d bytes", warden.UnlockKeyTextMax)
	}
	sealed, err := courier.Seal(info.GetUnlockInbox(), key)
	if err != nil {
		return err
	}
	request := &api.UnlockRequest{SealedKey: sealed}
	if shares.Is(key) {
		request = &api.UnlockRequest{SealedShare: sealed}
	}
	reply, err := r.Local.Unlock(r.ctx, request)
	if p := reply.GetProgress(); p != nil {
		// Docker's clients take success to mean that the manager is unlocked, and print only
		// errors.
		return dockerError(http.StatusServiceUnavailable, "the share was accepted, but the swarm is still locked: it has %s", shares.Describe(p.GetNumbers(), p.GetThreshold()))
	}
	if err == nil {
		return r.reply(http.StatusOK, nil)
	}
	switch err = api.FromError(err); warden.CodeOf(err) {
	case warden.CodeWrongUnlock:
		return dockerError(http.StatusUnauthorized, "swarm could not be unlocked: invalid key provided: %s", withHint(err))
	case warden.CodeInvalid:
		if info, _ := r.Local.Info(r.ctx, &api.InfoRequest{}); info.GetState() == "running" {
			return errNotLocked // Another caller was faster.
		}
		return dockerError(http.StatusBadRequest, "invalid key string: %s", withHint(err))
	}
	return err
}
