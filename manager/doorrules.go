package manager

import (
	"bytes"
	"context"
	"log/slog"
	"net/netip"
	"slices"
	"time"

	"warden"
	"warden/admission"
	"warden/api"
	"warden/ca"
	"warden/dispatcher"
	"warden/door"
	"warden/internal/collector"
	"warden/join"
	"warden/liveness"
	"warden/store"
)

// doorRules decides who may connect to the doors of this manager, and serves the connections of
// the node door and the join door.
type doorRules struct {
	store      *store.Store
	known      func() *api.ManagerList // see Config.Known
	lease      *liveness.Lease
	reporter   *liveness.Reporter
	alarms     *liveness.Alarms
	admission  *admission.Registrar
	dispatcher *dispatcher.Dispatcher
	limiter    *join.Limiter
	counts     *counts
	logger     *slog.Logger
}

// judge implements door.Config.Judge with the current state. The replica may not have the commit
// yet that created a node or renewed its key. So if a handshake shows an unknown node or key, judge
// catches up with the leader and decides again. Without a leader, an unknown key raises no alarm,
// because the node may have renewed it at another manager.
//
// After the lease is lost, the node door refuses new connections, even if their handshake began
// earlier. The existing sessions were closed at that moment.
func (d *doorRules) judge(name string, id ca.Identity, live bool) error {
	if !live {
		if err := d.holds(name); err != nil {
			return err
		}
		if err := d.misdates(name, id); err != nil {
			return err
		}
	}
	err := judge(d.store.View(), name, id, live, d.lease.MayPush())
	if code := warden.CodeOf(err); live || code != warden.CodeWrongKey && code != warden.CodeDenied {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	if d.reporter.CatchUp(ctx) == nil {
		return judge(d.store.View(), name, id, live, d.lease.MayPush())
	}
	if warden.CodeOf(err) == warden.CodeWrongKey {
		return warden.Errorf(warden.CodeUnavailable, "entering "+name,
			"this manager does not know the key of node %s, but may be out of date, because no leader answers", id.NodeID)
	}
	return err
}

// pinned reports whether the key of the leaf id is recorded for that node. After a restart, the
// replica is empty or as old as its snapshot until there is a leader. Until then, keys in the raft
// log and in the node's stored list of managers count too. Otherwise the managers of a cluster that
// was off for longer than a leaf's lifetime could never reconnect.
func (d *doorRules) pinned(id ca.Identity) bool {
	v := d.store.View()
	if t := v.Tombstone(id.NodeID); t != nil {
		return slices.ContainsFunc(t.KeyHashes, func(h []byte) bool { return bytes.Equal(h, id.KeyHash[:]) })
	}
	n := v.Node(id.NodeID)
	if n.HasKey(id.KeyHash) || d.lease.Ready() {
		return n.HasKey(id.KeyHash)
	}
	for _, i := range d.known().GetManagers() {
		if n == nil && i.NodeId == id.NodeID && slices.ContainsFunc(i.KeyHashes, func(h []byte) bool { return bytes.Equal(h, id.KeyHash[:]) }) {
			return true
		}
	}
	return d.store.LoggedNode(id.NodeID).HasKey(id.KeyHash)
}

// recorded implements door.Config.Recorded.
func (d *doorRules) recorded() func(ca.Identity) bool {
	v := d.store.View()
	return func(id ca.Identity) bool { return v.Node(id.NodeID).HasKey(id.KeyHash) }
}

func (d *doorRules) serveJoin(ctx context.Context, s *join.Server, c *door.Conn) {
	d.counts.refusal(warden.DoorJoin, s.Serve(ctx, c.Conn)) // Serve logs its own failures.
}

// allow is the first check of a new connection. It refuses the connection if this manager is not
// ready, has lost its lease, or has had too many joins from the address. Operators are refused only
// after the handshake, when they can be told the reason.
func (d *doorRules) allow(name string, remote netip.Addr) error {
	if name != warden.DoorRaft && name != warden.DoorControl && !d.lease.Ready() {
		return warden.Errorf(warden.CodeUnavailable, "opening "+name, "this manager has not caught up with the leader yet")
	}
	if name == warden.DoorJoin {
		return d.limiter.Allow(remote, time.Now())
	}
	return d.holds(name)
}

// holds refuses the node door if this manager has been without its lease for more than LeaseHold.
func (d *doorRules) holds(name string) error {
	if name == warden.DoorNode && d.lease.Age(time.Now()) > warden.LeaseHold {
		return warden.Errorf(warden.CodeUnavailable, "opening "+name, "this manager has had no answer from a leader for %s", warden.LeaseHold)
	}
	return nil
}

// misdates refuses the node door to a leaf that is valid by the leader's clock, but not by this
// manager's. Without the refusal, the node would stay in a session that only renews the leaf and
// gets no tasks. After the refusal, the node dials another manager.
func (d *doorRules) misdates(name string, id ca.Identity) error {
	valid := func(t time.Time) bool { return !t.Before(id.NotBefore) && !t.After(id.NotAfter) }
	own, leader := time.Now(), d.reporter.LeaderTime()
	if skew := own.Sub(leader); name == warden.DoorNode && skew.Abs() > warden.SkewMax && valid(leader) && !valid(own) {
		return warden.Errorf(warden.CodeUnavailable, "opening "+name, "this manager's clock is %s that of the leader", warden.FormatSkew(skew))
	}
	return nil
}

// refused counts and logs a refused connection. A failure at the join door counts against the rate
// limit of the remote address. A live node's ID with a key other than the recorded one raises an
// alarm.
func (d *doorRules) refused(name string, id ca.Identity, remote netip.Addr, err error) {
	d.counts.refusal(name, err)
	code := warden.CodeOf(err)
	level := slog.LevelInfo
	switch {
	case id.NodeID == "":
		level = slog.LevelDebug // Anybody can cause this, so it could flood the log.
	case code == warden.CodeEvicted:
		level = slog.LevelWarn
	case code == warden.CodeWrongKey:
		level = slog.LevelWarn
		d.alarms.Raise(id, remote, time.Now())
		d.reporter.Ask()
	}
	d.logger.Log(context.Background(), level, "refused a connection", "door", name, "node_id", id.NodeID, "role", id.Role,
		"remote", remote.String(), "code", string(code), "reason", err)
	if name == warden.DoorJoin && code != warden.CodeLimited && code != warden.CodeUnavailable {
		// The handshake failed. Refusals by the rate limit or by an unready manager are not the
		// client's fault, and do not count.
		d.limiter.Failed(remote, time.Now())
	}
}

// keyGrace is how long commitKey waits for the session to come up before it commits the key anyway.
const keyGrace = time.Second

// commitKey makes a node's next key its current key, if the node has dialled with the next key. It
// waits until the new session is up, because the commit closes the node's connections under the old
// key. It waits at most keyGrace, because the handshake has already proved that the node has the
// key.
func (d *doorRules) commitKey(ctx context.Context, c *door.Conn, up <-chan struct{}) {
	select {
	case <-up:
	case <-time.After(keyGrace):
	case <-ctx.Done():
		return
	}
	if err := d.admission.Prove(ctx, c.ID); err != nil {
		d.logger.Warn("failed to commit the new key of a node", "node_id", c.ID.NodeID, "error", err)
		c.Close() // The node will dial again.
	}
}

// breaches are the error codes of a session whose node broke the protocol or stopped answering.
var breaches = map[warden.Code]bool{warden.CodeInvalid: true, warden.CodeTooLarge: true, warden.CodeLimited: true, warden.CodeTimeout: true}

// serveNode runs the session of a node that dialled in. A session that never came up counts as a
// refusal, and so does the connection of a removed node.
func (d *doorRules) serveNode(ctx context.Context, c *door.Conn) {
	collector.Hurry() // Thousands of nodes may follow, if their manager has failed.
	p := dispatcher.Peer{
		NodeID: c.ID.NodeID, Zone: c.ID.Zone, KeyHash: c.ID.KeyHash, NotBefore: c.ID.NotBefore, NotAfter: c.ID.NotAfter,
		IP: c.Remote.String(), RenewOnly: c.Expired, RootLeft: c.RootLeft,
	}
	v := d.store.View()
	p.Tombstone = v.Tombstone(p.NodeID)
	// The key is checked again, because another key may have been approved since the handshake.
	if n := v.Node(p.NodeID); n.GetRestored() || !n.HasKey(p.KeyHash) {
		p.RenewOnly = true
	}
	up := make(chan struct{})
	served := false
	p.Up = func() {
		served = true
		close(up)
		d.reporter.Opened()
		if n := d.store.View().Node(p.NodeID); n.EffectiveRole() == api.Role_ROLE_MANAGER && !n.GetWasManager() {
			d.reporter.Ask() // A newly joined manager is waiting to be added to raft.
		}
	}
	if p.Tombstone == nil {
		go d.commitKey(ctx, c, up) // ends with ctx at the latest
	}
	err := d.dispatcher.Serve(ctx, c, p)
	// Handle only connections that simply closed, not those that the door cut.
	if cause := context.Cause(ctx); cause == nil || warden.CodeOf(cause) == warden.CodeUnavailable {
		if !served { // The dispatcher logs the end of a session that came up.
			d.logger.Info("refused a session", "node_id", p.NodeID, "reason", err)
		}
		if !served || breaches[warden.CodeOf(err)] {
			d.counts.refusal(warden.DoorNode, err)
		}
	}
	d.reporter.Ask()
}
