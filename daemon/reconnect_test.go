package daemon

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/internal/durable"
)

// lastContact makes the stopped node believe that it last heard from a manager so long ago.
func (p *place) lastContact(ago time.Duration) {
	p.t.Helper()
	at := time.Now().Add(-ago)
	if err := os.Chtimes(p.path(managersFile), at, at); err != nil {
		p.t.Fatal(err)
	}
}

func TestAnEarlyReconnectGoesOnTrying(t *testing.T) {
	t.Parallel()
	m, w := founded(t), newPlace(t)
	w.start()
	w.join(m, api.Role_ROLE_WORKER)
	w.awaitSession()
	w.end()

	// The manager is like a restored one: it has another address, a new key and no handover.
	was := m.info().KeyHash
	must[*api.ChangeReply](t)(m.ctl.RotateDEK(t.Context(), &api.RotateDEKRequest{}))
	await(t, "the manager has a new key", func() bool {
		n, _ := m.node(m.info().NodeId)
		return !slices.Equal(n.KeyHash, was)
	})
	m.end()
	if err := os.Remove(m.path(handoversFile)); err != nil {
		t.Fatal(err)
	}
	m.cfg.Listen = newPlace(t).cfg.Listen
	m.cfg.Advertise = m.cfg.Listen
	request := &api.ReconnectRequest{Address: m.cfg.Listen}

	w.lastContact(0)
	w.start()
	if _, err := w.local.Reconnect(t.Context(), request); code(err) != warden.CodeUnavailable {
		t.Errorf("Reconnect before the manager runs = %v, want [unavailable]", err)
	}
	w.awaitTrouble("keeps trying "+m.cfg.Listen, "start or unlock the manager")
	m.start()
	var reply *api.ReconnectReply
	await(t, "Reconnect keeps the address of a manager with a new key", func() bool {
		reply, _ = w.local.Reconnect(t.Context(), request)
		return reply != nil
	})
	if wait := time.Until(time.Unix(0, reply.AcceptsNs)); wait <= 0 || wait > warden.PinStale || reply.ManagerId != m.info().NodeId {
		t.Errorf("Reconnect = %v, want the manager's ID and a time within %v", reply, warden.PinStale)
	}

	// A restart keeps the address, and the pin too.
	w.end()
	w.start()
	w.awaitTrouble("presents a key that is not the recorded one", "connects by itself")
	w.end()
	w.lastContact(warden.PinStale - 2*time.Second)
	w.start()
	w.awaitSession()
	await(t, "the node has forgotten the pending address", func() bool { return !exists(w.path(pendingFile)) })
}

func TestANewAddressDoesNotTightenThePin(t *testing.T) {
	p := newPlace(t)
	id := newPKI(t, warden.NewID()).node(t, warden.NewID(), "worker")
	p.becomeWorker(id)
	p.lastContact(2 * warden.PinStale)
	open := func() *identity { return must[*identity](t)(openIdentity(p.cfg.StateDir, id, nil)) }
	if err := open().moved(&api.ManagerInfo{NodeId: warden.NewID(), Address: p.cfg.Listen}); err != nil {
		t.Fatal(err)
	}
	if _, loose := open().known(); !loose {
		t.Error("after a new address and a restart, the pin is tight again")
	}
}

func TestPendingAddressesAreBounded(t *testing.T) {
	p := newPlace(t)
	if err := durable.MkdirPrivate(p.path(identityDir)); err != nil {
		t.Fatal(err)
	}
	var want []string
	for n := range pendingMax + 1 {
		address := fmt.Sprintf("m%d:2377", n)
		pending := openPending(p.cfg.StateDir)
		if err := errors.Join(pending.add(address, nil), pending.add(address, nil)); err != nil {
			t.Fatal(err)
		}
		want = slices.Insert(want, 0, address)
	}
	if got := openPending(p.cfg.StateDir).get().Addresses; !slices.Equal(got, want[:pendingMax]) {
		t.Errorf("the pending addresses = %q, want %q", got, want[:pendingMax])
	}
}

func TestANodeWithASessionForgetsOldPendingAddresses(t *testing.T) {
	t.Parallel()
	m := founded(t)
	m.end()
	list := fmt.Sprintf(`{"Addresses":[%q],"Given":%q}`, newPlace(t).cfg.Listen, time.Now().Add(-pendingFor).Format(time.RFC3339))
	if err := os.WriteFile(m.path(pendingFile), []byte(list), 0o600); err != nil {
		t.Fatal(err)
	}
	m.start()
	await(t, "the node has forgotten the address", func() bool { return !exists(m.path(pendingFile)) })
}
