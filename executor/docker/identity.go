package docker

import (
	"context"
	"os"

	"warden"
	"warden/executor"
	"warden/executor/mounts"
	"warden/executor/refresh"
)

// giveIdentity mounts the folder of the task's identity over the engine's placeholder, if the task
// has an identity. The task's mounts must be attached.
func (e *Executor) giveIdentity(g *gateConn, spec executor.Spec, places *mounts.Targets) error {
	const op = "giving the task its identity"
	id := spec.Identity
	if id == nil {
		return nil
	}
	o, err := g.owner()
	if err != nil {
		return warden.Recode(warden.CodeInternal, op, err)
	}
	uid, gid, okUID, okGID := o.uid, o.gid, true, true
	if id.UID != nil {
		uid, okUID = o.uids.host(*id.UID)
	}
	if id.GID != nil {
		gid, okGID = o.gids.host(*id.GID)
	}
	if !okUID || !okGID {
		return warden.Hint(warden.Errorf(warden.CodeInvalid, op, "containers of this engine cannot have the uid or gid of the files"), "choose a lower uid and gid in --identity-files")
	}
	folder, err := refresh.NewIdentity(e.taskDir(spec.TaskID), id)
	if err != nil {
		return err
	}
	defer folder.Mount.Close()
	if err := folder.Seal(uid, gid); err != nil {
		return warden.Wrap(op, err)
	}
	return warden.Wrap(op, g.inside(func() error { return places.AttachIdentity(folder.Mount, nil) }))
}

// ResumeIdentity implements executor.Identified.
func (t *task) ResumeIdentity(ctx context.Context) (executor.IdentityFiles, *os.File, error) {
	return t.identity().Resume(ctx)
}

// RenewIdentity implements executor.Identified.
func (t *task) RenewIdentity(ctx context.Context, files executor.IdentityFiles, signal string) error {
	return t.identity().Renew(ctx, files, signal)
}

// VisitIdentity implements executor.Visitable.
func (t *task) VisitIdentity(ctx context.Context, f func(executor.IdentityVersion, string) error) error {
	return t.identity().Visit(ctx, f)
}

func (t *task) identity() refresh.Identity {
	return refresh.Identity{Dir: t.e.taskDir(t.id), WithInit: t.refresh}
}
