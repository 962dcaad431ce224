package daemon

import (
	"context"
	"path"

	"warden"
	"warden/api"
	"warden/executor"
	"warden/guard"
	"warden/internal/durable"
	"warden/internal/sensitive"
)

// hostGuard keeps the pins and the zone keys of a guarded host in the state directory. The caller
// of a method that changes them holds Daemon.op.
type hostGuard struct{ env }

// refuse puts a refusal of a guarded host into the log and into the node's report.
func (h *hostGuard) refuse(err error) {
	h.logger.Error("refused a manager's request", "error", err)
	if l := h.node.ledger(); l != nil {
		l.Refused(err)
	}
}

// describe describes the host's guard, or returns nil if the host is not guarded.
func (h *hostGuard) describe() *api.HostGuard {
	l := h.node.ledger()
	if l == nil && !h.dir.has(guardDir) {
		return nil
	}
	g := &api.HostGuard{}
	if p, err := h.dir.readPins(); err == nil { // The next start or join reports the error.
		g.Zone, g.Pin = p.zone, p.newest().Bytes()
	}
	if l != nil {
		g.Zone, g.KeyIds, g.Report = l.Keys().Zone(), l.Keys().IDs(), l.Report()
		if key := l.Charter().Rules().GetKey(); key != nil {
			g.CharterKeyId = guard.KeyID(key)
		}
	}
	return g
}

var errNotGuarded = warden.Hint(warden.Errorf(warden.CodeInvalid, "", "this host is not guarded"),
	"only a fresh host can become guarded, with `wardenctl swarm join --guard PIN --guard-key FILE`")

// SetGuard stores another pin, other zone keys, or both, and puts them in force.
func (l *local) SetGuard(ctx context.Context, r *api.GuardSettings) (*api.HostGuard, error) {
	defer clear(r.Keys)
	defer l.d.seal.kick()
	l.d.op.Lock()
	defer l.d.op.Unlock()
	if err := l.d.guard.set(ctx, r); err != nil {
		return nil, api.Error(warden.Wrap("changing the guard", err))
	}
	return l.d.guard.describe(), nil
}

func (h *hostGuard) set(ctx context.Context, r *api.GuardSettings) error {
	if h.describe() == nil {
		return errNotGuarded
	}
	p, err := h.dir.readPins()
	if err != nil {
		return err
	}
	repin := len(r.Pin) > 0
	pin, err := pinOf(r.Pin)
	if repin && err != nil {
		return err
	}
	if len(r.Keys) > 0 {
		if err := h.setZoneKeys(ctx, p, r, repin); err != nil {
			return err
		}
	}
	if !repin {
		return nil
	}
	if err := h.dir.writePins(p.with(pin)); err != nil {
		return err
	}
	if l := h.node.ledger(); l != nil {
		l.Repin(pin)
		if _, _, a := h.node.parts(); a != nil {
			a.Redial() // A manager asks only a new session how much of the chain the node has.
		}
	}
	h.logger.Info("changed the pin", "pin", pin.String())
	return nil
}

// setZoneKeys replaces the node's zone keys by those in the file. The key in use may go only if the
// node also gets a pin, because an outdated file would cut the node off.
func (h *hostGuard) setZoneKeys(ctx context.Context, p pins, r *api.GuardSettings, repin bool) error {
	if h.node.now().lockedWorker() != nil {
		return workerIsLocked("")
	}
	l := h.node.ledger()
	if l == nil {
		return warden.Hint(warden.Errorf(warden.CodeUninitialized, "", "a host outside a cluster keeps no zone key"), "give the file to `wardenctl swarm join --guard PIN --guard-key FILE`")
	}
	keys, err := h.cfg.parseZoneKeys(ctx, r.Keys)
	if err != nil {
		return err
	}
	if err := p.checkKeys(keys); err != nil {
		return err
	}
	if used := l.Charter().Rules().GetKey(); !repin && l.Keys().Has(used) && !keys.Has(used) {
		return warden.Hint(warden.Errorf(warden.CodeWrongKey, "", "the file lacks zone key %s, which the node's charter names", guard.KeyID(used)),
			"use the newest key file. To drop that key all the same, also give the newest pin: `wardenctl swarm guard PIN --key FILE`")
	}
	if err := h.dir.noteKeyFile(keys, r.KeyFile); err != nil {
		return err
	}
	if err := h.node.now().identity.storeZoneKeys(keys); err != nil {
		return err
	}
	l.SetKeys(keys)
	h.logger.Info("changed the zone keys", "key_ids", keys.IDs())
	return nil
}

// storeZoneKeys replaces the zone keys on the disk.
func (i *identity) storeZoneKeys(keys *guard.Keys) error {
	i.mu.Lock()
	defer i.mu.Unlock()
	if !i.id.IsSealedWorker() {
		return stateDir{path: i.dir}.writeZoneKeys(keys)
	}
	next := i.id
	next.ZoneKeys = sensitive.New(keys.Encode())
	return i.rewriteWorker(next)
}

// settle ends the guard of a host that has left its cluster, if unguard is set. It adds a
// warning to the reply that says whether the host stays guarded.
func (h *hostGuard) settle(unguard bool, reply *api.LeaveReply) (*api.LeaveReply, error) {
	if !h.dir.has(guardDir) {
		return reply, nil
	}
	warning := "this host stays guarded, and joins only with --guard: `wardenctl swarm leave --unguard` ends that, " +
		"and gives managers control of its volumes"
	if unguard {
		if err := durable.RemoveAll(h.dir.file(guardDir)); err != nil {
			return nil, warden.Wrap("ending the guard", err)
		}
		h.logger.Warn("this host is no longer guarded")
		warning = "the managers of this host's next cluster can read and delete the volumes in " + h.dir.file(volumesDir)
		if h.cfg.GuardKeyFile != "" {
			warning += ": also delete " + h.cfg.GuardKeyFile + ", and start the daemon without --guard"
		}
	}
	reply.Warnings = append(reply.Warnings, warning)
	return reply, nil
}

// RemoveLocalVolume deletes a volume of a guarded host, also outside a cluster.
func (l *local) RemoveLocalVolume(ctx context.Context, r *api.RemoveLocalVolumeRequest) (*api.RemoveLocalVolumeReply, error) {
	return &api.RemoveLocalVolumeReply{}, api.Error(warden.Wrap("deleting volume "+warden.Clip(r.Name), l.d.removeVolume(ctx, r.Name)))
}

func (d *Daemon) removeVolume(ctx context.Context, name string) error {
	actor, err := d.node.actorOf(ctx)
	if err != nil {
		return err
	}
	d.op.Lock()
	defer d.op.Unlock()
	if d.guard.describe() == nil {
		return warden.Hint(errNotGuarded, "to delete the volume's data, run `wardenctl volume rm` on a manager")
	}
	if d.node.now().lockedWorker() != nil { // Only the agent knows whether a task uses the volume.
		return workerIsLocked("")
	}
	_, _, a := d.node.parts()
	// A missing volume is removed too, which completes an interrupted removal.
	existed := d.dir.has(path.Join(volumesDir, name))
	if a != nil {
		err = a.RemoveVolume(ctx, name, "uid", actor.Name)
	} else if volumes, able := d.cfg.Executor.(executor.Volumes); able {
		d.logger.Info("deleting volume", "uid", actor.Name, "volume", name)
		err = volumes.RemoveVolume(ctx, name)
	}
	if err == nil && !existed {
		return warden.Hint(warden.Errorf(warden.CodeNotFound, "", "this host has no such volume"), "the host's volumes are the folders in "+d.dir.file(volumesDir))
	}
	return err
}
