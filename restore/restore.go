// Package restore turns the state of a backup into the state of a cluster that has one new manager.
//
// A backup is always outdated. It knows nodes that were removed since, and keys that were replaced.
// [Prepare] therefore takes away whatever lets somebody in, and holds the cluster until an admin
// has checked it. [ReadLater] reads an export of the audit log, from which Prepare repeats the
// removals and the changes of nodes' keys.
//
// The package writes no file: it applies ordinary commands to the backup's state in memory. Package
// backup reads the backup, and package daemon stores the result as one snapshot. The field
// Cluster.restore.held then stops all assignments.
//
// Invariants of the result:
//   - No node but the new manager is approved. No token and no key of an operator is valid.
//   - An export only takes rights away, except that it names the newest key and zone of each node.
//   - Each known host that may run a task which the backup lacks has a mark; see api.Strays.
//   - Every change has passed the rules of the store, and has a record in the audit log.
package restore

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"time"

	"warden"
	"warden/api"
	"warden/audit"
	"warden/autolock"
	"warden/ca"
	"warden/clusterkeys"
	"warden/identity"
	"warden/store"
)

// action names the commands of a restore in the audit log, except for the repeated removals.
const action = "restore cluster"

// Input holds the arguments of Prepare.
type Input struct {
	State      *store.State // of the backup; Prepare changes it
	AuditStart audit.Tree   // the tree before the backup's first audit record
	Later      Later
	// Manager is the manager whose place the new one takes; see Successor.
	Manager *api.Node
	Address string // where nodes reach the new manager
	Lock    Lock
	// Certify makes the new manager's key, and records the key and its leaf in the node.
	Certify func(authority *ca.Authority, self *api.Node, ttl time.Duration, at time.Time) error
	Now     time.Time
}

// Lock holds the public parts of the new unlock key. It must not be empty if NeedsUnlockKey.
type Lock struct {
	Recipient *autolock.Recipient
	Shares    *api.KeyShares // nil if the key is not split
}

// Report tells the operator what a restore does. Its texts can come from nodes and users, so the
// caller must escape them.
type Report struct {
	Self       *api.Node
	Moved      bool          // whether the manager has another address than in the backup
	Waiting    int           // the number of nodes that need an approval
	Operators  int           // the number of operators who need a new invitation
	Guarded    []GuardedZone // the zones that need a push, sorted by name
	LeftBehind []*api.Node   // the nodes whose hosts must join again
	Repeated   []string      // the changes after the backup that the restore has made again
	Lost       []string      // the other changes after the backup
	Warnings   []string
}

// restorer is the state of Prepare.
type restorer struct {
	Input
	Report
	backup *store.View
	seed   *store.Seed
}

// Prepare returns the restored state, which is not stored yet. Errors: CodeClock if in.Now is
// before the backup's last change; a refusal of the store's rules.
func Prepare(ctx context.Context, in Input) (*store.Seed, Report, error) {
	r := &restorer{Input: in, backup: in.State.View()}
	if err := r.backup.CheckTime(in.Now); err != nil {
		return nil, Report{}, warden.Hint(err, "correct the clock of this host. If the cluster's clocks were ahead at the time of the backup, use an older backup")
	}
	var err error
	if r.seed, err = store.NewSeed(in.State, in.AuditStart, store.System("restore", in.Manager.Id), in.Now); err != nil {
		return nil, Report{}, err
	}
	for _, step := range []func() error{r.raiseVersion, r.revokeTokens, r.suspendNodes, r.repeatThefts, r.markNewcomers,
		r.stopUnstarted, r.takeFingerprints, r.repeatRemovals, r.repeatExposures, r.repeatIssuerRemovals, r.lockOperatorsOut,
		r.requestRounds, r.exposeCompanyCA, func() error { return r.takeOver(ctx) }} {
		if err := step(); err != nil {
			return nil, Report{}, err
		}
	}
	r.listGuarded()
	r.listLosses()
	r.warn()
	r.warnOfStrays()
	return r.seed, r.Report, nil
}

// NeedsUnlockKey reports whether autolock was on at the time of the backup or at the end of the
// export.
func NeedsUnlockKey(backup *store.View, later Later) bool {
	c := backup.Cluster()
	return c.Autolock || later.of(api.Kind_KIND_CLUSTER, c.Id).value("autolock") != ""
}

// Split returns how the newest known unlock key was split, or zeros if that key was whole.
func Split(backup *store.View, later Later) (shares, threshold int) {
	c := backup.Cluster()
	f := later.of(api.Kind_KIND_CLUSTER, c.Id)
	if f.value("autolock") == "" {
		return len(c.UnlockShares.GetDigests()), int(c.UnlockShares.GetThreshold())
	}
	shares, _ = strconv.Atoi(f.value("unlock_shares"))
	threshold, _ = strconv.Atoi(f.value("unlock_threshold"))
	return shares, threshold
}

// raiseVersion moves a backup of an older release to the rules of the only manager.
func (r *restorer) raiseVersion() error {
	c := api.Clone(r.seed.View().Cluster())
	if c.ApplyVersion >= warden.ApplyVersion {
		return nil
	}
	c.ApplyVersion = warden.ApplyVersion
	if err := clusterkeys.CompleteRecord(c); err != nil {
		return err
	}
	return r.seed.Apply("raise apply version", store.Put(c, c.Meta.Version))
}

