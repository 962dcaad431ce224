package daemon

import (
	"cmp"
	"context"
	"sync"
	"time"

	"warden"
	"warden/agent"
	"warden/api"
	"warden/autolock"
	"warden/ca"
	"warden/internal/chans"
	"warden/internal/durable"
	"warden/internal/keys/tpm"
	"warden/internal/sensitive"
)

// The values of Config.Seal. With an empty value, a worker's key file stays as it is.
const (
	SealTPM = "tpm"
	SealOff = "off"
)

const (
	// openPatience is how long a start waits for the TPM. After that the worker starts locked.
	openPatience = 3 * time.Second
	// clearFileLook is how often a sealed node checks whether a clear file of zone keys is gone.
	clearFileLook = 5 * time.Second
)

func (c Config) tpm(ctx context.Context) tpm.Device { return tpm.New(ctx, c.TPMDevice) }

// newWorkerKey returns the host key for the key file of a new worker, or nil if that file is to be
// clear. The TPM has opened the key once.
func (c Config) newWorkerKey(ctx context.Context) (*autolock.HostKey, error) {
	if c.Seal != SealTPM {
		return nil, nil
	}
	key, err := autolock.NewHostKey(c.tpm(ctx))
	if err != nil {
		return nil, warden.Hint(warden.Wrap("sealing the node's key", err),
			warden.HintOf(err)+". To store the key in clear instead, set WARDEN_SEAL=off and restart the daemon")
	}
	return key, nil
}

// hostSeal seals the key file of a worker to the host's TPM, and opens that file at a start. A
// manager's key file follows the cluster's lock instead.
//
// A worker writes its key file with only the public half of its host key. So renewals never wait
// for the TPM, and a failure of the TPM never leads to a clear file.
type hostSeal struct {
	env
	op *sync.Mutex // Daemon.op
	// Daemon.start
	start func(id autolock.Identity, to *autolock.Recipient, automatic bool) error
	wake  chan struct{} // capacity 1

	tried    time.Time // when the TPM last opened the host key; only load and then run use it
	last     outcome   // of the last check
	demotion outcome   // of the last call of keyForDemotion
	clear    clearKeys
}

// kick makes run check the key file at once.
func (s *hostSeal) kick() { chans.Notify(s.wake) }

// keyForDemotion returns newWorkerKey if a leaf for this role makes the manager a worker, and nil
// otherwise.
func (s *hostSeal) keyForDemotion(ctx context.Context, i *identity, role api.Role) (key *autolock.HostKey, err error) {
	if id, _ := i.now(); id.Role == ca.RoleManager && role == api.Role_ROLE_WORKER {
		key, err = s.cfg.newWorkerKey(ctx)
	}
	s.demotion.note(warden.Wrap("becoming a worker", err), s.logger, "cannot become a worker yet")
	return key, err
}

// openAtStart opens a sealed worker's key file, unless the TPM fails or is slow.
func (s *hostSeal) openAtStart(ctx context.Context, kf *autolock.KeyFile) (id autolock.Identity, ok bool) {
	ctx, cancel := context.WithTimeout(ctx, openPatience)
	defer cancel()
	id, err := kf.UnlockWith(s.cfg.tpm(ctx))
	if err != nil {
		s.last.note(cannotOpen(err), s.logger, "failed to open the sealed key file")
		return id, false
	}
	s.tried = time.Now()
	return id, true
}

// run keeps a worker's key file as Config.Seal asks, until ctx ends. It retries quickly, because a
// box has no password whose failures could lock a TPM.
func (s *hostSeal) run(ctx context.Context) {
	for pause := lockBackoffMin; ; {
		err := s.check(ctx)
		if ctx.Err() != nil {
			return
		}
		if warden.HintOf(err) == "" {
			err = warden.Hint(err, "remove the cause: the node tries again within a minute")
		}
		s.last.note(err, s.logger, "the seal of the key file fails")
		if err == nil {
			s.rest(ctx, trialEvery)
			pause = lockBackoffMin
		} else {
			s.rest(ctx, min(pause, trialEvery))
			pause = min(2*pause, lockBackoffMax)
		}
	}
}

