package daemon

import (
	"context"
	"encoding/hex"
	"errors"
	"strings"
	"time"

	"warden"
	"warden/api"
	"warden/discovery"
	"warden/manager"
	"warden/peers"
)

// Reconnect gives this node the new address of one of its managers. It is needed when all managers
// have changed their addresses, or were replaced.
func (l *local) Reconnect(ctx context.Context, r *api.ReconnectRequest) (*api.ReconnectReply, error) {
	reply, err := l.d.finder.reconnect(ctx, r)
	return reply, api.Error(err)
}

// reconnect dials the address and stores it if a known manager answers there, identified by its
// pinned key. The node later learns the other addresses from that manager.
//
// If the manager's key is not pinned or nothing answers, the node keeps the address as a pending
// one, and the pins stay as they are. The call still fails, because scripts repeat it until the
// node has accepted the manager.
//
// If the request has a pin, that pin alone names the manager, and a failed call stores nothing.
func (f *finder) reconnect(ctx context.Context, r *api.ReconnectRequest) (*api.ReconnectReply, error) {
	const op = "reconnecting"
	address, err := managerAt(r.GetAddress())
	if err != nil {
		return nil, err
	}
	now := f.node.now()
	i, kf, m := now.identity, now.locked, now.manager
	switch {
	case now.lockedWorker() != nil:
		return nil, workerIsLocked(op)
	case kf != nil:
		return nil, warden.Hint(warden.Errorf(warden.CodeLocked, op, "this manager is locked"), "unlock it first with `wardenctl swarm unlock`")
	case i == nil:
		return nil, warden.Hint(warden.Errorf(warden.CodeUninitialized, op, "this node belongs to no cluster"), "join one with `wardenctl swarm join`")
	}
	if pin := r.GetManagerPin(); len(pin) > 0 {
		found, err := pinnedManagerThere(ctx, i, m, address, pin)
		if err != nil {
			return nil, warden.Wrap(op, err)
		}
		f.logger.Info("accepted a manager by its pin", "manager_id", found.NodeId, "pin", hex.EncodeToString(pin))
		return &api.ReconnectReply{ManagerId: found.NodeId, Address: address}, warden.Wrap(op, f.follows(i, found))
	}
	found, failure := managerThere(ctx, i, m, address, false)
	switch code := warden.CodeOf(failure); {
	case failure == nil:
		return &api.ReconnectReply{ManagerId: found.NodeId, Address: address}, warden.Wrap(op, f.follows(i, found))
	case errors.Is(ctx.Err(), context.Canceled): // The caller has given up on this address.
	case code == warden.CodeWrongKey:
		failure = keepForLater(ctx, i, m, address, failure)
	case code == warden.CodeUnavailable || code == warden.CodeTimeout:
		if i.pendingAddresses.add(address, failure) == nil {
			failure = warden.Hint(failure, "the node keeps trying this address while it reaches no manager. If the address is wrong, "+hintNameManager)
		}
	}
	return nil, warden.Wrap(op, failure)
}

// keepForLater keeps the address of a manager whose key is not pinned. It returns the refusal with
// a hint that says what happens next.
func keepForLater(ctx context.Context, i *identity, m *manager.Manager, address string, refusal error) error {
	// Promise nothing if the node would refuse this manager even with a loose pin.
	if _, err := managerThere(ctx, i, m, address, true); err != nil && !api.Transient(err) {
		return warden.Hint(refusal, warden.HintOf(err)+". The node would refuse this manager later too: "+err.Error())
	}
	why := "a manager that was restored from a backup has a new key. This node accepts a new key " + warden.FormatSpan(warden.PinStale) +
		" after its last contact with a manager, not before " + warden.FormatTime(i.looseAt())
	if err := i.pendingAddresses.add(address, refusal); err != nil {
		return warden.Hint(refusal, why+". Repeat the command then, because the node could not keep the address: "+err.Error())
	}
	return warden.Hint(refusal, why+". The node keeps the address and goes on trying by itself, so you need not repeat the command")
}