func (r *restorer) revokeTokens() error {
	return r.applyAll(store.RevokeTokens(r.seed.View(), r.Now.UnixNano(), func(*api.Token) bool { return true }))
}

// requestRounds makes each maker run after the resume, because the outside system may have got
// newer values since the backup.
func (r *restorer) requestRounds() error {
	var ops []*api.Operation
	for _, s := range r.seed.View().ServicesWithRounds() {
		if s.Spec.Task.Makes != nil {
			request := &api.RequestRound{ServiceId: s.Id, Cause: api.RoundCause_ROUND_CAUSE_RESTORE}
			ops = append(ops, &api.Operation{Of: &api.Operation_RequestRound{RequestRound: request}})
		}
	}
	return r.applyAll(ops)
}

// applyAll applies independent operations in as few commands as their sizes allow.
func (r *restorer) applyAll(ops []*api.Operation) error {
	for _, some := range store.Batches(ops) {
		if err := r.seed.Apply(action, some...); err != nil {
			return err
		}
	}
	return nil
}

// takeOver holds the cluster, replaces its keys, and makes Input.Manager the new manager. It is the
// last step, so that the new keys count as newer than every tombstone.
func (r *restorer) takeOver(ctx context.Context) error {
	v := r.seed.View()
	c := api.Clone(v.Cluster())
	// Nodes that have waited since an earlier restore may have been removed before that one.
	exported := !r.Later.Signed.IsZero() &&
		(c.Restore.GetExported() || !slices.ContainsFunc(r.backup.Nodes(), (*api.Node).GetRestored))
	// A cluster that is still held keeps the KnownNs of its first restore.
	if !v.Held() {
		c.Restore = &api.Restore{Held: true, KnownNs: cmp.Or(r.Later.lastNs, r.backup.Time())}
	}
	outdated := r.outdatedFiles()
	c.Restore.Outdated, c.Restore.Exported = outdated[:min(len(outdated), outdatedMax)], exported
	c.AuditEpoch, c.RotatedIndex = max(c.AuditEpoch, r.Later.epoch), max(c.RotatedIndex, v.ManagerEvicted())
	c.LockGeneration++
	c.DekGeneration++
	if to := r.Lock.Recipient; to != nil {
		c.Autolock, c.UnlockRecipient, c.UnlockKeyId, c.UnlockShares = true, to[:], to.KeyID(), r.Lock.Shares
	}
	r.repeatSettings(c)
	authority, kept, err := clusterkeys.ReplaceRestored(ctx, c, r.Now)
	if err != nil {
		return err
	}
	if kept != nil {
		r.warnOfIssuer(c, kept)
	}
	// The workload CA of the backup may have been retired since, so it is not trusted even briefly.
	if c.WorkloadCa != nil {
		if err := identity.Create(c, v.Index(), r.Now); err != nil {
			return err
		}
		r.Warnings = append(r.Warnings, "the workload CA is new. Before the resume, give the output of `wardenctl identity bundle` to every outside program that trusts the cluster's tasks. "+
			"Each host with a certificate from `wardenctl identity issue` needs a new one")
	}
	if len(c.WorkloadCa.TokenKeys()) > 0 {
		r.Warnings = append(r.Warnings, "the key for the tasks' tokens is new. Replace each copy of the keys with the files of `wardenctl identity publish`")
	}
	self, err := r.certifySelf(authority, c)
	if err != nil {
		return err
	}
	r.Self = self
	return r.seed.Apply(action, store.Put(c, c.Meta.Version), store.Put(self, self.Meta.Version))
}

// repeatSettings repeats those changes of the cluster's record that keep somebody from reading the
// new manager's disk or its backups.
func (r *restorer) repeatSettings(c *api.Cluster) {
	f := r.Later.of(api.Kind_KIND_CLUSTER, c.Id)
	if f == nil {
		return
	}
	if !r.backup.Cluster().Autolock && f.value("autolock") != "" {
		r.Repeated = append(r.Repeated, "turned autolock on")
	}
	if c.AutoUnlock && f.value("auto_unlock") == "" {
		c.AutoUnlock = false
		r.Repeated = append(r.Repeated, "forbade automatic unlock")
	}
	switch {
	case c.UnlockShares == nil && c.SharesRequired: // The export ends with a whole key; see Split.
		c.SharesRequired = false
		r.Repeated = append(r.Repeated, "allowed a whole unlock key")
	case c.UnlockShares != nil && !c.SharesRequired && f.value("shares_required") != "":
		c.SharesRequired = true
		r.Repeated = append(r.Repeated, "required shares of the unlock key")
	}
	c.BackupRecipients = slices.DeleteFunc(c.BackupRecipients, func(to *api.BackupRecipient) bool {
		removed := !slices.Contains(f.fields["backup_recipients"], to.Id)
		if removed {
			r.Repeated = append(r.Repeated, "removed the backup recipient "+to.Id)
		}
		return removed
	})
}
