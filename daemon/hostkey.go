package daemon

import (
	"cmp"
	"time"

	"warden"
	"warden/autolock"
	"warden/autolock/program"
	"warden/clusterkeys"
)

// A running manager keeps a host key in its key file while the cluster allows automatic unlock and
// the daemon has an unlock program. Three rules hold:
//
//   - Only the cluster's record in this manager's own replica can add a host key. A report from
//     another manager can only remove one.
//   - Each new DEK gets a new host key, and removing a host key that was in use also replaces the
//     DEK. An old disk image and the program therefore open nothing that is written later.
//   - Only hostKeyLoop runs the program, and it holds no lock meanwhile. Renewals and rotations
//     never wait for the program.
//
// A rotation takes its new host key from a spare in memory. Without the spare, a loss of power
// before the program answers would leave the manager locked. The program may have changed its own
// key since it wrapped the spare, so hostKeyLoop replaces a used spare (the bridge) at once.

// hostKeyLoop maintains the host key of one running manager.
type hostKeyLoop struct {
	*lockLoop
	program autolock.Wrapper
	proven  *autolock.HostKey // the last host key of the key file that the program has unwrapped
	trials  trials
}

// keepHostKey runs a hostKeyLoop until the lockLoop ends. Each value from wake starts a check,
// which runs the program only if the host key is new or a trial is due.
func (l *lockLoop) keepHostKey(wake <-chan struct{}) {
	h := &hostKeyLoop{lockLoop: l, program: l.cfg.unlockProgram(l.ctx)}
	pause := lockBackoffMin
	var retry <-chan time.Time
	ticker := time.NewTicker(trialEvery)
	defer ticker.Stop()
	for {
		select {
		case <-l.ctx.Done():
			return
		case <-retry:
			retry = nil
		case <-ticker.C:
			h.trials.tick()
		case <-wake:
		}
		want, known := h.settled()
		if _, err := l.health.get(); program.Final(err) && want.auto || !known || retry != nil && want.auto {
			continue
		}
		if !want.auto {
			l.health.set("", nil)
			retry, pause = nil, lockBackoffMin
			continue
		}
		var failedTrial error
		err := h.mend(want)
		if err == nil {
			pause, failedTrial = lockBackoffMin, h.try()
		}
		if l.ctx.Err() != nil {
			return
		}
		if err != nil {
			err = withRemedy(err)
			l.logger.Warn("failed to prepare automatic unlock", "error", err, "hint", warden.HintOf(err))
			retry, pause = time.After(pause), min(2*pause, lockBackoffMax)
		}
		var warning string
		if p, isProgram := h.program.(*program.Program); isProgram {
			warning = p.Warning()
		}
		l.health.set(warning, cmp.Or(err, failedTrial))
		l.m.LockChanged()
	}
}

// settled returns the lock settings of the cluster's record. known is false until the replica has
// caught up and the key file agrees with it.
func (h *hostKeyLoop) settled() (want lock, known bool) {
	ready, c := h.m.Ready(), h.m.Store().View().Cluster()
	want, err := lockOf(clusterkeys.LockStateOf(c))
	h.i.mu.Lock()
	defer h.i.mu.Unlock()
	return want, ready && c != nil && err == nil && h.agrees(want)
}

// agrees reports whether the key file still belongs to this manager and follows want. h.i.mu is
// held.
func (h *hostKeyLoop) agrees(want lock) bool {
	file, _ := want.misses(h.i.id, h.i.recipient)
	return !file && h.i.sealer == h.sealer
}

// mend gives the key file a host key that the program can unwrap, and the identity a spare. If the
// program fails, the present host key stays, because the program may work again by the next start.
func (h *hostKeyLoop) mend(want lock) error {
	h.i.mu.Lock()
	present, spare := h.i.id.HostKey, h.i.spare
	inUse := present != nil && present != h.i.bridge
	h.i.mu.Unlock()
	if h.cfg.unlocksWith() == "" {
		return h.store(want, present, nil, nil)
	}
	if inUse && present != h.proven {
		if err := present.Check(h.program); err == nil {
			h.proven = present
			h.health.noteSuccess()
		} else if program.Final(err) {
			return err
		}
	}
	next := present
	var err error
	if !inUse || present != h.proven {
		if next, err = autolock.NewHostKey(h.program); err != nil {
			return err
		}
	}
	if spare == nil || next != present {
		if spare, err = autolock.NewHostKey(h.program); err != nil {
			return err
		}
	}
	return h.store(want, present, next, spare)
}

// store replaces the host key old by next; either may be nil. It does nothing if the key file has
// changed its lock or its host key meanwhile, because such a change leads to another check.
func (h *hostKeyLoop) store(want lock, old, next, spare *autolock.HostKey) error {
	i := h.i
	i.mu.Lock()
	defer i.mu.Unlock()
	if !h.agrees(want) || i.id.HostKey != old {
		return nil
	}
	if next != old {
		id := i.id
		if old != nil && old != i.bridge {
			var err error
			if id, err = withNewDEK(id); err != nil {
				return err
			}
		}
		id.HostKey = next
		if err := i.rewrite("sealed for the host", id, i.recipient); err != nil {
			return err
		}
		if next != nil {
			h.health.noteSuccess()
		}
		h.logger.Info("changed the host key", "auto_unlock", next != nil)
		h.kick() // The lockLoop reseals the state if the DEK is new.
	}
	h.proven, i.spare = next, spare
	return nil
}
