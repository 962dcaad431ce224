package daemon

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"warden"
	"warden/api"
	"warden/autolock"
	"warden/autolock/program"
	"warden/ca"
	"warden/policy"
)

const hintUnlockByHand = "run `wardenctl swarm unlock`"

// The reasons why a manager with a working unlock program stays locked.
var (
	errForbidden = warden.Hint(warden.Errorf(warden.CodeDenied, "", "the cluster has forbidden automatic unlock while this manager was down"), hintUnlockByHand)
	errNoHostKey = warden.Hint(warden.Errorf(warden.CodeLocked, "", "its key file has no host key, because the cluster forbids automatic unlock or its TPM or unlock program has not wrapped one yet"), hintUnlockByHand)
)

// withTPM stands for the host's TPM in the place of an unlock program.
const withTPM = "its TPM"

// unlocksWith returns the path of the unlock program, withTPM, or "" if a manager has neither.
func (c Config) unlocksWith() string {
	if c.UnlockProgram == "" && c.Seal == SealTPM {
		return withTPM
	}
	return c.UnlockProgram
}

// unlockProgram returns what wraps a manager's host key. The daemon treats the TPM as an unlock
// program that is built in.
func (c Config) unlockProgram(ctx context.Context) autolock.Wrapper {
	if c.unlocksWith() == withTPM {
		return c.tpm(ctx)
	}
	return program.New(ctx, c.UnlockProgram)
}

// programHealth holds the result of the last use of the unlock program. Safe for concurrent use.
type programHealth struct {
	worked atomic.Int64 // when the program last unwrapped the host key, in Unix nanoseconds

	mu      sync.Mutex // guards all below
	err     error
	warning string
}

func (h *programHealth) noteSuccess() { h.worked.Store(time.Now().UnixNano()) }

func (h *programHealth) set(warning string, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.warning, h.err = warning, err
}

func (h *programHealth) get() (warning string, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.warning, h.err
}

// withRemedy gives a failure of the unlock program a hint that says what happens next.
func withRemedy(err error) error {
	if program.Final(err) {
		return warden.Hint(err, "remove the cause and restart the daemon, because the program has asked not to be run again")
	}
	return warden.Hint(err, cmp.Or(warden.HintOf(err), "remove the cause")+". The manager tries again within a minute")
}

// startAutoUnlock lets a locked manager try its unlock program in the background, until the manager
// is not locked or stop is called.
func (u *unlocker) startAutoUnlock() (stop func()) {
	if u.cfg.unlocksWith() == "" {
		return func() {}
	}
	return background(u.trying, func(ctx context.Context) {
		p := u.cfg.unlockProgram(ctx)
		for pause := lockBackoffMin; u.tryAutoUnlock(ctx, p) && warden.Sleep(ctx, pause); {
			pause = min(2*pause, lockBackoffMax)
		}
	})
}

// tryAutoUnlock makes one attempt, and reports whether another one should follow. It holds no lock
// while the program runs, so an operator can unlock the manager meanwhile.
func (u *unlocker) tryAutoUnlock(ctx context.Context, w autolock.Wrapper) (again bool) {
	kf := u.node.now().locked
	if kf == nil || kf.Role != ca.RoleManager {
		return false
	}
	if !kf.HasHostKey() {
		u.logger.Warn("cannot unlock automatically", "error", errNoHostKey)
		return false
	}
	id, err := kf.UnlockWith(w)
	u.op.Lock()
	defer u.op.Unlock()
	if ctx.Err() != nil || u.node.now().locked != kf {
		id.Key.Wipe()
		return true
	}
	if err == nil {
		u.program.set("", nil)
		if err = u.start(id, kf.Recipient(), true); err != nil {
			id.Key.Wipe()
			u.rereadLockedFile()
		}
	}
	u.noteUnlock(&api.Actor{Kind: policy.KindSystem, Name: "auto-unlock", Via: kf.NodeID}, err)
	if err == nil {
		u.logger.Info("unlocked automatically", "program", u.cfg.unlocksWith())
		return false
	}
	if !errors.Is(err, errForbidden) {
		err, again = withRemedy(err), !program.Final(err)
	}
	u.program.set("", err)
	u.logger.Warn("failed to unlock automatically", "error", err, "hint", warden.HintOf(err))
	return again
}

// rereadLockedFile is called after a failed start, which may have resealed the key file according
// to the lock settings that another manager reported. The caller holds u.op.
func (u *unlocker) rereadLockedFile() {
	if now, err := autolock.ReadKeyFile(u.dir.file(keyFile)); err == nil && now.Locked {
		u.node.set(func(s *snapshot) { s.locked = now })
		u.shares.expect(now.KeyID, u.shares.record())
	}
}

// whyStillLocked returns why the unlock program has not opened kf, or nil if the manager has
// neither a program nor a host key.
func (u *unlocker) whyStillLocked(kf *autolock.KeyFile) error {
	const op = "this manager cannot unlock itself"
	switch _, err := u.program.get(); {
	case program.Final(err):
		return warden.Wrap(op+", and does not try again until the daemon restarts", err)
	case err != nil && kf.HasHostKey() && !errors.Is(err, errForbidden):
		return warden.Wrap(op+", and keeps trying", err)
	case err != nil:
		return warden.Wrap(op, err)
	case u.cfg.unlocksWith() != "" && !kf.HasHostKey():
		return warden.Wrap(op, errNoHostKey)
	case u.cfg.unlocksWith() != "":
		return warden.Hint(warden.Errorf(warden.CodeLocked, "", "this manager is trying to unlock itself with %s", u.cfg.unlocksWith()), "wait, or "+hintUnlockByHand)
	case kf.HasHostKey():
		return warden.Hint(warden.Errorf(warden.CodeLocked, op, "the daemon runs without --unlock-program or --seal tpm"), hintUnlockByHand)
	}
	return nil
}
