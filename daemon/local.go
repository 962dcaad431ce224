package daemon

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"warden"
	"warden/api"
	"warden/autolock"
	"warden/ca"
	"warden/internal/courier"
	"warden/manager"
)

// local implements the Local service, whose calls concern this daemon and are served in every
// state.
type local struct {
	api.UnimplementedLocalServer
	d *Daemon
}

// fresh returns CodeInitialized if this node already belongs to a cluster. d.op is held.
func (d *Daemon) fresh(op string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.state == StateLocked || d.identity != nil {
		return warden.Hint(warden.Errorf(warden.CodeInitialized, op, "this node belongs to a cluster already"),
			"`wardenctl status` shows that cluster. "+
				"To change clusters, first run `wardenctl swarm leave`, which stops this node's tasks and deletes its keys")
	}
	return nil
}

// awaitReady waits up to 30 seconds until the manager is ready, and logs a warning if it is not.
func (d *Daemon) awaitReady(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	for again := true; again; again = warden.Sleep(ctx, 10*time.Millisecond) {
		if _, m, _ := d.parts(); m != nil && m.Ready() {
			return
		}
	}
	err := warden.Recode(warden.CodeTimeout, "waiting for the manager to be ready", ctx.Err())
	d.logger.Warn("the manager is not ready yet", "error", err)
}

// Unlock starts a locked manager with the unlock key, and then wipes that key from memory. It also
// collects shares until they make the key.
func (l *local) Unlock(ctx context.Context, r *api.UnlockRequest) (*api.UnlockReply, error) {
	actor, err := l.d.actorOf(ctx)
	if err != nil {
		return nil, api.Error(err)
	}
	reply, err := l.d.unlock(actor, r)
	return reply, api.Error(err)
}

func (d *Daemon) unlock(actor *api.Actor, r *api.UnlockRequest) (*api.UnlockReply, error) {
	const op = "unlocking"
	d.op.Lock()
	defer d.op.Unlock()
	d.mu.Lock()
	kf, state := d.locked, d.state
	d.mu.Unlock()
	if kf == nil {
		if state == StateRunning {
			return nil, warden.Errorf(warden.CodeInvalid, op, "this node is not locked")
		}
		return nil, warden.Errorf(warden.CodeUninitialized, op, "this node belongs to no cluster")
	}
	switch {
	case r.ForgetShares:
		return d.forgetShares(actor, kf), nil
	case len(r.SealedShare) > 0:
		return d.takeShare(actor, kf, r.SealedShare)
	}
	err := d.receive(r.SealedKey, "an unlock key", warden.UnlockKeyTextMax, func(text []byte) error { return d.unlockWith(kf, text) })
	d.noteUnlock(actor, err)
	if err != nil {
		return nil, err
	}
	return &api.UnlockReply{NodeId: kf.NodeID}, nil
}

// receive opens a text that was sealed to the inbox of this locked manager, passes the text to use,
// and wipes it. d.op is held.
func (d *Daemon) receive(sealed []byte, what string, limit int, use func(text []byte) error) error {
	if len(sealed) > limit+courier.Overhead {
		return warden.Errorf(warden.CodeTooLarge, "unlocking", "%s has at most %d bytes", what, limit)
	}
	d.mu.Lock()
	inbox := d.inbox
	d.mu.Unlock()
	text, err := inbox.Open(sealed)
	if err != nil {
		return warden.Wrap("unlocking", err)
	}
	defer text.Wipe()
	return text.Use(use)
}

// unlockWith opens the key file with the text of an unlock key, and starts the node. d.op is held.
func (d *Daemon) unlockWith(kf *autolock.KeyFile, text []byte) error {
	key, err := autolock.ParseUnlockKey(text)
	if err != nil {
		return err
	}
	defer key.Wipe()
	id, err := kf.Unlock(key)
	if err != nil {
		return err
	}
	recipient := key.Recipient()
	if err := d.start(id, &recipient); err != nil {
		d.rereadLockedFile()
		return warden.Wrap("unlocking", err)
	}
	d.logger.Info("unlocked", "unlock_key_id", recipient.KeyID())
	return nil
}

