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

// Recovery is what `warden recover` is told.
type Recovery struct {
	StateDir  string
	DryRun    bool                                                             // look, and change nothing
	UnlockKey func(ctx context.Context, keyID string) (sensitive.Bytes, error) // asked where the manager is locked
	Logger    *slog.Logger
}

// Recovered is what it found and did.
type Recovered = manager.Recovered

// errDryRun ends a recovery before it changes anything.
var errDryRun = errors.New("this is a dry run")

// Recover makes the stopped manager in the state directory the only one of its cluster. See manager.Recover. Errors: CodeInUse where its
// daemon runs, or another manager; CodeUninitialized and CodeNotManager where there is no manager; those of the key file and of the state.
func Recover(ctx context.Context, r Recovery) (Recovered, error) {
	const op = "recovering the cluster"
	var none Recovered
	path := filepath.Join(r.StateDir, keyFile)
	kf, err := autolock.ReadKeyFile(path) // before the lock, whose file would be made in a place that is none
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
	if kf, err = autolock.ReadKeyFile(path); err != nil { // the daemon may have written it until now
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
	done, err := manager.Recover(ctx, manager.Config{
		ClusterID: id.ClusterID, NodeID: id.NodeID, Dir: filepath.Join(r.StateDir, raftDir), Root: i.ownRoot, Sealer: sealer, Certificate: i.certificate, Logger: r.Logger,
	}, func(found Recovered) error {
		if r.DryRun {
			return errDryRun
		}
		// First: of the old managers the next start must not ask even one how to seal its keys.
		return writeManagers(r.StateDir, &api.ManagerList{Index: found.Index, Managers: []*api.ManagerInfo{found.Self}})
	})
	if errors.Is(err, errDryRun) {
		err = nil
	}
	return done, warden.Wrap(op, dir.advise(err))
}

// open returns what the key file holds.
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
