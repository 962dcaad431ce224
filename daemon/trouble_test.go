package daemon

import (
	"crypto/x509"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"warden"
	"warden/api"
	"warden/ca"
)

// awaitTrouble waits until the daemon's first trouble has this text, and wants its hint to have
// hint.
func (p *place) awaitTrouble(text, hint string) {
	p.t.Helper()
	var first *api.ErrorDetail
	await(p.t, "the daemon says: "+text, func() bool {
		if all := p.info().Troubles; len(all) > 0 {
			first = all[0]
		}
		return strings.Contains(first.GetText(), text)
	})
	if !strings.Contains(first.Hint, hint) {
		p.t.Errorf("the hint for %q is %q, want %q in it", first.Text, first.Hint, hint)
	}
}

// wantNoGuess wants the status of a manager not to suggest a recovery.
func (p *place) wantNoGuess() {
	p.t.Helper()
	status := must[*api.StatusReply](p.t)(p.ctl.Status(p.t.Context(), &api.StatusRequest{}))
	if notes := strings.Join(status.Notes, "\n"); strings.Contains(notes, "warden recover") {
		p.t.Errorf("the status suggests a recovery:\n%s", notes)
	}
}

// onSmallDisk returns a place whose state directory is a disk of its own. fill uses up that disk.
func onSmallDisk(t *testing.T) (p *place, fill, free func()) {
	p = newPlace(t)
	if err := os.MkdirAll(p.cfg.StateDir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := unix.Mount("disk", p.cfg.StateDir, "tmpfs", 0, "size=8m,mode=0700"); err != nil {
		t.Skipf("cannot mount a small disk: %v", err)
	}
	t.Cleanup(func() { unix.Unmount(p.cfg.StateDir, unix.MNT_DETACH) })
	ballast := p.path("ballast")
	return p, func() { os.WriteFile(ballast, make([]byte, 8<<20), 0o600) }, func() { os.Remove(ballast) }
}

// addLargeSecret asks for a change that fits neither into the journal nor into free pages of the
// log.
func (p *place) addLargeSecret() error {
	return fails(p.ctl.CreateSecret(p.t.Context(), &api.CreateSecretRequest{Name: "s" + warden.NewID(), Data: make([]byte, 400<<10)}))
}

// TestFullDiskOfTheOnlyManager: the daemon names the disk, also in the errors of commands.
func TestFullDiskOfTheOnlyManager(t *testing.T) {
	t.Parallel()
	p, fill, free := onSmallDisk(t)
	p.start()
	must[*api.InitReply](t)(p.local.Init(t.Context(), &api.InitRequest{Advertise: p.cfg.Listen}))
	fill()
	p.awaitTrouble("the disk of "+p.cfg.StateDir+" is full", "make room")
	var err error
	await(t, "a change fails", func() bool { err = api.FromError(p.addLargeSecret()); return err != nil })
	if !strings.Contains(warden.HintOf(err), "make room") {
		t.Errorf("a change on a full disk = %v, hint %q; want the hint to make room", err, warden.HintOf(err))
	}
	p.awaitTrouble("this manager cannot write its log: the disk", "make room")
	p.wantNoGuess()
	free()
	await(t, "the trouble is over", func() bool { return len(p.info().Troubles) == 0 })
	p.addZone("after")
}

// TestFullDiskOfOneOfThree: changes succeed while one manager stores nothing, even if that manager
// was the leader. The leader names that manager.
func TestFullDiskOfOneOfThree(t *testing.T) {
	t.Parallel()
	// The founder leads, unless a busy machine has caused an election.
	for role, position := range map[string]int{"leader": 0, "follower": 2} {
		t.Run(role, func(t *testing.T) {
			t.Parallel()
			full, fill, free := onSmallDisk(t)
			other := newPlace(t)
			all := slices.Insert([]*place{other, newPlace(t)}, position, full)
			all[0].start()
			must[*api.InitReply](t)(all[0].local.Init(t.Context(), &api.InitRequest{Advertise: all[0].cfg.Listen}))
			for _, p := range all[1:] {
				p.start()
				id := p.join(all[0], api.Role_ROLE_MANAGER).NodeId
				await(t, "the manager has a vote", func() bool { _, state := all[0].node(id); return state.Raft == "voter" })
			}
			id := full.info().NodeId
			fill()
			for range 3 {
				// On a busy machine, the elections may outlast the call's own retries.
				await(t, "a change succeeds", func() bool {
					err := other.addLargeSecret()
					if err != nil && !api.Transient(err) {
						t.Fatal(err)
					}
					return err == nil
				})
			}
			await(t, "the leader names the cause", func() bool { _, state := other.node(id); return strings.Contains(state.Message, "no space left") })
			free()
			await(t, "the leader has forgotten the cause", func() bool { _, state := other.node(id); return state.Message == "" })
		})
	}
}

// TestOldDiskImage: a node starts from a copy that is older than its last renewal.
func TestOldDiskImage(t *testing.T) {
	t.Parallel()
	m, w := founded(t), newPlace(t)
	must[*api.ChangeReply](t)(m.ctl.CreateZone(t.Context(), &api.CreateZoneRequest{Name: "other"}))
	w.start()
	id := w.join(m, api.Role_ROLE_WORKER).NodeId
	w.end()
	image := w.backUp()
	w.start()
	must[*api.ChangeReply](t)(m.ctl.UpdateNode(t.Context(), &api.UpdateNodeRequest{Reference: id, Zone: "other"}))
	await(t, "the worker uses a new key", func() bool { n, _ := m.node(id); return n.LeafZone == "other" && len(n.NextKeyHash) == 0 })
	w.end()
	w.restore(image, ".")
	w.start()
	w.awaitTrouble("refuses this node's key, since the cluster has recorded another one: this node's state directory comes from an old disk image", "node rm --force "+id)

	// The manager refuses a certificate of a replaced issuing CA earlier, and with an alert.
	w.end()
	must[*api.ChangeReply](t)(m.ctl.RotateIssuing(t.Context(), &api.RotateIssuingRequest{}))
	long := time.Now().Add(-time.Hour)
	if err := os.Chtimes(w.path(managersFile), long, long); err != nil {
		t.Fatal(err)
	}
	w.start()
	w.awaitTrouble("refuses this node's certificate: either the clock", "swarm leave --force")

	must[*api.LeaveReply](t)(w.local.Leave(t.Context(), &api.LeaveRequest{Force: true}))
	w.join(m, api.Role_ROLE_WORKER)
	await(t, "the worker is well", func() bool { info := w.info(); return info.SessionManager != "" && len(info.Troubles) == 0 })
	m.end()
	w.awaitTrouble("connection refused", "start or unlock a manager")
}

// TestExpiredCAOfAWorker: the end of a certificate is a trouble of its own only if the issuing CA
// has ended too. test/e2e has the same for managers, whose clock it can move.
func TestExpiredCAOfAWorker(t *testing.T) {
	id := newPKI(t, warden.NewID()).node(t, warden.NewID(), ca.RoleWorker)
	i := must[*identity](t)(openIdentity(t.TempDir(), id, nil))
	end := must[*x509.Certificate](t)(x509.ParseCertificate(id.Chain[1])).NotAfter
	if err := expiredCA(i, nil, end); err != nil {
		t.Errorf("expiredCA at the last moment of the issuing CA = %v, want nil", err)
	}
	if err := expiredCA(i, nil, end.Add(time.Second)); warden.CodeOf(err) != warden.CodeExpired {
		t.Errorf("expiredCA after the end of the issuing CA = %v, want [expired]", err)
	}
}
