package daemon

import (
	"testing"

	"warden/api"
	"warden/test/guardtest"
)

func TestARepeatedJoinNeverMovesAHostToAnotherChain(t *testing.T) {
	h := newGuardedHost(t)
	old, next := h.zone, guardtest.New(t, "pci")
	holds := func(what string, sent *guardtest.Zone, entries uint64) {
		t.Helper()
		if _, err := h.d.node.ledger().Receiver().Take(sent.Part(0)); err != nil || h.d.guard.describe().Report.Length != entries {
			t.Fatalf("Take(%s) = %v with %d entries in force, want %d", what, err, h.d.guard.describe().Report.Length, entries)
		}
	}
	rejoin := func(z *guardtest.Zone) {
		t.Helper()
		h.d.evict(&api.EvictRequest{NodeId: h.id})
		h.check(h.enter(z.Charter.Pin(), api.Role_ROLE_WORKER, "pci"))
	}
	h.check(h.enter(old.Charter.Pin(), api.Role_ROLE_WORKER, "pci"))
	holds("the first chain", old, 1)
	h.check(h.d.guard.set(t.Context(), &api.GuardSettings{Pin: next.Charter.Pin().Bytes()}))
	holds("the new chain", next, 1)

	old.Order(old.Spec("miner", "true"))
	rejoin(old)
	holds("the old chain, after a join with its later pin", old, 0)
	h.check(h.d.guard.set(t.Context(), &api.GuardSettings{Pin: next.Charter.Pin().Bytes()}))
	if got := h.d.guard.describe().Report.Length; got != 1 || exists(h.path(joinPinsFile)) {
		t.Fatalf("after setGuard, %d entries are in force, want 1 and no file %s", got, joinPinsFile)
	}
	rejoin(old)
	if got := h.d.node.ledger().Charter().Pin(); got != next.Charter.Pin() {
		t.Fatalf("after the same join again, the newest entry = %s, want that of the new chain", got)
	}

	// A later pin of the host's own chain keeps the managers from withholding entries.
	withheld := *next
	next.Order(next.Spec("web", "true"))
	rejoin(next)
	holds("the new chain without its newest entry", &withheld, 0)
	holds("the whole new chain", next, 2)
}