// rest returns after the pause, after a kick, or when ctx ends. Meanwhile it watches a clear file
// of zone keys, if one is left.
func (s *hostSeal) rest(ctx context.Context, pause time.Duration) {
	for end := time.After(pause); ; {
		var look <-chan time.Time
		if isLeft := s.clear.look(ctx, s.env); isLeft {
			look = time.After(clearFileLook)
		}
		select {
		case <-look:
			continue
		case <-end:
		case <-s.wake:
		case <-ctx.Done():
		}
		return
	}
}

// check opens the key file if it is locked, and then seals, unseals or tries it.
func (s *hostSeal) check(ctx context.Context) error {
	if kf := s.node.now().lockedWorker(); kf != nil {
		if err := s.open(ctx, kf); err != nil {
			return cannotOpen(err)
		}
	}
	i := s.node.now().identity
	if i == nil {
		return nil
	}
	switch id, _ := i.now(); {
	case id.Role != ca.RoleWorker:
		return nil
	case id.HostKey == nil:
		key, err := s.cfg.newWorkerKey(ctx)
		if key == nil {
			return err
		}
		s.tried = time.Now()
		return warden.Wrap("sealing the node's key", s.store(i, key))
	case s.cfg.Seal == SealOff:
		return warden.Wrap("storing the node's key in clear", s.store(i, nil))
	default:
		if err := s.store(i, id.HostKey); err != nil {
			return err
		}
		return s.try(ctx, id)
	}
}

// open starts a locked worker. It holds no lock while it waits for the TPM.
func (s *hostSeal) open(ctx context.Context, kf *autolock.KeyFile) error {
	id, err := kf.UnlockWith(s.cfg.tpm(ctx))
	s.op.Lock()
	defer s.op.Unlock()
	hasLeft := s.node.now().locked != kf
	if err == nil && !hasLeft && ctx.Err() == nil {
		if err = s.start(id, nil, false); err == nil {
			s.tried = time.Now()
			s.logger.Info("opened the sealed key file")
			return nil
		}
	}
	id.Key.Wipe()
	id.ZoneKeys.Wipe()
	if hasLeft {
		return nil
	}
	return err
}

// try has the TPM open the host key if a trial is due, so that a failure shows before a start needs
// the TPM.
func (s *hostSeal) try(ctx context.Context, id autolock.Identity) error {
	if time.Since(s.tried) < trialEvery {
		return nil
	}
	if err := id.HostKey.Check(s.cfg.tpm(ctx)); err != nil {
		return warden.Hint(warden.Wrap("this worker would stay locked after a restart", err), orReplace(err))
	}
	s.tried = time.Now()
	return nil
}

func cannotOpen(err error) error {
	return warden.Hint(warden.Wrap("this worker cannot open its keys, and keeps trying", err), orReplace(err))
}

// orReplace returns the hint of err, followed by the way back from a TPM that is lost.
func orReplace(err error) string {
	return cmp.Or(warden.HintOf(err), "remove the cause") + ". If the TPM is lost for good, run `wardenctl swarm leave --force` here, " +
		"which stops this node's tasks and deletes its keys, but keeps its volumes. Join again, and confirm the volumes " +
		"before you remove the former node. `wardenctl status` on a manager says how to confirm them"
}