// Leave tells the cluster that this node leaves, stops its tasks and wipes its state. Without
// Force, it refuses to do so on a manager, which must be demoted first.
func (l *local) Leave(ctx context.Context, r *api.LeaveRequest) (*api.LeaveReply, error) {
	reply, err := l.d.leave(ctx, r)
	return reply, api.Error(err)
}

func (d *Daemon) leave(ctx context.Context, r *api.LeaveRequest) (*api.LeaveReply, error) {
	const op = "leaving"
	d.op.Lock()
	defer d.op.Unlock()
	d.mu.Lock()
	i, kf, a, m := d.identity, d.locked, d.agent, d.manager
	d.mu.Unlock()
	switch {
	case i == nil && r.Unguard && d.dir.has(guardDir):
		return d.settleGuard(true, &api.LeaveReply{})
	case i == nil && kf == nil:
		return nil, warden.Errorf(warden.CodeUninitialized, op, "this node belongs to no cluster")
	case kf != nil && !r.Force:
		return nil, warden.Hint(warden.Errorf(warden.CodeLocked, op, "this manager is locked, and leaving deletes its copy of the cluster's state"),
			"unlock it first with `wardenctl swarm unlock`, or use --force if you do not need its state")
	case m != nil && !r.Force:
		return nil, warden.Hint(warden.Errorf(warden.CodeInUse, op, "this node is a manager"),
			"demote it first with `wardenctl node demote`. "+
				"With --force, the remaining managers still count it for their majority. "+
				"If the last manager leaves, the cluster and all its secrets are lost")
	}
	if d.ctx.Err() != nil {
		return nil, warden.Errorf(warden.CodeUnavailable, op, "the daemon is stopping")
	}
	if err := d.dir.markJoined(); err != nil {
		return nil, warden.Wrap(op, err)
	}
	// Once tasks are being stopped, the leave goes on even if the caller or the daemon ends.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), removeTime)
	defer cancel()
	told := false
	if a != nil {
		var err error
		if told, err = a.Leave(ctx); err != nil {
			return nil, warden.Wrap(op, err)
		}
	}
	reply := &api.LeaveReply{Warnings: afterLeaving(i, kf, m, told)}
	if a != nil {
		reply.Warnings = append(reply.Warnings, a.LostLogs()...)
	} else if d.dir.has(forwardedFile) {
		reply.Warnings = append(reply.Warnings, "the receivers of logs may lack the last lines of this node's tasks, "+
			"and their logs are deleted. A locked manager forwards nothing")
	}
	if i != nil {
		id, _ := i.now()
		reply.Warnings = append(reply.Warnings, d.volumesLeft(id.ClusterID)...)
	}
	d.halt()
	d.endNetwork(true)
	d.set(func() { d.state, d.message, d.identity, d.locked = StateUninitialized, "", nil, nil })
	d.shares.forget()
	d.forgetListen()
	if err := d.dir.wipe(d.cfg.Executor); err != nil {
		return nil, err
	}
	d.logger.Info("left the cluster", "leader_knows", told)
	return d.settleGuard(r.Unguard, reply)
}

// inForce returns the address at which other nodes are told to dial this manager. d.mu is held.
func (d *Daemon) inForce(id string) string {
	if d.manager != nil {
		if n := d.manager.Store().View().Node(id); n != nil {
			return n.Address
		}
	}
	return d.identity.manager(id).GetAddress()
}

// afterLeaving returns warnings that tell the operator what remains to be done after this node has
// left. i is set if the node is unlocked, kf if it is locked, and m if it runs a manager. told
// reports whether the leader knows that the node has left.
func afterLeaving(i *identity, kf *autolock.KeyFile, m *manager.Manager, told bool) []string {
	if m != nil && len(m.Managers().GetManagers()) == 1 {
		return []string{"this was the only manager, so the cluster no longer exists: run `wardenctl swarm leave` on each of its workers, " +
			"which stops their tasks and deletes their keys"}
	}
	if m != nil || kf != nil {
		return []string{"the cluster still counts this manager: remove it for good with `wardenctl node rm --force` on another manager"}
	}
	id, _ := i.now()
	remove := "remove its record for good with `wardenctl node rm " + id.NodeID + "` on a manager"
	if told {
		return []string{"the cluster still lists this node with the status down: " + remove}
	}
	return []string{fmt.Sprintf("no manager has confirmed that this node left: the cluster lists it as down %s after its last heartbeat. Then %s", warden.NodeDownAfter, remove)}
}

