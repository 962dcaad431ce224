package mounts

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"

	"warden"
)

// ErrIdentityPath means that an image leaves no room for warden.IdentityDir.
var ErrIdentityPath = warden.Hint(warden.Errorf(warden.CodeInvalid, "mounting "+warden.IdentityDir, "the image has a symbolic link or a file at this path or above it"),
	"remove the link or the file from the image")

// AttachIdentity moves a detached mount to warden.IdentityDir, which must have been among t.Files
// for all calls of Check. The calling thread and unlock are as for Point. Errors: ErrIdentityPath,
// CodeInternal.
func (t *Targets) AttachIdentity(mount *os.File, unlock func(dir string) error) error {
	const op = "mounting " + warden.IdentityDir
	if real, err := Resolve(warden.IdentityDir); err != nil || real != warden.IdentityDir {
		return ErrIdentityPath
	}
	point, dir, err := t.create(warden.IdentityDir, true)
	if errors.Is(err, unix.EROFS) && unlock != nil {
		if err = unlock(dir); err == nil {
			point, _, err = t.create(warden.IdentityDir, true)
		}
	}
	if errors.Is(err, unix.ENOTDIR) {
		return ErrIdentityPath
	} else if err != nil {
		return warden.Recode(warden.CodeInternal, op, err)
	}
	defer point.Close()
	if info, err := point.Stat(); err == nil && !info.IsDir() {
		return ErrIdentityPath
	}
	return warden.Recode(warden.CodeInternal, op, unix.MoveMount(int(mount.Fd()), "", int(point.Fd()), "", unix.MOVE_MOUNT_F_EMPTY_PATH|unix.MOVE_MOUNT_T_EMPTY_PATH))
}