const hintNameManager = "name the address and port of a running manager of this node's cluster"

// managerThere returns the entry of the known manager that answers at the address, with that
// address. m is this node's own manager, or nil. With preview, managerThere judges as if the pin
// were loose, and the node presents no certificate.
func managerThere(ctx context.Context, i *identity, m *manager.Manager, address string, preview bool) (*api.ManagerInfo, error) {
	known, stale := i.known()
	if m != nil && len(m.Managers().Managers) > 0 {
		known = m.Managers()
	}
	cert := i.certificate()
	if preview {
		cert = nil
	}
	id, err := greet(ctx, address, m, cert, peers.Expect(i.trust(known), anyOf(known), stale || preview))
	if err != nil {
		return nil, warden.Hint(err, hintNameManager)
	}
	if own, _ := i.now(); id == own.NodeID {
		return nil, errItself(address)
	}
	found := infoOf(known, id)
	if found == nil { // The leaf belongs to this cluster, but not to a known manager.
		return nil, warden.Hint(warden.Errorf(warden.CodeDenied, "", "%s is node %s, which this node does not know as a manager", address, id),
			"name a manager that this node knows. "+hintReplaced)
	}
	found = api.Clone(found)
	found.Address = address
	return found, nil
}

func errItself(address string) error {
	return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "%s is this manager itself", address), "name another manager's address")
}

// follows stores the new address of a manager, and forgets the pending addresses.
func (f *finder) follows(i *identity, to *api.ManagerInfo) error {
	if err := i.moved(to); err != nil {
		return err
	}
	f.logger.Info("stored a new address of a manager", "manager_id", to.NodeId, "address", to.Address)
	return i.pendingAddresses.forget()
}

// keepReconnecting dials the pending addresses whenever the node is lost, until ctx ends. session
// returns the ID of the manager with which the node has a session, or "".
func (f *finder) keepReconnecting(ctx context.Context, i *identity, session func() string) {
	p := i.pendingAddresses
	for pause := searchMin; p.await(ctx) && warden.Sleep(ctx, pause); {
		_, m, _ := f.node.parts()
		var err error
		switch kept, with := p.get(), session(); {
		case len(kept.Addresses) == 0:
			pause = searchMin
		case f.lost(with, m):
			pause, err = min(2*pause, searchMax), f.tryPending(ctx, i, m, kept.Addresses)
		case with != "" && time.Since(kept.Given).Abs() > pendingFor:
			pause, err = searchMin, p.forget()
		default:
			pause = searchMin
		}
		if ctx.Err() == nil && err != nil {
			p.last.note(err, f.logger, "cannot use the address from `swarm reconnect` yet")
		}
	}
}

// tryPending follows the first known manager that answers at one of the addresses.
func (f *finder) tryPending(ctx context.Context, i *identity, m *manager.Manager, addresses []string) error {
	found, failures := discovery.First(ctx, addresses, func(ctx context.Context, address string) (*api.ManagerInfo, error) {
		return managerThere(ctx, i, m, address, false)
	}, func(error) bool { return false })
	if failures != nil {
		return mostTelling(failures)
	}
	return f.follows(i, found)
}

// stillReconnecting returns why a lost node does not use its pending addresses yet, or nil if it
// has none.
func (i *identity) stillReconnecting() error {
	addresses, err := i.pendingAddresses.get().Addresses, i.pendingAddresses.last.get()
	if len(addresses) == 0 || err == nil {
		return nil
	}
	hint := "start or unlock the manager there, or give `wardenctl swarm reconnect` another address. " + hintReplaced
	if warden.CodeOf(err) == warden.CodeWrongKey {
		hint = "wait: the node accepts the manager's new key at " + warden.FormatTime(i.looseAt()) + ", and then connects by itself"
	}
	return warden.Hint(warden.Wrap("this node keeps trying "+strings.Join(addresses, ", "), err), hint)
}
