package process

import (
	"cmp"
	"context"
	"os"

	"warden"
	"warden/executor"
	"warden/executor/refresh"
	"warden/tmpfsmount"
)

// The daemon builds the folder of a task's identity, so the key is never in the memory of the
// supervisor or of init. The supervisor sets the owner and makes the folder read-only, because only
// the supervisor learns the image's user. Init attaches the folder.

// identityOwner holds the UID and GID of an executor.Identity.
type identityOwner struct{ UID, GID *uint32 }

// sealIdentity sets the owner of the identity's files and makes their mount read-only. u is the
// user that the program starts as.
func (j job) sealIdentity(mount *os.File, u user) error {
	if j.IdentityOwner == nil {
		return nil
	}
	uid, uidErr := j.hostID(*cmp.Or(j.IdentityOwner.UID, new(uint32(u.UID))))
	gid, gidErr := j.hostID(*cmp.Or(j.IdentityOwner.GID, new(uint32(u.GID))))
	if err := cmp.Or(uidErr, gidErr); err != nil {
		return err
	}
	return tmpfsmount.Folder{Mount: mount}.Seal(uid, gid)
}

// ResumeIdentity implements executor.Identified.
func (t *task) ResumeIdentity(ctx context.Context) (executor.IdentityFiles, *os.File, error) {
	withInit := func(f func(refresh.Init) error) error {
		found, err := t.withInit(f)
		if !found && err == nil && !t.hasEnded() {
			// The supervisor may still be finishing a start that the previous daemon began.
			return warden.Errorf(warden.CodeUnavailable, "", "the task is just starting or ending")
		}
		return err
	}
	return refresh.Identity{Dir: t.dir, WithInit: withInit}.Resume(ctx)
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
	return refresh.Identity{Dir: t.dir, WithInit: t.refresh}
}
