package docker

import (
	"warden"
	"warden/executor"
	"warden/executor/internal/nextdir"
	"warden/executor/mounts"
)

// giveNext mounts warden.NextDir over the engine's placeholder, if the task is a maker's. The
// task's mounts must be attached.
func (t *task) giveNext(g *gateConn, spec executor.Spec, places *mounts.Targets) error {
	if !spec.Makes {
		return nil
	}
	mount, err := nextdir.Open(&t.Holder, t.e.taskDir(t.id))
	if err != nil {
		return err
	}
	return g.inside(func() error { return places.AttachFolder(warden.NextDir, mount, nil) })
}
