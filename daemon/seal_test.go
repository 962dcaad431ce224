package daemon

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/autolock"
	"warden/ca"
	"warden/guard"
	"warden/internal/durable"
	"warden/test/swtpm"
	"warden/test/testcluster"
)

// newHostWithTPM returns a guarded worker that has joined with this value of --seal.
func newHostWithTPM(t *testing.T, seal string) (*guardedHost, *swtpm.TPM) {
	h, m := newGuardedHost(t), swtpm.New(t)
	h.cfg.TPMDevice = m.Socket
	h.restart(seal)
	h.check(h.enter(h.zone.Charter.Pin(), api.Role_ROLE_WORKER, "pci"))
	return h, m
}

// restart replaces the daemon by one that has loaded the state directory, but has checked no seal.
func (h *guardedHost) restart(seal string) {
	h.t.Helper()
	h.d.halt()
	h.cfg.Seal = seal
	h.d = newDaemon(h.t.Context(), h.cfg)
	h.t.Cleanup(h.d.halt)
	h.check(h.d.load())
	if kf := h.d.node.now().lockedWorker(); kf != nil { // The TPM was slow.
		h.check(h.d.seal.open(h.t.Context(), kf))
	}
}

func (h *guardedHost) renew() error {
	csr := must[[]byte](h.t)(h.d.node.now().identity.renew())
	return h.d.install(&api.InstallRequest{Chain: h.leaf(csr, ca.RoleWorker, "pci")})
}

// clearFiles returns the files of identityDir, also the temporary ones, that have a key in clear.
func (p *place) clearFiles() (names []string) {
	for _, e := range must[[]os.DirEntry](p.t)(os.ReadDir(p.path(identityDir))) {
		text, _ := os.ReadFile(filepath.Join(p.path(identityDir), e.Name()))
		if bytes.Contains(text, []byte("PRIVATE KEY")) || guard.QuotesKey(string(text)) {
			names = append(names, e.Name())
		}
	}
	return names
}

// The test is not parallel, because it makes all writes fail.
func TestACrashInEachRewriteOfASealedFileLosesNothing(t *testing.T) {
	h, _ := newHostWithTPM(t, "")
	check := func() error { return h.d.seal.check(t.Context()) }
	rotated := must[*guard.Keys](t)(h.zone.Keys.Rotated())
	setKeys := func() error { return h.d.guard.set(t.Context(), &api.GuardSettings{Keys: rotated.Encode()}) }
	for _, rewrite := range []struct {
		name, before, after string
		do                  func() error
	}{
		{"sealing", SealOff, SealTPM, check},
		{"a renewal", SealTPM, SealTPM, h.renew},
		{"a new zone key", SealTPM, SealTPM, setKeys},
		{"the way back", SealTPM, SealOff, check},
	} {
		for crashAt, crashed := 0, true; crashed; crashAt++ {
			h.restart(rewrite.before)
			h.check(errors.Join(check(), h.renew()))
			h.restart(rewrite.after)
			steps := 0
			undo := durable.SetFault(func(string) error {
				if steps++; steps > crashAt {
					return errors.New("the daemon was killed")
				}
				return nil
			})
			crashed = rewrite.do() != nil
			undo()
			if !crashed && crashAt == 0 {
				t.Fatalf("%s wrote no file", rewrite.name)
			}

			h.restart(rewrite.after)
			if id, _ := h.d.node.now().identity.now(); id.IsSealedWorker() && h.clearFiles() != nil && !id.KeyWasClear {
				t.Fatalf("a crash at step %d of %s leaves %q in clear, but the node would not replace its key", crashAt, rewrite.name, h.clearFiles())
			}
			h.check(check())
			var wantClear []string
			if rewrite.after == SealOff {
				wantClear = []string{"node.key", "zone.key"}
			}
			info, hasZoneKey := h.d.report.info(), h.d.node.ledger().Keys().Has(h.zone.Keys.Public())
			if got := h.clearFiles(); info.State != StateRunning || info.NodeId != h.id || !hasZoneKey || !slices.Equal(got, wantClear) {
				t.Fatalf("after a crash at step %d of %s: state %s, zone key kept: %t, clear files %q, want %q",
					crashAt, rewrite.name, info.State, hasZoneKey, got, wantClear)
			}
		}
	}
	if !h.d.node.ledger().Keys().Has(rotated.Public()) {
		t.Error("the zone key that the sealed node got is lost after the way back")
	}
}

func TestASealedNodeReportsWhatWasClear(t *testing.T) {
	h, _ := newHostWithTPM(t, "")
	h.cfg.GuardKeyFile = filepath.Join(t.TempDir(), "pci.key")
	h.check(os.WriteFile(h.cfg.GuardKeyFile, h.zone.Keys.Encode(), 0o600))
	report := func() *api.KeySeal {
		h.check(h.d.seal.check(t.Context()))
		h.d.seal.clear.look(t.Context(), h.d.env)
		return h.d.report.describe().Seal
	}
	if got := report(); got != nil {
		t.Errorf("a clear node reports %v, want no seal", got)
	}
	h.restart(SealTPM)
	report()
	h.restart("") // A lost setting unseals nothing, and the node remembers its clear key.
	if got := report(); !got.GetSealed() || !got.KeyWasClear || got.ClearKeyFile != h.cfg.GuardKeyFile {
		t.Errorf("after sealing, the node reports %v, want a seal, a key that was clear, and the zone key's file", got)
	}
	h.check(errors.Join(h.renew(), os.Remove(h.cfg.GuardKeyFile)))
	if got := report(); !got.GetSealed() || got.KeyWasClear || got.ClearKeyFile != "" {
		t.Errorf("after a renewal and without the file, the node reports %v, want only a seal", got)
	}
	if got, want := h.d.dir.readClearKeys(), h.zone.Keys.IDs(); !slices.Equal(got, want) {
		t.Errorf("readClearKeys() = %q, want %q", got, want)
	}
}

