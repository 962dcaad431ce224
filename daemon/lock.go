package daemon

import (
	"context"
	"errors"
	"path/filepath"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/autolock"
	"warden/clusterkeys"
	"warden/internal/chans"
	"warden/manager"
)

// A manager applies a change of the cluster's lock settings in five steps:
//
//  1. It writes a key file with a new DEK and the old DEK, sealed to the cluster's recipient.
//  2. The sealer of the state starts to use the new DEK.
//  3. All state on disk is encrypted again, and scanned for records under the old DEK.
//  4. It writes a key file with only the new DEK.
//  5. The sealer forgets the old DEK.
//
// The key file is replaced atomically, and can always decrypt everything on disk. After a crash at
// any point, the next start finds the old or the new recipient and continues. A keyring with more
// than one key means that the rotation is not finished.

// lock describes how a key file should be sealed.
type lock struct {
	to              *autolock.Recipient // nil if the file is not to be encrypted
	generation, dek uint64
	auto            bool // whether the file may have a host key
}

// lockOf converts a lock state to a lock. It returns CodeInvalid in the same cases as recipientOf.
func lockOf(l *api.LockState) (lock, error) {
	to, err := recipientOf(l)
	return lock{to, l.GetGeneration(), l.GetDekGeneration(), to != nil && l.GetAutoUnlock()}, err
}

// ahead reports whether l is newer than the lock of the key file that holds id and is sealed to the
// recipient to. A lock without autolock never counts as newer than a sealed file, because only the
// cluster's record in this manager's own replica may turn encryption off.
func (l lock) ahead(id autolock.Identity, to *autolock.Recipient) bool {
	return (l.generation > id.LockGeneration || l.dek > id.DEKGeneration) && (l.to != nil || to == nil)
}

// misses compares a key file with l. file reports whether the file must be rewritten, and dek
// whether the file also needs a new DEK. A new recipient always requires a new DEK, because the old
// DEK was unencrypted or readable with another unlock key. So does a host key that is not allowed.
// A missing host key is left to hostKeyLoop. Pure.
func (l lock) misses(id autolock.Identity, to *autolock.Recipient) (file, dek bool) {
	same := (l.to == nil) == (to == nil) && (to == nil || *l.to == *to)
	dek = id.DEKGeneration != l.dek || l.to != nil && (!same || id.HostKey != nil && !l.auto)
	return dek || !same || id.LockGeneration != l.generation, dek
}

// keysMax is how many DEKs a manager accumulates while it cannot finish a rotation, for example on
// a full disk.
const keysMax = 16

// withNewDEK returns id with one more DEK and without its host key. It returns CodeTooLarge if the
// keyring has keysMax DEKs already.
func withNewDEK(id autolock.Identity) (_ autolock.Identity, err error) {
	if n := id.Keyring.Keys(); n >= keysMax {
		return id, warden.Errorf(warden.CodeTooLarge, "rotating the DEK", "%d earlier rotations have not finished", n-1)
	}
	id.HostKey = nil
	id.Keyring, err = id.Keyring.Rotate()
	return id, err
}

// relocked returns id as the key file will hold it under the lock want, with a new DEK if one is
// needed. It fails like withNewDEK. i.mu is held.
func (i *identity) relocked(id autolock.Identity, want lock) (autolock.Identity, error) {
	if _, dek := want.misses(id, i.recipient); dek {
		var err error
		if id, err = withNewDEK(id); err != nil {
			return id, err
		}
		id.HostKey = i.spare
	}
	if !want.auto {
		id.HostKey = nil
	}
	id.LockGeneration, id.DEKGeneration = want.generation, want.dek
	return id, nil
}

// errReplaced means that the node was demoted meanwhile, so its keys do not belong to the caller's
// manager any more.
var errReplaced = errors.New("the node's keys were replaced")

// sealed returns the identity and the sealer that encrypts the replicated state.
func (i *identity) sealed() (autolock.Identity, *autolock.Sealer) {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.id, i.sealer
}

// changed returns when the keys or their recipient last changed.
func (i *identity) changed() time.Time {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.held
}

// relock rewrites the key file according to want, and reports whether that was necessary. When it
// returns, the file is durable and the sealer uses the file's keys.
//
// The caller knows that want was current at the time asOf. If want has a lower generation than the
// file, relock therefore applies it only if the file has not changed since asOf.
func (i *identity) relock(s *autolock.Sealer, want lock, asOf time.Time) (bool, error) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.sealer != s {
		return false, errReplaced
	}
	if (want.generation < i.id.LockGeneration || want.dek < i.id.DEKGeneration) && i.held.After(asOf) {
		return false, nil
	}
	if file, _ := want.misses(i.id, i.recipient); !file {
		return false, nil
	}
	next, err := i.relocked(i.id, want)
	if err != nil {
		return false, err
	}
	return true, i.rewrite("sealed", next, want.to)
}

