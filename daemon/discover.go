package daemon

import (
	"cmp"
	"context"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"warden"
	"warden/api"
	"warden/manager"
	"warden/peers"
)

// Times of the search for managers. The pause between two searches grows from searchMin to
// searchMax.
const (
	searchMin = time.Second
	searchMax = 15 * time.Second
)

// leads holds the node's leads. They exist only in memory, and the handshake of each connection
// verifies the manager again. The zero value is ready to use. Safe for concurrent use.
type leads struct {
	mu    sync.Mutex // guards all below
	found []lead
	inUse lead // the lead over which the node has opened its session, if any
}

// A lead is an address from discovery at which a manager has proved its identity.
type lead struct{ managerID, address string }

// add stores a lead, unless there are too many.
func (l *leads) add(x lead) (isNew bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if isNew = !slices.Contains(l.found, x) && len(l.found) < 2*warden.ManagersMax; isNew {
		l.found = append(l.found, x)
	}
	return isNew
}

func (l *leads) drop(gone func(lead) bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.found = slices.DeleteFunc(l.found, gone)
}

// entries returns an entry for each lead that the list lacks, with the keys that the list pins.
func (l *leads) entries(list *api.ManagerList) (all []*api.ManagerInfo) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, x := range l.found {
		if known := infoOf(list, x.managerID); known.GetAddress() != x.address {
			all = append(all, &api.ManagerInfo{NodeId: x.managerID, Address: x.address, KeyHashes: known.GetKeyHashes()})
		}
	}
	return all
}

// extend returns the list with further entries for the leads. A manager dials another manager at
// each address that the result has for that manager.
func (l *leads) extend(list *api.ManagerList) *api.ManagerList {
	more := l.entries(list)
	if len(more) == 0 {
		return list
	}
	longer := api.Shallow(list)
	longer.Managers = slices.Concat(list.Managers, more)
	return longer
}

func (l *leads) use(x lead) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.inUse = x
}

func (l *leads) used() lead {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.inUse
}

// outcome remembers how the last attempt at a repeated job has ended. The zero value is ready to
// use. Safe for concurrent use.
type outcome struct {
	mu  sync.Mutex // guards err
	err error
}

// note stores err, and logs the message if err has another code or hint than the previous error. It
// does not compare the texts, which may name another address at each attempt.
func (o *outcome) note(err error, logger *slog.Logger, message string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if err != nil && (warden.CodeOf(err) != warden.CodeOf(o.err) || warden.HintOf(err) != warden.HintOf(o.err)) {
		logger.Warn(message, "error", err, "hint", warden.HintOf(err))
	}
	o.err = err
}

// set stores err without logging it.
func (o *outcome) set(err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.err = err
}

func (o *outcome) get() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.err
}

// startDiscovery runs the jobs that use Config.Discovery, until stop is called. Nothing else in the
// daemon waits for the back end.
func (d *Daemon) startDiscovery(ctx context.Context) (stop func()) {
	if d.cfg.Discovery == nil {
		return func() {}
	}
	return background(ctx, d.finder.scout, d.finder.stayRegistered, d.autoJoin.run)
}

// scout searches for managers whenever the node is lost, until ctx ends. It also moves a session
// from a lead to the manager's own address.
func (f *finder) scout(ctx context.Context) {
	var due time.Time
	for pause := searchMin; warden.Sleep(ctx, searchMin); {
		i, m, a := f.node.parts()
		var session string
		if i == nil || a == nil {
			f.leads.drop(func(lead) bool { return true })
		} else {
			session, _ = a.Session()
		}
		lost := i != nil && a != nil && f.lost(session, m)
		if !lost {
			f.searched.set(nil)
		}
		detour := f.leads.used()
		direct := ""
		if session != "" && session == detour.managerID {
			direct = i.manager(session).GetAddress()
		}
		switch {
		case !lost && (direct == "" || direct == detour.address):
			pause, due = searchMin, time.Time{}
			continue
		case time.Now().Before(due):
			continue
		case lost:
			if err := f.search(ctx, i, m); ctx.Err() == nil {
				f.searched.note(err, f.logger, "discovery has found no manager")
			}
		default:
			// A hostile back end can name a host that relays the connection, and could later stall
			// it. So the session moves to the manager's own address as soon as that one answers.
			if _, err := identify(ctx, i, m, direct); err == nil {
				f.leads.use(lead{})
				a.Redial()
			}
		}
		due, pause = time.Now().Add(pause/2+rand.N(pause/2)), min(2*pause, searchMax)
	}
}

