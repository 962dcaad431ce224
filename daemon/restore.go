package daemon

import (
	"cmp"
	"context"
	"log/slog"
	"os"
	"sync/atomic"
	"time"

	"warden"
	"warden/api"
	"warden/autolock"
	"warden/backup"
	"warden/ca"
	"warden/internal/durable"
	"warden/manager"
	"warden/peers"
	"warden/restore"
	"warden/store"
)

// restoringFile exists while a restore writes. Until the key file exists, the folders identityDir
// and raftDir then hold nothing but the restore's own files. Unlike unfinishedFile, this file does
// not make the daemon stop the host's tasks.
const restoringFile = "restoring"

// Restoration holds the settings of `warden restore`.
type Restoration struct {
	StateDir string
	// Listen and Advertise are the values that the daemon will run with; see Config.
	Listen, Advertise string
	// As names the manager whose place this host takes. It may be empty; see restore.Successor.
	As    string
	Later restore.Later
	Lock  restore.Lock
	// DryRun makes Restore report what it would do. The state directory may then be in use.
	DryRun bool
	Logger *slog.Logger
}

const restoreOp = "restoring the cluster"

func (r Restoration) addresses() addresses {
	return addresses{listenFlag: r.Listen, advertise: r.Advertise, chosen: new(atomic.Pointer[string]), logger: r.Logger}
}

// Check returns those errors of Restore that do not depend on the backup.
func (r Restoration) Check(ctx context.Context) error {
	if dir := (stateDir{r.StateDir, r.Logger}); !r.DryRun && dir.has(lockFile) {
		unlock, err := dir.claim()
		if err != nil {
			return warden.Wrap(restoreOp, err)
		}
		unlock()
	}
	_, err := r.addresses().first(ctx, "")
	return warden.Wrap(restoreOp, err)
}

// Restore makes this host the only manager of the cluster in a backup. It writes the key file last,
// so after a crash the host is either that manager or what it was before.
//
// Restore calls announce before it writes the state, and also in a dry run. The caller shows the
// unlock key there, because a kill could otherwise leave a manager that nobody can unlock.
//
// Errors: CodeInitialized if the host is a node; CodeInUse if a daemon runs on the state directory
// or a manager of the backup answers; those of announce and of package restore.
func (r Restoration) Restore(ctx context.Context, file *backup.File, announce func(restore.Report) error) (_ restore.Report, err error) {
	defer func() { err = warden.Wrap(restoreOp, err) }()
	old := file.State.View()
	seed, id, report, err := r.prepare(ctx, file)
	if err != nil {
		return report, err
	}
	defer id.Key.Wipe()
	dir := stateDir{r.StateDir, r.Logger}
	err = cmp.Or(manager.CheckLost(ctx, old), dir.checkVacant(), ctx.Err())
	if r.DryRun {
		if err != nil {
			report.Warnings = append(report.Warnings, "the restore would be refused, because "+err.Error())
		}
		return report, announce(report)
	}
	if err != nil {
		return report, err
	}
	if err := durable.MkdirPrivate(dir.path); err != nil {
		return report, err
	}
	unlock, err := dir.claim()
	if err != nil {
		return report, err
	}
	defer unlock()
	if err := announce(report); err != nil {
		return report, err
	}
	err = dir.writeRestored(r.addresses(), seed, file, id, r.Lock.Recipient)
	return report, cmp.Or(err, dir.settleRestore())
}

// prepare makes the state and the keys of the new manager in memory.
func (r Restoration) prepare(ctx context.Context, file *backup.File) (seed *store.Seed, id autolock.Identity, report restore.Report, err error) {
	in := restore.Input{State: file.State, AuditStart: file.AuditStart, Later: r.Later, Lock: r.Lock, Now: time.Now()}
	in.Certify = func(authority *ca.Authority, n *api.Node, ttl time.Duration, at time.Time) (err error) {
		id, err = firstLeaf(authority, n, ttl, at)
		return err
	}
	if in.Address, err = r.addresses().first(ctx, ""); err != nil {
		return nil, id, report, err
	}
	if in.Manager, err = restore.Successor(file.State.View(), r.Later, r.As, in.Address, Config{}.hostname()); err != nil {
		return nil, id, report, err
	}
	if seed, report, err = restore.Prepare(ctx, in); err != nil {
		return nil, id, report, err
	}
	c := seed.View().Cluster()
	id.ClusterID, id.LockGeneration, id.DEKGeneration = c.Id, c.LockGeneration, c.DekGeneration
	id.Keyring, err = autolock.NewKeyring()
	return seed, id, report, err
}

// claim locks the state directory for a restore. The directory may hold tasks and volumes, but no
// keys and no replicated state.
func (s stateDir) claim() (unlock func(), err error) {
	if unlock, err = lockDir(s.file(lockFile)); err != nil {
		return nil, err
	}
	if err := cmp.Or(s.settleRestore(), s.checkVacant()); err != nil {
		unlock()
		return nil, err
	}
	return unlock, nil
}

// checkVacant returns CodeInitialized if the directory has the keys or the state of a node, and
// CodeDenied if the host is guarded.
func (s stateDir) checkVacant() error {
	if err := s.checkUnguarded(); err != nil {
		return err
	}
	if s.has(restoringFile) && !s.has(keyFile) {
		return nil
	}
	for _, name := range []string{identityDir, raftDir} {
		if files, _ := os.ReadDir(s.file(name)); len(files) > 0 {
			return warden.Hint(warden.Errorf(warden.CodeInitialized, "", "%s is not empty: this host is or was a node", s.file(name)),
				"restore on another host. If this is a manager whose state is damaged, first move the folders "+s.file(identityDir)+" and "+s.file(raftDir)+" away")
		}
	}
	return nil
}

func (s stateDir) writeRestored(host addresses, seed *store.Seed, file *backup.File, id autolock.Identity, to *autolock.Recipient) error {
	if err := durable.WriteFile(s.file(restoringFile), nil, 0o600); err != nil {
		return err
	}
	if err := durable.MkdirPrivate(s.file(raftDir)); err != nil {
		return err
	}
	cfg := manager.Config{ClusterID: id.ClusterID, NodeID: id.NodeID, Dir: s.file(raftDir), Sealer: id.Keyring, Logger: s.logger}
	if err := manager.Restore(cfg, seed, file.Records); err != nil {
		return err
	}
	if err := cmp.Or(writeManagers(s.path, peers.List(seed.View())), host.keep(s.path)); err != nil {
		return err
	}
	s.keepShares(seed.View().Cluster().UnlockShares)
	return writeIdentity(s.path, id, to)
}

// settleRestore removes restoringFile. If the restore has not got as far as the key file, it first
// removes what the restore has written.
func (s stateDir) settleRestore() error {
	if !s.has(restoringFile) {
		return nil
	}
	names := []string{restoringFile}
	if !s.has(keyFile) {
		names = []string{identityDir, raftDir, restoringFile}
	}
	for _, name := range names {
		if err := durable.RemoveAll(s.file(name)); err != nil {
			return warden.Wrap("cleaning up after a restore", err)
		}
	}
	return nil
}
