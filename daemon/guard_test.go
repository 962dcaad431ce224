package daemon

import (
	"crypto"
	"errors"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/autolock"
	"warden/ca"
	"warden/guard"
	"warden/internal/durable"
	"warden/join"
	"warden/test/guardtest"
	"warden/test/testcluster"
)

// guardedHost is a daemon without a socket, to which a test hands grants and leaves.
type guardedHost struct {
	*place
	d    *Daemon
	pki  *pki
	zone *guardtest.Zone
	id   string
}

func newGuardedHost(t *testing.T) *guardedHost {
	h := &guardedHost{place: newPlace(t), pki: newPKI(t, warden.NewID()), zone: guardtest.New(t, "pci"), id: warden.NewID()}
	h.check(os.Mkdir(h.cfg.StateDir, 0o700))
	h.d = newDaemon(t.Context(), h.cfg)
	t.Cleanup(h.d.halt)
	return h
}

func (h *guardedHost) check(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatal(err)
	}
}

func (h *guardedHost) leaf(csr []byte, role, zone string) [][]byte {
	a := h.pki.authority
	v := must[*ca.Vetted](h.t)(a.Vet(ca.Request{CSR: csr, NodeID: h.id, Role: role, Zone: zone, TTL: time.Hour}, time.Now()))
	return a.Chain(must[[]byte](h.t)(a.Issue(v)))
}

func (h *guardedHost) lock() *api.LockState {
	to := must[autolock.UnlockKey](h.t)(autolock.NewUnlockKey()).Recipient()
	return &api.LockState{Autolock: true, Recipient: to[:], Generation: 9}
}

// enter joins with a grant whose manager does not answer.
func (h *guardedHost) enter(pin guard.Hash, role api.Role, zone string) error {
	key := must[crypto.Signer](h.t)(ca.NewKey())
	return h.d.enter(&api.JoinGrant{
		ClusterId: h.pki.id, NodeId: h.id, Role: role, Zone: zone, Chain: h.leaf(must[[]byte](h.t)(ca.NewCSR(key)), role.Word(), zone), Lock: h.lock(),
		Managers: &api.ManagerList{Managers: []*api.ManagerInfo{{NodeId: warden.NewID(), Address: testcluster.Address(2377)}}},
	}, key, &joinGuard{pin: pin, keys: h.zone.Keys}, must[*autolock.HostKey](h.t)(h.d.cfg.newWorkerKey(h.t.Context())))
}

func TestAGuardedNodeStaysAWorkerOfItsZone(t *testing.T) {
	h := newGuardedHost(t)
	wrong := map[api.Role]string{api.Role_ROLE_MANAGER: "pci", api.Role_ROLE_WORKER: "default"}
	for role, zone := range wrong {
		if err := h.enter(h.zone.Charter.Pin(), role, zone); warden.CodeOf(err) != warden.CodeDenied || exists(h.path(identityDir)) {
			t.Fatalf("enter(%s, %s) = %v, want [denied] and no keys", role, zone, err)
		}
	}
	h.check(h.enter(h.zone.Charter.Pin(), api.Role_ROLE_WORKER, "pci"))
	install := func(role, zone string) error {
		return h.d.install(&api.InstallRequest{Chain: h.leaf(must[[]byte](t)(h.d.node.now().identity.renew()), role, zone), Lock: h.lock()})
	}
	h.check(install(ca.RoleWorker, "pci"))
	for role, zone := range wrong {
		if err := install(role.Word(), zone); warden.CodeOf(err) != warden.CodeDenied || h.d.guard.describe().Report.Refusal != err.Error() {
			t.Errorf("install(%s, %s) = %v, want [denied], also in the report", role, zone, err)
		}
	}
	if kf := must[*autolock.KeyFile](t)(autolock.ReadKeyFile(h.path(keyFile))); !kf.Guarded || kf.Locked {
		t.Errorf("after a renewal, the key file has Guarded = %t and Locked = %t", kf.Guarded, kf.Locked)
	}
}

func TestADamagedGuardFailsClosed(t *testing.T) {
	h := newGuardedHost(t)
	h.check(h.enter(h.zone.Charter.Pin(), api.Role_ROLE_WORKER, "pci"))
	h.d.halt()
	for _, name := range []string{pinFile, zoneKeyFile} {
		path := h.path(name)
		good := string(must[[]byte](t)(os.ReadFile(path)))
		for what, text := range map[string]string{"missing": "", "empty": "", "cut short": good[:len(good)-9], "of another zone": strings.ReplaceAll(good, "pci", "dmz")} {
			if h.check(os.WriteFile(path, []byte(text), 0o600)); what == "missing" {
				h.check(os.Remove(path))
			}
			if err := h.run(); warden.CodeOf(err) != warden.CodeCorrupt || !strings.Contains(warden.HintOf(err), path) {
				t.Fatalf("Run(%s %s) = %v, want [corrupt] and a hint", name, what, err)
			}
		}
		h.check(os.WriteFile(path, []byte("\ufeff"+strings.ReplaceAll(good, "\n", "\r\n")), 0o600))
	}
	h.check(errors.Join(h.run(), h.stop(), os.RemoveAll(h.path(guardDir))))
	if err := h.run(); warden.CodeOf(err) != warden.CodeCorrupt {
		t.Errorf("Run(without %s) = %v, want [corrupt]", guardDir, err)
	}
}

