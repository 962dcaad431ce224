package daemon

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"warden"
	"warden/api"
	"warden/executor"
	"warden/manager"
)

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
	now := d.node.now()
	i, kf, a, m := now.identity, now.locked, now.agent, now.manager
	switch {
	case i == nil && kf == nil && r.Unguard && d.dir.has(guardDir):
		return d.guard.settle(true, &api.LeaveReply{})
	case i == nil && kf == nil:
		return nil, warden.Errorf(warden.CodeUninitialized, op, "this node belongs to no cluster")
	case now.lockedWorker() != nil && !r.Force:
		return nil, warden.Hint(workerIsLocked(op), "`wardenctl status` says why. If the TPM is lost for good, use --force, "+
			"which stops this node's tasks and deletes its keys, but keeps its volumes")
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
	self := d.report.info()
	reply := &api.LeaveReply{Warnings: afterLeaving(self.GetNodeId(), kf != nil && now.lockedWorker() == nil, m, told)}
	if a != nil {
		reply.Warnings = append(reply.Warnings, a.LostLogs()...)
	} else if d.dir.has(forwardedFile) {
		reply.Warnings = append(reply.Warnings, "the receivers of logs may lack the last lines of this node's tasks, "+
			"and their logs are deleted. A locked node forwards nothing")
	}
	reply.Warnings = append(reply.Warnings, d.volumesLeft(self.GetClusterId())...)
	d.halt()
	d.network.end(true)
	d.node.set(func(s *snapshot) { s.state, s.message, s.identity, s.locked = StateUninitialized, "", nil, nil })
	if kf != nil && kf.Guarded { // A locked guarded node has no client of its network.
		d.network.removeOrphaned(d.ctx)
	}
	d.unlocker.shares.forget()
	d.forgetListen()
	if err := d.dir.wipe(d.cfg.Executor); err != nil {
		return nil, err
	}
	d.logger.Info("left the cluster", "leader_knows", told)
	return d.guard.settle(r.Unguard, reply)
}

// afterLeaving returns warnings that tell the operator what remains to be done after this node has
// left. m is set if the node runs a manager. told reports whether the leader knows that the node
// has left.
func afterLeaving(nodeID string, isLockedManager bool, m *manager.Manager, told bool) []string {
	if m != nil && len(m.Managers().GetManagers()) == 1 {
		return []string{"this was the only manager, so the cluster no longer exists: run `wardenctl swarm leave` on each of its workers, " +
			"which stops their tasks and deletes their keys"}
	}
	if m != nil || isLockedManager {
		return []string{"the cluster still counts this manager: remove it for good with `wardenctl node rm --force` on another manager"}
	}
	remove := "remove its record for good with `wardenctl node rm " + nodeID + "` on a manager"
	if told {
		return []string{"the cluster still lists this node with the status down: " + remove}
	}
	return []string{fmt.Sprintf("no manager has confirmed that this node left: "+
		"the cluster lists it as down %s after its last heartbeat. Then %s", warden.NodeDownAfter, remove)}
}

// volumesLeft warns of the volumes that a node takes along when it leaves the cluster.
func (d *Daemon) volumesLeft(clusterID string) []string {
	const shown = 10
	lister, able := d.cfg.Executor.(executor.VolumeLister)
	if !able {
		return nil
	}
	if d.dir.has(guardDir) {
		clusterID = "guarded"
	}
	names := slices.Sorted(maps.Keys(lister.ListVolumes(clusterID)))
	if len(names) == 0 {
		return nil
	}
	if len(names) > shown {
		names = append(names[:shown], fmt.Sprintf("and %d more", len(names)-shown))
	}
	return []string{"this host keeps the data of its volumes, and the tasks that need them wait until you remove the node: " + strings.Join(names, ", ") +
		". To go on with this data, join again, and confirm the volumes before you remove the former node"}
}