// store gives a worker's key file this host key, or makes the file clear if key is nil. It does
// nothing if the node has left or was promoted meanwhile.
//
// A sealed file has the zone keys, and a clear one needs zoneKeyFile. That file is therefore
// written first and removed last, and a crash at any point loses no key.
func (s *hostSeal) store(i *identity, key *autolock.HostKey) error {
	s.op.Lock()
	defer s.op.Unlock()
	i.mu.Lock()
	defer i.mu.Unlock()
	if s.node.now().identity != i || i.id.Role != ca.RoleWorker {
		return nil
	}
	if key == nil {
		return s.unseal(i)
	}
	if i.id.HostKey == nil {
		if err := s.seal(i, key); err != nil {
			return err
		}
	}
	if i.ledger == nil {
		return nil
	}
	return durable.RemoveFile(s.dir.file(zoneKeyFile))
}

// seal seals a clear key file. i.mu is held.
func (s *hostSeal) seal(i *identity, key *autolock.HostKey) error {
	next := i.id
	next.HostKey, next.KeyWasClear = key, true
	if i.ledger != nil {
		if err := s.dir.noteClearKeys(i.ledger.Keys().IDs()...); err != nil {
			return err
		}
		next.ZoneKeys = sensitive.New(i.ledger.Keys().Encode())
	}
	if err := i.rewriteWorker(next); err != nil {
		return err
	}
	s.logger.Info("sealed the key file to the TPM")
	return nil
}

// unseal makes a sealed key file clear. It first marks the key as clear, because a crash can leave
// the key in a temporary file while the key file stays sealed. i.mu is held.
func (s *hostSeal) unseal(i *identity) error {
	next := i.id
	next.KeyWasClear = true
	if err := i.rewrite("marked as clear", next, nil); err != nil {
		return err
	}
	if i.ledger != nil {
		if err := s.dir.writeZoneKeys(i.ledger.Keys()); err != nil {
			return err
		}
	}
	next.HostKey, next.KeyWasClear, next.ZoneKeys = nil, false, sensitive.Bytes{}
	if err := i.rewriteWorker(next); err != nil {
		return err
	}
	s.logger.Warn("stored the node's keys in clear")
	return nil
}

// rewriteWorker writes a worker's key file, and wipes the zone keys of the former file. i.mu is
// held.
func (i *identity) rewriteWorker(next autolock.Identity) error {
	former := i.id.ZoneKeys
	if err := i.rewrite("written for the worker", next, nil); err != nil {
		return err
	}
	former.Wipe()
	return nil
}

// failure returns why the key file is not as Config.Seal asks, or why it may not open again, or
// nil.
func (s *hostSeal) failure() error { return cmp.Or(s.demotion.get(), s.last.get()) }

// describe returns what the node says about its seal, or nil if it has none and needs none.
func (s *hostSeal) describe(i *identity) *api.KeySeal {
	if i == nil {
		return nil
	}
	id, _ := i.now()
	if !id.IsSealedWorker() && s.cfg.Seal != SealTPM {
		return nil
	}
	usesProgram := id.Role == ca.RoleManager && s.cfg.UnlockProgram != ""
	seal := &api.KeySeal{Sealed: id.HostKey != nil && !usesProgram, KeyWasClear: id.KeyWasClear}
	if err := s.failure(); err != nil {
		seal.Failure = agent.OneLine(err.Error())
	}
	if seal.Sealed && i.ledger != nil {
		seal.ClearZoneKey, seal.ClearKeyFile = s.clear.report(i.ledger)
	}
	return seal
}

// notes names the keys of this sealed worker that were on its disk in clear. A manager has the same
// facts as findings.
func (s *hostSeal) notes(i *identity) (notes []string) {
	seal := s.describe(i)
	if seal.GetKeyWasClear() {
		notes = append(notes, "older copies of its disk have its key in clear, until a manager of this version renews its certificate")
	}
	if id := seal.GetClearZoneKey(); id != "" {
		notes = append(notes, "older copies of its disk have zone key "+id+" in clear: seal all nodes of the zone, and then see `wardenctl zone rotate-key --help`")
	}
	if path := seal.GetClearKeyFile(); path != "" {
		notes = append(notes, path+" has zone keys in clear: check that an owner of the zone has a copy, and then delete the file")
	}
	return notes
}