// dropKeys removes all DEKs but the primary from the key file. The caller has checked that the
// primary of the keyring named of decrypts everything on disk. If the keyring was rotated
// meanwhile, dropKeys changes nothing and returns again = true.
func (i *identity) dropKeys(s *autolock.Sealer, of *autolock.Keyring) (again bool, err error) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.sealer != s {
		return false, errReplaced
	}
	if i.id.Keyring != of {
		return true, nil
	}
	next := i.id
	if next.Keyring, err = of.OnlyPrimary(); err != nil {
		return false, err
	}
	return false, i.rewrite("cleaned", next, i.recipient)
}

// rewrite writes the key file, and then gives the file's keys to the sealer. i.mu is held.
func (i *identity) rewrite(what string, next autolock.Identity, to *autolock.Recipient) error {
	if err := autolock.WriteKeyFile(filepath.Join(i.dir, keyFile), next, to); err != nil {
		return err
	}
	at("after the key file is " + what)
	i.hold(next, to)
	at("after the sealer knows that it is " + what)
	return nil
}

// step is a test hook that is called between the steps of a rotation.
var step func(name string)

func at(name string) {
	if step != nil {
		step(name)
	}
}

// askLock asks the other managers for the current lock state before this manager starts, and
// reseals the key file if that state is newer (I9). If nobody answers, the file stays as it is
// until the replica has caught up. forbidden reports whether the newer state forbids automatic
// unlock.
func (d *Daemon) askLock(i *identity) (forbidden bool) {
	known, stale := i.known()
	if id, _ := i.now(); infoOf(known, id.NodeID) == nil {
		// The node has just joined and got the lock state with its grant. The other managers would
		// refuse the request, because the node has not had a session yet.
		return false
	}
	state := manager.AskLock(d.ctx, d.managerConfig(i), stale)
	if state == nil {
		return false
	}
	want, err := lockOf(state)
	id, sealer := i.sealed()
	if err == nil && want.ahead(id, i.recipient) {
		forbidden = !want.auto
		_, err = i.relock(sealer, want, time.Now())
	}
	if err != nil {
		d.logger.Warn("failed to apply the lock settings that another manager reported", "error", err)
		return forbidden
	}
	if id.LockGeneration < want.generation || id.DEKGeneration < want.dek {
		d.logger.Info("applied the lock settings that another manager reported", "unlock_key_id", state.KeyId, "dek_generation", state.DekGeneration)
	}
	return forbidden
}

// lockStatus reports how this manager's keys are sealed, compared with the cluster's lock settings
// in its replica.
func (n *nodeState) lockStatus(i *identity) *api.ManagerLock {
	_, m, _ := n.parts()
	i.mu.Lock()
	id, to := i.id, i.recipient
	i.mu.Unlock()
	s := &api.ManagerLock{NodeId: id.NodeID, LockState: clusterkeys.LockUnlocked, DekGeneration: id.DEKGeneration}
	if to != nil {
		s.UnlockKeyId = to.KeyID()
	}
	if id.Keyring != nil && id.Keyring.Keys() > 1 {
		s.LockState = clusterkeys.LockResealing
	}
	if m == nil || m.Store().View().Cluster() == nil {
		return s
	}
	c := m.Store().View().Cluster()
	want, err := lockOf(clusterkeys.LockStateOf(c))
	if err == nil && !m.Ready() && !want.ahead(id, to) {
		return s
	}
	switch file, dek := want.misses(id, to); {
	case err != nil || file && s.UnlockKeyId != c.UnlockKeyId:
		s.LockState = clusterkeys.LockOldKey
	case dek:
		s.LockState = clusterkeys.LockResealing
	}
	return s
}

// Intervals of a lockLoop.
const (
	// lockPoll is the polling interval until the replica is at least as new as the key file.
	lockPoll       = 200 * time.Millisecond
	lockBackoffMin = time.Second
	lockBackoffMax = time.Minute
)

// lockLoop applies the lock settings in the cluster's record to the keys of one running manager.
type lockLoop struct {
	env
	health *programHealth
	m      *manager.Manager
	i      *identity
	sealer *autolock.Sealer
	cancel context.CancelFunc
	ctx    context.Context
	wake   chan struct{} // capacity 1

	caughtUp func(since time.Time) bool // Manager.CaughtUpSince

	done chan struct{} // closed when run has returned
	last outcome       // of the last attempt
}

func newLockLoop(e env, health *programHealth, m *manager.Manager, i *identity, s *autolock.Sealer) *lockLoop {
	loop := &lockLoop{env: e, health: health, m: m, i: i, sealer: s,
		wake: make(chan struct{}, 1), done: make(chan struct{}), caughtUp: m.CaughtUpSince}
	loop.ctx, loop.cancel = context.WithCancel(context.Background())
	return loop
}