// Info returns the daemon's state and identity. It never fails.
func (l *local) Info(_ context.Context, r *api.InfoRequest) (*api.InfoReply, error) {
	info := l.d.info()
	info.Notes, info.Guard = l.d.hostNotes(), l.d.hostGuard()
	if info.State == StateUninitialized {
		info.Message = cmp.Or(info.Message, l.d.autoJoinNote())
	}
	for _, err := range l.d.troubles() {
		info.Troubles = append(info.Troubles, api.Detail(err))
	}
	if r.GetFacts() {
		info.Facts = l.d.facts()
	}
	if r.GetHost() {
		info.Description = l.d.describe()
		if i, _, _ := l.d.parts(); i != nil {
			list, _ := i.known()
			info.Managers = list.GetManagers()
			if to := i.sealedTo(); to != nil {
				info.UnlockRecipient, info.UnlockShares = to[:], l.d.dir.readShares()
			}
		}
	}
	return info, nil
}

// sealedTo returns the recipient to which the key file is sealed, or nil if there is none.
func (i *identity) sealedTo() *autolock.Recipient {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.recipient
}

func (d *Daemon) info() *api.InfoReply {
	d.mu.Lock()
	defer d.mu.Unlock()
	r := &api.InfoReply{
		State: d.state, Message: d.message, Hostname: d.cfg.hostname(), Version: d.cfg.Version, StateDir: d.cfg.StateDir,
		Executor: d.cfg.Executor.Name(), Address: d.addresses.listen(), ApplyVersion: warden.ApplyVersion,
	}
	if d.cfg.Discovery != nil {
		r.Discovery = d.cfg.Discovery.String()
	}
	switch {
	case d.locked != nil:
		r.ClusterId, r.NodeId, r.UnlockKeyId, r.Role = d.locked.ClusterID, d.locked.NodeID, d.locked.KeyID, api.Role_ROLE_MANAGER
		r.UnlockInbox, r.UnlockRecipient = d.inbox.Public(), d.locked.Recipient()[:]
		r.UnlockShares, r.UnlockProgress = d.shares.record(), d.shares.progress()
		r.Message = "its state stays encrypted until `wardenctl swarm unlock` gets the unlock key whose ID is " + d.locked.KeyID
	case d.identity != nil:
		id, leaf := d.identity.now()
		r.ClusterId, r.NodeId, r.Zone, r.Role = id.ClusterID, id.NodeID, leaf.Zone, api.Role_ROLE_WORKER
		if id.Role == ca.RoleManager {
			r.Role = api.Role_ROLE_MANAGER
			r.Address = cmp.Or(d.inForce(id.NodeID), r.Address)
		}
		r.KeyHash = leaf.KeyHash[:]
		r.LeafSubject = "CN=" + id.NodeID + ",OU=" + leaf.Role + ",O=" + id.ClusterID
		r.LeafNotBeforeNs, r.LeafNotAfterNs = leaf.NotBefore.UnixNano(), leaf.NotAfter.UnixNano()
		if d.agent != nil {
			r.Tasks, r.NeedsApproval = d.agent.Tasks(), d.agent.NeedsApproval()
			id, since := d.agent.Session()
			if r.SessionManager = id; id != "" {
				r.SessionSinceNs = since.UnixNano()
			}
		}
		if d.manager != nil && !d.manager.Ready() {
			r.Message = "this manager has not caught up with a leader yet"
		} else if d.keeper != nil {
			r.Message = d.keeper.trouble()
		}
	}
	return r
}
