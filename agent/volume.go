package agent

import (
	"cmp"
	"context"

	"warden"
	"warden/api"
	"warden/executor"
	"warden/taskspec"
)

// guardedCluster takes the place of the cluster's ID in the volumes of a guarded node. The zone
// therefore finds its volumes in a rebuilt cluster.
const guardedCluster = "guarded"

const waitsForVolume = "waiting for another task of this node to end, which has the same volume"

// DeleteVolume deletes a volume of this node with its data, and returns when that is done.
func (s *session) DeleteVolume(ctx context.Context, req *api.DeleteVolumeRequest) (*api.DeleteVolumeReply, error) {
	if _, able := s.a.cfg.Executor.(executor.Volumes); !able {
		return s.UnimplementedSessionServer.DeleteVolume(ctx, req)
	}
	if err := s.a.removeVolume(ctx, req.GetName(), req.GetMoved(), "manager_id", s.manager); err != nil {
		return nil, err
	}
	return &api.DeleteVolumeReply{}, nil
}

// RemoveVolume deletes a volume that no task uses. The attributes by tell the log who asked.
func (a *Agent) RemoveVolume(ctx context.Context, name string, by ...any) error {
	return a.removeVolume(ctx, name, false, by...)
}

// removeVolume leaves the replaced data of a volume that has moved, because the new node lacks it.
func (a *Agent) removeVolume(ctx context.Context, name string, moved bool, by ...any) error {
	volumes, able := a.cfg.Executor.(executor.Volumes)
	if !able {
		return warden.Errorf(warden.CodeUnsupported, "", "this node has no volumes")
	}
	if err := cmp.Or(taskspec.CheckVolumeName(name), a.adopt(ctx)); err != nil {
		return err
	}
	a.mu.Lock()
	err := a.checkUnused(name)
	a.mu.Unlock()
	if err != nil {
		return err
	}
	a.cfg.Logger.Info("deleting volume", append(by, "volume", name)...)
	remove := volumes.RemoveVolume
	if folders, able := a.cfg.Executor.(volumeFolders); able && moved {
		remove = folders.MountsNode().RemoveCurrent
	}
	if err = remove(ctx, name); err != nil {
		a.cfg.Logger.Error("could not delete volume", "volume", name, "error", err)
	}
	return err
}

// checkUnused returns CodeInUse if the volume is in use by a transfer or by a task that has not
// ended. The caller holds mu.
func (a *Agent) checkUnused(volume string) error {
	if a.transfers[volume] != nil {
		return warden.Errorf(warden.CodeInUse, "", "a backup, a restore or a move is using the volume")
	}
	for _, t := range a.tasks {
		switch {
		case t.status.GetState().Ended():
		case t.record == nil: // an adopted task might use the volume; its spec is unknown
			return warden.Errorf(warden.CodeInUse, "", "task %s is using the volume", t.id)
		case t.record.HasVolume(volume):
			return warden.Errorf(warden.CodeInUse, "", "task %s is using the volume", t.record.Name())
		}
	}
	return nil
}

// awaitVolumes waits until the task may use its folders. A manager may assign the volume of a task
// that is still stopping, or of a task that it gave up while this node was offline. Two databases
// that write to one directory would corrupt it. awaitVolumes returns false if the task is told to
// stop or ctx ends.
func (t *task) awaitVolumes(ctx context.Context) bool {
	for {
		t.a.mu.Lock()
		free, crowded, changed := t.volumesFree(), t.waitsForRoom(), t.a.changed
		if free && !crowded {
			crowded = !t.claimFolders()
		}
		unleased := t.awaitsLease()
		t.a.mu.Unlock()
		switch {
		case !free:
			t.set(api.TaskState_TASK_ACCEPTED, waitsForVolume, "")
		case crowded:
			t.set(api.TaskState_TASK_ACCEPTED, "waiting for another task of the service to end on this node", "")
		case unleased:
			t.set(api.TaskState_TASK_ACCEPTED, "waiting for its lease", "")
		default:
			return t.awaitExpected(ctx)
		}
		select {
		case <-changed:
		case <-t.stop:
			return false
		case <-ctx.Done():
			return false
		}
	}
}

// volumesFree reports whether the task's volumes are free of transfers, and of writers that are
// stopping or may have to stop. The node knows which tasks must stop only after the manager has
// named all its tasks, so no volume is free before then. The caller holds Agent.mu.
func (t *task) volumesFree() bool {
	for name := range t.record.Volumes() {
		if copying := t.a.transfers[name]; !t.settled || copying != nil && !copying.Live {
			return false
		}
		for _, other := range t.a.tasks {
			if other != t && !other.status.GetState().Ended() && (other.record == nil || (other.stopping && other.record.Writes(name))) {
				return false
			}
		}
	}
	return true
}

// settle records that the manager has named all tasks of this node. The caller holds Agent.mu.
func (a *Agent) settle() {
	for _, t := range a.tasks {
		t.settled = true
	}
	a.wake()
}

// wake wakes all goroutines that wait for a task to arrive, to end, to lose a client or to be
// removed. The caller holds Agent.mu.
func (a *Agent) wake() {
	close(a.changed)
	a.changed = make(chan struct{})
}

// await waits until holds returns true, and reports whether that happened before ctx ended. holds
// is called under mu, at once and after each wake.
func (a *Agent) await(ctx context.Context, holds func() bool) bool {
	for {
		a.mu.Lock()
		held, changed := holds(), a.changed
		a.mu.Unlock()
		if held {
			return true
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return false
		}
	}
}