// lost reports whether the node needs discovery: it has no session and no known manager has
// answered, or its manager m lacks a leader.
func (f *finder) lost(session string, m *manager.Manager) bool {
	return session == "" && f.attempts.unreached() != nil || lacksLeader(m)
}

// lacksLeader reports whether m is a manager that needs other managers to get a leader.
func lacksLeader(m *manager.Manager) bool {
	if m == nil || m.Store().Leader() != "" && m.CaughtUpSince(time.Now().Add(-warden.LeaseHold)) {
		return false
	}
	members, _ := m.Store().Configuration()
	return len(members) != 1
}

// search asks the back end, and dials all its addresses at once. Each address at which a manager
// proves its identity becomes a lead immediately, so other addresses cannot hold a lead up.
func (f *finder) search(ctx context.Context, i *identity, m *manager.Manager) error {
	addresses, err := f.cfg.Discovery.Find(ctx)
	if err != nil {
		return err
	}
	f.leads.drop(func(x lead) bool { return !slices.Contains(addresses, x.address) })
	own, _ := i.now()
	failures := make([]error, len(addresses))
	var dials sync.WaitGroup
	for k, address := range addresses {
		dials.Go(func() {
			id, err := identify(ctx, i, m, address)
			if id == own.NodeID {
				err = warden.Errorf(warden.CodeNotFound, "", "%s is this manager itself", address)
			}
			f.leads.drop(func(x lead) bool { return x.address == address && x.managerID != id })
			if failures[k] = err; err == nil && f.leads.add(lead{id, address}) {
				f.logger.Info("found a manager through discovery", "manager_id", id, "address", address)
			}
		})
	}
	dials.Wait()
	if slices.Contains(failures, nil) {
		return nil
	}
	return warden.Hint(warden.Errorf(warden.CodeUnavailable, "looking for managers in "+f.cfg.Discovery.String(),
		"no address leads to a manager of this cluster (%d tried): %w", len(addresses), mostTelling(failures)),
		cmp.Or(warden.HintOf(mostTelling(failures)), "check that the managers run, and that discovery has their current addresses"))
}

// identify returns the ID of the manager at the address. The manager must have a pinned key, unless
// the node's list of managers is stale. The node shows no certificate, so no session begins.
func identify(ctx context.Context, i *identity, m *manager.Manager, address string) (string, error) {
	known, stale := trusted(i, m)
	return greet(ctx, address, m, nil, peers.Expect(i.trust(known), anyOf(known), stale))
}

// stayRegistered keeps this node's address in the back end whenever the node serves as a manager,
// until ctx ends. A node that leaves and joins again has another ID, and so another entry.
func (f *finder) stayRegistered(ctx context.Context) {
	for again := f.cfg.Discovery.Registers(); again; again = warden.Sleep(ctx, searchMin) {
		id, _ := f.serving()
		if id == "" {
			continue
		}
		term, end := context.WithCancel(ctx)
		f.cfg.Discovery.Register(term, id, func() string {
			now, address := f.serving()
			if now != id {
				end()
				return ""
			}
			return address
		}, func(err error) {
			f.registered.note(err, f.logger, "failed to update this manager's entry in discovery")
		})
		end()
		f.registered.set(nil)
	}
}

// serving returns the node's ID and its current address if the node runs a manager and has not been
// demoted or removed. The address does not wait for a leader to record it: after all managers have
// moved, they need each other's addresses to elect one.
func (f *finder) serving() (nodeID, address string) {
	now := f.node.now()
	i, m := now.identity, now.manager
	if i == nil || m == nil {
		return "", ""
	}
	id, _ := i.now()
	inForce := now.inForce(id.NodeID)
	v := m.Store().View()
	if n := v.Node(id.NodeID); inForce == "" || v.Tombstone(id.NodeID) != nil || n != nil && n.EffectiveRole() != api.Role_ROLE_MANAGER {
		return "", ""
	}
	return id.NodeID, f.addresses.now(i, inForce)
}