func TestAnUnguardedMemberNeverLooksGuarded(t *testing.T) {
	h := newGuardedHost(t)
	h.becomeWorker(h.pki.node(t, h.id, ca.RoleWorker))
	h.start()
	settings := &api.GuardSettings{Pin: h.zone.Charter.Pin().Bytes(), Keys: h.zone.Keys.Encode()}
	if _, err := h.local.SetGuard(t.Context(), settings); code(err) != warden.CodeInvalid || h.info().Guard != nil {
		t.Errorf("SetGuard = %v, want [invalid]", err)
	}
	if _, err := h.local.RemoveLocalVolume(t.Context(), &api.RemoveLocalVolumeRequest{Name: "data"}); code(err) != warden.CodeInvalid {
		t.Errorf("RemoveLocalVolume = %v, want [invalid]", err)
	}
	h.check(h.stop())
	h.cfg.GuardKeyFile = h.path("key")
	if err := h.run(); warden.CodeOf(err) != warden.CodeDenied {
		t.Fatalf("Run(--guard) = %v, want [denied]", err)
	}
	// An older daemon can join an evicted host, because that host has no key file to refuse.
	h.cfg.GuardKeyFile = ""
	h.check(h.d.dir.writePins(pins{zone: "pci"}.with(h.zone.Charter.Pin())))
	if err := h.run(); warden.CodeOf(err) != warden.CodeForeign {
		t.Errorf("Run(with a pin) = %v, want [foreign]", err)
	}
}

func TestAJoinAfterAnEvictionNeverGoesBack(t *testing.T) {
	h := newGuardedHost(t)
	for _, name := range []string{"a", "b", "c"} {
		h.zone.Order(h.zone.Spec(name, "true"))
	}
	at, other := h.zone.Charter.PinAt, guardtest.New(t, "pci").Charter.Pin()
	h.check(h.enter(at(2), api.Role_ROLE_WORKER, "pci"))
	must[*api.CharterProgress](t)(h.d.node.ledger().Receiver().Take(h.zone.Part(0)))
	again := func(given, want guard.Hash, entries uint64) {
		t.Helper()
		h.d.evict(&api.EvictRequest{NodeId: h.id})
		if err := h.d.dir.checkVacant(); warden.CodeOf(err) != warden.CodeDenied {
			t.Errorf("restoring on the evicted host = %v, want [denied]", err)
		}
		if err := h.d.guard.beginJoin(&joinGuard{pin: given, keys: guardtest.New(t, "dmz").Keys}, &join.Request{}); warden.CodeOf(err) != warden.CodeDenied {
			t.Errorf("joining another guarded zone = %v, want [denied]", err)
		}
		h.check(h.enter(given, api.Role_ROLE_WORKER, "pci"))
		if g := h.d.guard.describe(); guard.HashOf(g.Pin) != want || g.Report.Length != entries {
			t.Errorf("enter(%s) = pin %x and %d entries, want %s and %d", given, g.Pin, g.Report.Length, want, entries)
		}
	}
	again(at(2), at(2), 4)
	again(at(1), at(2), 4)
	h.check(h.d.guard.set(t.Context(), &api.GuardSettings{Pin: other.Bytes()}))
	h.check(os.RemoveAll(h.path(ledgerDir))) // The other chain would replace these files.
	again(at(2), other, 0)
	newer := guard.Sum([]byte("an entry that the node has not seen"))
	again(newer, newer, 0)
}

// A full disk must not count as a refusal, because status then suspects the managers for an hour.
func TestAFullDiskIsNoRefusal(t *testing.T) {
	h := newGuardedHost(t)
	h.check(h.enter(h.zone.Charter.Pin(), api.Role_ROLE_WORKER, "pci"))
	chain := h.leaf(must[[]byte](t)(h.d.node.now().identity.renew()), ca.RoleWorker, "pci")
	defer durable.SetFault(func(string) error { return syscall.ENOSPC })()
	if err := h.d.install(&api.InstallRequest{Chain: chain, Lock: h.lock()}); err == nil || h.d.guard.describe().Report.Refusal != "" {
		t.Errorf("install() = %v with the report %v, want an error and no refusal", err, h.d.guard.describe().Report)
	}
}

// Nor must a leaf from a manager whose clock is wrong. Status reports the clock while it is wrong.
func TestAWrongClockIsNoRefusal(t *testing.T) {
	h := newGuardedHost(t)
	h.check(h.enter(h.zone.Charter.Pin(), api.Role_ROLE_WORKER, "pci"))
	a, csr := h.pki.authority, must[[]byte](t)(h.d.node.now().identity.renew())
	early := must[*ca.Vetted](t)(a.Vet(ca.Request{CSR: csr, NodeID: h.id, Role: ca.RoleWorker, Zone: "pci", TTL: time.Hour},
		time.Now().Add(time.Hour)))
	err := h.d.install(&api.InstallRequest{Chain: a.Chain(must[[]byte](t)(a.Issue(early))), Lock: h.lock()})
	if report := h.d.guard.describe().Report; warden.CodeOf(err) != warden.CodeClock || report.Refusal != "" {
		t.Errorf("install() = %v with the report %v, want [clock] and no refusal", err, report)
	}
}
