package daemon

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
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
	wantRefusal := func(hint string) {
		t.Helper()
		var err error
		await(t, "the manager answers", func() bool {
			_, err = w.local.Reconnect(t.Context(), request)
			err = api.FromError(err)
			return !api.Transient(err)
		})
		if code(err) != warden.CodeWrongKey || !strings.Contains(warden.HintOf(err), hint) {
			t.Errorf("Reconnect to a manager with a new key = %v, hint %q; want [wrong-key] and %q", err, warden.HintOf(err), hint)
		}
	}

	// A node that cannot write the file promises nothing.
	if err := errors.Join(os.Remove(w.path(pendingFile)), os.Mkdir(w.path(pendingFile), 0o700)); err != nil {
		t.Fatal(err)
	}
	wantRefusal("Repeat the command then")
	if err := os.Remove(w.path(pendingFile)); err != nil {
		t.Fatal(err)
	}
	wantRefusal("goes on trying by itself")

	// A restart keeps the address, and the pin too.
	w.end()
	w.start()
	w.awaitTrouble("presents a key that is not the recorded one", "connects by itself")
	w.end()
	w.lastContact(warden.PinStale - 2*time.Second)
	w.start()
	w.awaitSession()
	await(t, "the node has forgotten the pending address", func() bool { return !exists(w.path(pendingFile)) })
	if _, err := w.local.Reconnect(t.Context(), request); err != nil {
		t.Errorf("Reconnect after the node has connected by itself = %v, want success", err)
	}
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