// kick wakes run, which then checks the lock settings again.
func (l *lockLoop) kick() { chans.Notify(l.wake) }

// end stops run and waits until it has returned.
func (l *lockLoop) end() {
	l.cancel()
	<-l.done
}

// trouble returns why the last attempt to apply the lock settings failed, or "" if it succeeded.
func (l *lockLoop) trouble() string {
	err := l.last.get()
	if err == nil {
		return ""
	}
	return "this manager could not apply the cluster's lock settings and tries again: " + err.Error()
}

// run applies every change of the cluster's record until end is called or the manager stops. A
// failed attempt leaves the keys as they are, and is retried with backoff.
func (l *lockLoop) run() {
	defer close(l.done)
	w := l.m.Store().Watch(api.Kind_KIND_CLUSTER)
	defer w.Close()
	var watching sync.WaitGroup
	defer watching.Wait()
	defer l.cancel()
	watching.Go(func() {
		for {
			if _, err := w.Next(l.ctx); err != nil {
				return
			}
			l.kick()
		}
	})
	followed := make(chan struct{}, 1)
	watching.Go(func() { l.keepHostKey(followed) })
	backoff := lockBackoffMin
	for {
		before := l.node.lockStatus(l.i)
		ready := l.m.Ready()
		err := l.follow(ready)
		if errors.Is(err, errReplaced) || l.ctx.Err() != nil {
			return
		}
		l.last.set(err)
		if !proto.Equal(l.node.lockStatus(l.i), before) {
			l.m.LockChanged()
		}
		chans.Notify(followed)
		var again <-chan time.Time
		switch {
		case err != nil:
			l.logger.Warn("failed to apply the cluster's lock settings", "error", err, "retry_within", backoff)
			again, backoff = time.After(backoff), min(2*backoff, lockBackoffMax)
		case !ready || !l.caughtUp(l.i.changed()):
			again = time.After(lockPoll)
		default:
			backoff = lockBackoffMin
		}
		select {
		case <-l.ctx.Done():
			return
		case <-l.m.Done():
			return
		case <-l.wake:
		case <-again:
		}
	}
}

// follow applies the lock settings in the cluster's record to the keys, and repeats if another
// rotation happens meanwhile.
//
// It uses the record only if ready is set, which means that the replica has caught up with a leader
// since it started. The record may look older than the key file, because a renewal can deliver a
// lock state before the replica has it. Such a record is applied only if the replica has caught up
// since the key file last changed.
func (l *lockLoop) follow(ready bool) error {
	for again := true; again && l.ctx.Err() == nil; {
		again = false
		id, _ := l.i.sealed()
		var asOf time.Time
		if since := l.i.changed(); l.caughtUp(since) { // Check this before reading the record.
			asOf = since
		}
		if c := l.m.Store().View().Cluster(); ready && c != nil && (id.Keyring == nil || id.Keyring.Keys() < keysMax) {
			want, err := lockOf(clusterkeys.LockStateOf(c))
			if err != nil {
				return err
			}
			changed, err := l.i.relock(l.sealer, want, asOf)
			if err != nil {
				return err
			}
			l.dir.keepShares(c.UnlockShares)
			if changed {
				l.logger.Info("applied the cluster's lock settings", "autolock", c.Autolock, "unlock_key_id", c.UnlockKeyId,
					"lock_generation", c.LockGeneration, "dek_generation", c.DekGeneration)
				l.m.LockChanged()
			}
		}
		id, sealer := l.i.sealed()
		if sealer != l.sealer {
			return errReplaced
		}
		if id.Keyring.Keys() == 1 {
			return nil
		}
		start := time.Now()
		at("before the state is resealed")
		if err := l.m.Store().Reseal(l.ctx); err != nil {
			if now, _ := l.i.sealed(); now.Keyring != id.Keyring && warden.CodeOf(err) == warden.CodeConflict {
				again = true // A renewal with a newer lock state has rotated the DEK meanwhile.
				continue
			}
			return err
		}
		at("after the state is resealed")
		// Reseal normally scans the disk itself. This check covers stores where it cannot.
		if n, err := l.m.Store().Stale(); err != nil || n > 0 {
			return warden.Recode(warden.CodeConflict, "resealing the state", errors.Join(err, warden.Errorf(warden.CodeConflict, "", "%d records are still encrypted with an older data key", n)))
		}
		var err error
		if again, err = l.i.dropKeys(l.sealer, id.Keyring); err != nil {
			return err
		}
		if !again {
			l.logger.Info("encrypted the state with the new data key", "dek_generation", id.DEKGeneration, "took", time.Since(start))
			again = ready // The record may have changed meanwhile.
		}
	}
	return nil
}
