package daemon

import (
	"cmp"
	"crypto/x509"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"warden"
	"warden/api"
	"warden/ca"
	"warden/internal/durable"
	"warden/manager"
)

// troubles returns the problems that keep this node from working, as far as the node can detect
// them. Each error has a hint. Causes are listed before their effects.
func (rep *reporter) troubles() []error {
	now := rep.node.now()
	if now.locked != nil {
		err := rep.seal.last.get()
		if now.lockedWorker() == nil {
			err = rep.unlocker.whyStillLocked(now.locked)
		}
		if err != nil {
			return []error{err}
		}
	}
	i, m, a, loop := now.identity, now.manager, now.agent, now.lockLoop
	if i == nil || a == nil {
		if err := rep.autoJoin.last.get(); err != nil && rep.autoJoin.allowed() {
			return []error{err}
		}
		return nil
	}
	_, leaf := i.now()
	var cannotWrite, pending, connection, search, expired, disk, lock, docker, charter, port error
	if i.ledger != nil {
		charter = i.ledger.Trouble()
	}
	if m != nil {
		cannotWrite, docker = rep.dir.cannotWrite(m), m.DockerTrouble()
	} else if leaf.Role == ca.RoleManager {
		port = rep.ports.blocked.get()
	}
	session, _ := a.Session()
	if err := rep.finder.searched.get(); err != nil && rep.finder.lost(session, m) {
		search = err
	}
	if rep.finder.lost(session, m) {
		pending = i.stillReconnecting()
	}
	if session == "" {
		connection = rep.finder.attempts.refused(leaf, time.Now())
		// On a manager, `wardenctl status` explains in more detail why the other managers are
		// unreachable.
		if connection == nil && leaf.Role != ca.RoleManager {
			connection = rep.finder.attempts.unreached()
		}
	}
	if loop != nil && loop.trouble() != "" {
		lock = warden.Hint(warden.Errorf(warden.CodeInternal, "", "%s", loop.trouble()), "remove the cause: the manager then continues by itself")
	}
	// A worker that is cut off or waits for an approval cannot know whether the CA has been
	// replaced.
	if m != nil || connection == nil && !a.NeedsApproval() {
		expired = expiredCA(i, m, time.Now())
	}
	if cannotWrite == nil {
		disk = rep.dir.unwritable()
	}
	// On a manager, the status of the cluster names the short disks.
	if disk == nil && m == nil {
		disk = rep.shortDisk()
	}
	all := append([]error{cannotWrite, port, pending, connection, search, expired, disk, lock, docker, charter, rep.finder.registered.get(),
		rep.seal.failure()}, rep.dir.auditTroubles(m)...)
	return slices.DeleteFunc(all, func(err error) bool { return err == nil })
}

// obstacle returns the problem that keeps this manager from leading or from following a leader, or
// nil. While such a problem exists, the usual advice for a lost majority would be misleading.
func (rep *reporter) obstacle() error {
	i, m, _ := rep.node.parts()
	if i == nil || m == nil {
		return nil
	}
	_, leaf := i.now()
	now := time.Now()
	err := cmp.Or(rep.dir.cannotWrite(m), rep.finder.attempts.refused(leaf, now))
	// The leader needs no certificate to serve its own socket.
	if err != nil || m.Store().IsLeader() {
		return err
	}
	if err := expiredCA(i, m, now); err != nil || m.Store().Leader() == "" || !now.After(leaf.NotAfter) {
		return err
	}
	return warden.Hint(warden.Errorf(warden.CodeExpired, "", "this manager's certificate expired at %s, so the leader refuses its requests", warden.FormatTime(leaf.NotAfter)),
		"check this host's clock. If the clock is right, the manager renews its certificate within a minute")
}

// explain prefixes the error of a call with this manager's obstacle, if the obstacle may have
// caused the error. The error keeps its code. The argument and the result are gRPC statuses.
func (rep *reporter) explain(err error) error {
	failure := api.FromError(err)
	switch warden.CodeOf(failure) {
	case warden.CodeNoLeader, warden.CodeNotLeader, warden.CodeUnavailable, warden.CodeTimeout, warden.CodeInternal:
		if cause := rep.obstacle(); cause != nil {
			return api.Error(warden.Hint(warden.Wrap(cause.Error(), failure), warden.HintOf(cause)))
		}
	}
	return rep.cfg.explainCallByOwner(err)
}

// cannotWrite returns why the manager cannot write its log, or nil.
func (s stateDir) cannotWrite(m *manager.Manager) error {
	err := m.Store().WriteFailure()
	if err == nil {
		return nil
	}
	const op = "this manager cannot write its log"
	if cause := s.unwritable(); cause != nil {
		return warden.Wrap(op, cause)
	}
	if durable.IsFull(err) {
		return warden.Wrap(op, s.full())
	}
	return warden.Hint(warden.Wrap(op, err), "check the disk of "+s.path+" and the kernel's log. Then restart the daemon")
}

// unwritable returns an error if the file system of the state directory is read-only or full.
func (s stateDir) unwritable() error {
	var fs unix.Statfs_t
	switch {
	case unix.Statfs(s.path, &fs) != nil:
	case fs.Flags&unix.ST_RDONLY != 0:
		return warden.Hint(warden.Errorf(warden.CodeInternal, "", "the disk of %s is read-only", s.path),
			"the kernel's log says why. Repair the file system, mount it for writing, and restart the daemon")
	case fs.Blocks > 0 && fs.Bavail*uint64(fs.Bsize) < room:
		return s.full()
	case fs.Files > 0 && fs.Ffree == 0:
		return warden.Hint(warden.Errorf(warden.CodeInternal, "", "the disk of %s has no free inodes", s.path), s.makeRoom())
	}
	return nil
}

func (s stateDir) full() error {
	return warden.Hint(warden.Errorf(warden.CodeInternal, "", "the disk of %s is full", s.path), s.makeRoom())
}

func (s stateDir) makeRoom() string {
	return "make room on that disk, but delete nothing in " + s.path + ". The node then continues by itself"
}

// expiredCA returns an error if this node's certificate has expired together with the issuing CA,
// so that no renewal can help. m is nil on a worker.
func expiredCA(i *identity, m *manager.Manager, now time.Time) error {
	own := i.certificate()
	if !now.After(own.Leaf.NotAfter) {
		return nil
	}
	issuing, effect := own.Certificate[1], "so this node's certificate was not renewed"
	hint := "`wardenctl status` on a manager says how to replace the issuing CA"
	if m != nil && m.Store().View().Cluster() != nil {
		v := m.Store().View()
		issuing, effect = v.Cluster().GetIssuingCert(), "so the managers refuse each other's requests, and no node gets tasks"
		hint = v.Cluster().HowToRotateIssuing()
		if now.After(i.ownRoot().NotAfter) {
			hint = "replace the root CA, which has expired too: see `wardenctl swarm ca --help`"
		}
		if !m.Store().IsLeader() {
			hint = "on the leader, " + cmp.Or(v.Node(m.Store().Leader()).GetHostname(), "when there is one") + ", " + hint
		}
	}
	cert, err := x509.ParseCertificate(issuing)
	if err != nil || !now.After(cert.NotAfter) {
		return nil
	}
	return warden.Hint(warden.Errorf(warden.CodeExpired, "", "the issuing CA expired at %s, %s", warden.FormatTime(cert.NotAfter), effect),
		"this host's clock says "+warden.FormatTime(now)+". If that is right: "+hint+". Nodes then renew their certificates within a minute")
}
