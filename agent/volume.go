package agent

import (
	"context"

	"warden"
	"warden/api"
	"warden/executor"
	"warden/taskspec"
)

const waitsForVolume = "waiting for another task of this node to end, which has the same volume"

// DeleteVolume deletes a volume of this node with its data, and returns when that is done.
func (s *session) DeleteVolume(ctx context.Context, req *api.DeleteVolumeRequest) (*api.DeleteVolumeReply, error) {
	volumes, able := s.a.cfg.Executor.(executor.Volumes)
	if !able {
		return s.UnimplementedSessionServer.DeleteVolume(ctx, req)
	}
	if err := taskspec.CheckVolumeName(req.GetName()); err != nil {
		return nil, err
	}
	if name := s.a.volumeUser(req.GetName()); name != "" {
		return nil, warden.Errorf(warden.CodeInUse, "", "task %s has it", name)
	}
	s.a.cfg.Logger.Info("deleting volume", "manager_id", s.manager, "volume", req.GetName())
	if err := volumes.RemoveVolume(ctx, req.GetName()); err != nil {
		s.a.cfg.Logger.Error("could not delete volume", "volume", req.GetName(), "error", err)
		return nil, err
	}
	return &api.DeleteVolumeReply{}, nil
}

// volumeUser names a task that has the volume and has not ended; "": none.
func (a *Agent) volumeUser(volume string) string {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, t := range a.tasks {
		switch {
		case t.status.GetState().Ended():
		case t.record == nil: // of a former daemon: the manager has yet to say what it is
			return t.id
		case t.record.HasVolume(volume):
			return t.record.Name()
		}
	}
	return ""
}

// awaitVolumes returns once the task may have its volumes. A manager gives it those of a task that is to end, or that it has given up while this node was
// away: two databases at work on one folder would destroy it. false: the task was told to stop, or ctx has ended.
func (t *task) awaitVolumes(ctx context.Context) bool {
	for {
		t.a.mu.Lock()
		free, changed := t.volumesFree(), t.a.changed
		t.a.mu.Unlock()
		if free {
			return true
		}
		t.set(api.TaskState_TASK_ACCEPTED, waitsForVolume, "")
		select {
		case <-changed:
		case <-t.stop:
			return false
		case <-ctx.Done():
			return false
		}
	}
}

// volumesFree reports whether no task that ends, or may have to, has one of the task's volumes. Which tasks have to end is known when the manager has named all that this
// node has to run. Called with Agent.mu held.
func (t *task) volumesFree() bool {
	for name := range t.record.Volumes() {
		if !t.settled {
			return false
		}
		for _, other := range t.a.tasks {
			if other != t && !other.status.GetState().Ended() && (other.record == nil || other.stopping && other.record.HasVolume(name)) {
				return false
			}
		}
	}
	return true
}

// settle notes that the manager has named all tasks of this node. Called with Agent.mu held.
func (a *Agent) settle() {
	for _, t := range a.tasks {
		t.settled = true
	}
	a.wake()
}

// wake has those look again who wait for a task to end or to be gone. Called with Agent.mu held.
func (a *Agent) wake() {
	close(a.changed)
	a.changed = make(chan struct{})
}
