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
	"warden/join"
	"warden/liveness"
	"warden/store"
)

// doorkeeper says who may pass the doors of this manager, and sees to those who come through the node door and the join door.
type doorkeeper struct {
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

// judge is Config.Judge of the doors: by the current state. A replica may be a moment behind the commit that made a node or
// renewed its key: what looks unknown at a handshake is judged again after it has caught up.
//
// Who comes to the node door after the lease was lost is not let in, also where the handshake began before: those sessions were cut.
func (k *doorkeeper) judge(name string, id ca.Identity, live bool) error {
	if !live {
		if err := k.holds(name); err != nil {
			return err
		}
	}
	err := judge(k.store.View(), name, id, live, k.lease.MayPush())
	if code := warden.CodeOf(err); live || code != warden.CodeWrongKey && code != warden.CodeDenied {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	if serr := k.reporter.CatchUp(ctx); serr != nil {
		return err
	}
	return judge(k.store.View(), name, id, live, k.lease.MayPush())
}

// pinned reports whether the record of the subject holds the key of its leaf. A replica that was restarted is empty or as old as its snapshot until
// there is a leader. Until then its log and the node's own list of managers count, too: or a cluster that was off for longer than a leaf lives never
// met again.
func (k *doorkeeper) pinned(id ca.Identity) bool {
	v := k.store.View()
	if t := v.Tombstone(id.NodeID); t != nil {
		return slices.ContainsFunc(t.KeyHashes, func(h []byte) bool { return bytes.Equal(h, id.KeyHash[:]) })
	}
	n := v.Node(id.NodeID)
	if n.HasKey(id.KeyHash) || k.lease.Ready() {
		return n.HasKey(id.KeyHash)
	}
	for _, i := range k.known().GetManagers() {
		if n == nil && i.NodeId == id.NodeID && slices.ContainsFunc(i.KeyHashes, func(h []byte) bool { return bytes.Equal(h, id.KeyHash[:]) }) {
			return true
		}
	}
	return k.store.LoggedNode(id.NodeID).HasKey(id.KeyHash)
}

func (k *doorkeeper) serveJoin(ctx context.Context, s *join.Server, c *door.Conn) {
	k.counts.refusal(warden.DoorJoin, s.Serve(ctx, c.Conn)) // it logs what fails
}

// allow runs before anything else of a connection.
func (k *doorkeeper) allow(name string, remote netip.Addr) error {
	if name != warden.DoorRaft && !k.lease.Ready() {
		return warden.Errorf(warden.CodeUnavailable, "opening "+name, "this manager has not caught up with the leader yet")
	}
	if name == warden.DoorJoin {
		return k.limiter.Allow(remote, time.Now())
	}
	return k.holds(name)
}

// holds refuses sessions to a manager that has lost its lease for good.
func (k *doorkeeper) holds(name string) error {
	if name == warden.DoorNode && k.lease.Age(time.Now()) > warden.LeaseHold {
		return warden.Errorf(warden.CodeUnavailable, "opening "+name, "this manager has had no answer from a leader for %s", warden.LeaseHold)
	}
	return nil
}

// refused counts against an address what did not get through the join door, and raises the alarm where a live node's ID
// comes with another key.
func (k *doorkeeper) refused(name string, id ca.Identity, remote netip.Addr, err error) {
	k.counts.refusal(name, err)
	code := warden.CodeOf(err)
	level := slog.LevelInfo
	if id.NodeID == "" {
		level = slog.LevelDebug // anybody can cause it, as often as they like
	}
	if code == warden.CodeWrongKey || code == warden.CodeEvicted {
		level = slog.LevelWarn
	}
	if code == warden.CodeWrongKey {
		k.alarms.Raise(id, remote, time.Now())
		k.reporter.Ask()
	}
	k.logger.Log(context.Background(), level, "refused a connection", "door", name, "node_id", id.NodeID, "role", id.Role,
		"remote", remote.String(), "code", string(code), "reason", err)
	if name == warden.DoorJoin && code != warden.CodeLimited && code != warden.CodeUnavailable {
		k.limiter.Failed(remote, time.Now()) // a handshake that broke; what a limit or this manager refused is nobody's failure
	}
}

// keyGrace is how long a new key waits for its session to be up before it is committed as the node's.
const keyGrace = time.Second

// commitKey commits the key of a node that dialled with its next one as its current one: when the session is up, since the commit cuts
// what the node has under the old key. The handshake has proved the key: a session that is slow to come up does not hold it up for long.
func (k *doorkeeper) commitKey(ctx context.Context, c *door.Conn, up <-chan struct{}) {
	grace := time.NewTimer(keyGrace)
	defer grace.Stop()
	select {
	case <-up:
	case <-grace.C:
	case <-ctx.Done():
		return
	}
	if err := k.admission.Prove(ctx, c.ID); err != nil {
		k.logger.Warn("failed to commit the new key of a node", "node_id", c.ID.NodeID, "error", err)
		c.Close() // it dials again
	}
}

// breaches are what a session ends with that does not just close: its node broke the protocol, or fell silent.
var breaches = map[warden.Code]bool{warden.CodeInvalid: true, warden.CodeTooLarge: true, warden.CodeLimited: true, warden.CodeTimeout: true}

// serveNode runs the session of a node that dialled in. One that never came to be counts as refused, as does what a removed node gets.
func (k *doorkeeper) serveNode(ctx context.Context, c *door.Conn) {
	p := dispatcher.Peer{
		NodeID: c.ID.NodeID, Zone: c.ID.Zone, KeyHash: c.ID.KeyHash, NotBefore: c.ID.NotBefore, NotAfter: c.ID.NotAfter,
		IP: c.Remote.String(), RenewOnly: c.Expired, RootLeft: c.RootLeft,
	}
	p.Tombstone = k.store.View().Tombstone(p.NodeID)
	up := make(chan struct{})
	served := false
	p.Up = func() {
		served = true
		close(up)
		if n := k.store.View().Node(p.NodeID); n.EffectiveRole() == api.Role_ROLE_MANAGER && !n.GetWasManager() {
			k.reporter.Ask() // a joiner, which waits to be added to raft
		}
	}
	if p.Tombstone == nil {
		go k.commitKey(ctx, c, up) // ends with ctx at the latest
	}
	err := k.dispatcher.Serve(ctx, c, p)
	if cause := context.Cause(ctx); cause == nil || warden.CodeOf(cause) == warden.CodeUnavailable { // just closed, and not cut by the door
		if !served { // else the dispatcher has logged its end
			k.logger.Info("refused a session", "node_id", p.NodeID, "reason", err)
		}
		if !served || breaches[warden.CodeOf(err)] {
			k.counts.refusal(warden.DoorNode, err)
		}
	}
	k.reporter.Ask()
}