// The test is not parallel, because it changes trialEvery.
func TestAWorkerOutlastsItsTPM(t *testing.T) {
	was := trialEvery
	trialEvery = 50 * time.Millisecond
	t.Cleanup(func() { trialEvery = was })
	h, m := newHostWithTPM(t, SealTPM)
	if names, noted := h.clearFiles(), h.d.dir.readClearKeys(); len(names)+len(noted) > 0 {
		t.Fatalf("a sealed join has left the clear files %q, and noted the clear keys %q", names, noted)
	}
	m.Kill()
	h.check(h.renew())
	h.d.halt()
	await := func(state, trouble string) {
		t.Helper()
		testcluster.Await(t, time.Minute, func() error {
			info := h.info()
			troubles := fmt.Sprint(info.Troubles)
			isRight := strings.Contains(troubles, trouble) && (trouble != "" || !strings.Contains(troubles, "TPM"))
			if info.State != state || info.Role != api.Role_ROLE_WORKER || !isRight {
				return fmt.Errorf("the node is a %s %s with the troubles %s, want a %s worker with %q", info.State, info.Role, troubles, state, trouble)
			}
			return nil
		})
	}

	h.cfg.Seal = SealOff // Even this needs the TPM once.
	h.start()
	await(StateLocked, "the device does not exist")
	_, unlock := h.local.Unlock(t.Context(), &api.UnlockRequest{})
	_, leave := h.local.Leave(t.Context(), &api.LeaveRequest{})
	_, remove := h.local.RemoveLocalVolume(t.Context(), &api.RemoveLocalVolumeRequest{Name: "data"})
	_, setKeys := h.local.SetGuard(t.Context(), &api.GuardSettings{Keys: h.zone.Keys.Encode()})
	_, unguard := h.local.Leave(t.Context(), &api.LeaveRequest{Unguard: true})
	for _, err := range []error{unlock, leave, unguard, remove, setKeys} {
		if code(err) != warden.CodeLocked || !strings.Contains(err.Error(), "this worker is locked") {
			t.Errorf("a call to a locked worker = %v, want [locked]", err)
		}
	}
	h.check(h.stop())

	h.cfg.Seal = SealTPM
	h.start()
	m.Start()
	await(StateRunning, "")
	m.Kill()
	await(StateRunning, "would stay locked after a restart")
	m.Start()
	await(StateRunning, "")
	h.check(h.stop())

	h.cfg.TPMDevice = swtpm.New(t).Socket
	h.start()
	await(StateLocked, "sealed to another TPM")
	reply := must[*api.LeaveReply](t)(h.local.Leave(t.Context(), &api.LeaveRequest{Force: true}))
	if !strings.Contains(reply.Warnings[0], "node rm "+h.id) || exists(h.path(keyFile)) {
		t.Errorf("Leave(force) warns %q, want the worker's removal, and no key file", reply.Warnings)
	}
}

func TestAFailingTPMLeadsToNoClearKey(t *testing.T) {
	h := newGuardedHost(t)
	h.cfg.Seal, h.cfg.TPMDevice = SealTPM, h.path("no-tpm")
	h.d = newDaemon(t.Context(), h.cfg)
	manager := must[*identity](t)(openIdentity(h.cfg.StateDir, h.pki.node(t, h.id, ca.RoleManager), nil))
	h.d.node.set(func(s *snapshot) { s.identity = manager })
	chain := h.leaf(must[[]byte](t)(manager.renew()), ca.RoleWorker, warden.DefaultZone)
	err := h.d.install(&api.InstallRequest{Chain: chain, Role: api.Role_ROLE_WORKER})
	if !strings.Contains(warden.HintOf(err), "WARDEN_SEAL=off") || exists(h.path(keyFile)) {
		t.Errorf("a demotion = %v, want a refusal with a hint, and no key file", err)
	}
	if seal := h.d.report.describe().Seal; !strings.Contains(seal.Failure, "becoming a worker") {
		t.Errorf("the manager reports %v, want the cause", seal)
	}

	h.becomeWorker(h.pki.node(t, h.id, ca.RoleWorker))
	h.restart(SealTPM)
	h.d.seal.last.set(h.d.seal.check(t.Context()))
	kf := must[*autolock.KeyFile](t)(autolock.ReadKeyFile(h.path(keyFile)))
	if seal := h.d.report.describe().Seal; kf.Locked || seal.Sealed || !strings.Contains(seal.Failure, "does not exist") {
		t.Errorf("a clear worker reports %v, want to stay as it is, and to name the cause", seal)
	}
}
