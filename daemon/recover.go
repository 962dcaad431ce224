package daemon

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"path/filepath"

	"warden"
	"warden/api"
	"warden/autolock"
	"warden/ca"
	"warden/internal/sensitive"
	"warden/manager"
)

// Recovery holds the settings of `warden recover`.
type Recovery struct {
	StateDir string
	// DryRun makes Recover report what it would do, and change nothing.
	DryRun bool
	// WaitForLostVolumes makes the tasks that lose a volume wait instead of starting empty.
	WaitForLostVolumes bool
	// UnlockKey is called for the unlock key if the manager is locked.
	UnlockKey func(ctx context.Context, keyID string) (sensitive.Bytes, error)
	Logger    *slog.Logger
}

// Recovered describes what a recovery found and did.
type Recovered = manager.Recovered

// errDryRun ends a recovery before it changes anything.
var errDryRun = errors.New("this is a dry run")

// Recover makes the stopped manager in the state directory the only manager of its cluster. See
// manager.Recover.
//
// It returns CodeInUse if this manager's daemon or another manager is running, and
// CodeUninitialized or CodeNotManager if the directory does not belong to a manager. It also fails
// if the key file or the state cannot be read.
func Recover(ctx context.Context, r Recovery) (Recovered, error) {
	const op = "recovering the cluster"
	var none Recovered
	path := filepath.Join(r.StateDir, keyFile)
	// Read the key file before locking, so that no lock file is created in a wrong directory.
	kf, err := autolock.ReadKeyFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return none, warden.Hint(warden.Errorf(warden.CodeUninitialized, op, "%s belongs to no cluster", r.StateDir), "name the manager's state directory with --state-dir")
	}
	dir := stateDir{r.StateDir, r.Logger}
	if err != nil {
		return none, dir.advise(err)
	}
	if kf.Role != ca.RoleManager {
		return none, warden.Hint(warden.Errorf(warden.CodeNotManager, op, "this node is a worker and has no copy of the state"), "run this on a manager")
	}
	unlock, err := lockDir(filepath.Join(r.StateDir, lockFile))
	if err != nil {
		return none, warden.Wrap(op, err)
	}
	defer unlock()
	// Read the file again, because the daemon may have changed it before the lock was taken.
	if kf, err = autolock.ReadKeyFile(path); err != nil {
		return none, err
	}
	if err := dir.checkLog(); err != nil {
		return none, err
	}
	id, err := r.open(ctx, kf)
	if err != nil {
		return none, err
	}
	i, err := openIdentity(r.StateDir, id, kf.Recipient())
	if err != nil {
		return none, err
	}
	_, sealer := i.sealed()
	run := manager.Recover
	if r.WaitForLostVolumes {
		run = manager.RecoverWaiting
	}
	done, err := run(ctx, manager.Config{
		ClusterID: id.ClusterID, NodeID: id.NodeID, Dir: filepath.Join(r.StateDir, raftDir), Root: i.ownRoot, Sealer: sealer, Certificate: i.certificate, Logger: r.Logger,
	}, func(found Recovered) error {
		if r.DryRun {
			return errDryRun
		}
		// Replace the list of managers before the state changes, so that the next start never asks
		// a removed manager how to seal its keys.
		return writeManagers(r.StateDir, &api.ManagerList{Index: found.Index, Managers: []*api.ManagerInfo{found.Self}})
	})
	if errors.Is(err, errDryRun) {
		err = nil
	}
	return done, warden.Wrap(op, dir.advise(err))
}

// open returns the identity in the key file, and asks for the unlock key if the file is locked.
func (r Recovery) open(ctx context.Context, kf *autolock.KeyFile) (autolock.Identity, error) {
	if !kf.Locked {
		return kf.Identity()
	}
	text, err := r.UnlockKey(ctx, kf.KeyID)
	if err != nil {
		return autolock.Identity{}, err
	}
	defer text.Wipe()
	var key autolock.UnlockKey
	if err := text.Use(func(b []byte) (err error) { key, err = autolock.ParseUnlockKey(b); return err }); err != nil {
		return autolock.Identity{}, err
	}
	defer key.Wipe()
	return kf.Unlock(key)
}
