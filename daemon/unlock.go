package daemon

import (
	"context"
	"sync"

	"warden"
	"warden/api"
	"warden/autolock"
	"warden/internal/courier"
)

// unlocker opens the key file of a locked manager: with the unlock key, with its shares, or with
// the unlock program.
type unlocker struct {
	env
	// Daemon.start
	start   func(id autolock.Identity, to *autolock.Recipient, automatic bool) error
	shares  sharePool
	program programHealth

	trying     context.Context // of the attempts to unlock automatically
	stopTrying context.CancelFunc

	op    *sync.Mutex      // Daemon.op; guards notes
	notes []*api.AuditNote // attempts to unlock that are not yet in the audit log
}

// Unlock starts a locked manager with the unlock key, and then wipes that key from memory. It also
// collects shares until they make the key.
func (l *local) Unlock(ctx context.Context, r *api.UnlockRequest) (*api.UnlockReply, error) {
	actor, err := l.d.node.actorOf(ctx)
	if err != nil {
		return nil, api.Error(err)
	}
	reply, err := l.d.unlocker.unlock(actor, r)
	return reply, api.Error(err)
}

func (u *unlocker) unlock(actor *api.Actor, r *api.UnlockRequest) (*api.UnlockReply, error) {
	const op = "unlocking"
	u.op.Lock()
	defer u.op.Unlock()
	now := u.node.now()
	kf, state := now.locked, now.state
	if kf == nil {
		if state == StateRunning {
			return nil, warden.Errorf(warden.CodeInvalid, op, "this node is not locked")
		}
		return nil, warden.Errorf(warden.CodeUninitialized, op, "this node belongs to no cluster")
	}
	switch {
	case now.lockedWorker() != nil:
		return nil, workerIsLocked(op)
	case r.ForgetShares:
		return u.forgetShares(actor, kf), nil
	case len(r.SealedShare) > 0:
		return u.takeShare(actor, kf, r.SealedShare)
	}
	err := u.receive(r.SealedKey, "an unlock key", warden.UnlockKeyTextMax, func(text []byte) error { return u.unlockWith(kf, text) })
	u.noteUnlock(actor, err)
	if err != nil {
		return nil, err
	}
	return &api.UnlockReply{NodeId: kf.NodeID}, nil
}

// receive opens a text that was sealed to the inbox of this locked manager, passes the text to use,
// and wipes it. u.op is held.
func (u *unlocker) receive(sealed []byte, what string, limit int, use func(text []byte) error) error {
	if len(sealed) > limit+courier.Overhead {
		return warden.Errorf(warden.CodeTooLarge, "unlocking", "%s has at most %d bytes", what, limit)
	}
	text, err := u.node.now().inbox.Open(sealed)
	if err != nil {
		return warden.Wrap("unlocking", err)
	}
	defer text.Wipe()
	return text.Use(use)
}

// unlockWith opens the key file with the text of an unlock key, and starts the node. u.op is held.
func (u *unlocker) unlockWith(kf *autolock.KeyFile, text []byte) error {
	key, err := autolock.ParseUnlockKey(text)
	if err != nil {
		return err
	}
	defer key.Wipe()
	id, err := kf.Unlock(key)
	if err != nil {
		return err
	}
	recipient := key.Recipient()
	if err := u.start(id, &recipient, false); err != nil {
		u.rereadLockedFile()
		return warden.Wrap("unlocking", err)
	}
	u.logger.Info("unlocked", "unlock_key_id", recipient.KeyID())
	return nil
}
