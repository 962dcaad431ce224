package mounts

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"

	"warden"
)

// ErrIdentityPath means that an image leaves no room for warden.IdentityDir.
var ErrIdentityPath = blocked(warden.IdentityDir)

// Blocked returns the error for an image that leaves no room for one of Warden's folders.
func Blocked(folder string) error {
	if folder == warden.IdentityDir {
		return ErrIdentityPath
	}
	return blocked(folder)
}

func blocked(folder string) error {
	return warden.Hint(warden.Errorf(warden.CodeInvalid, "mounting "+folder, "the image has a symbolic link or a file at this path or above it"),
		"remove the link or the file from the image")
}

// AttachIdentity is AttachFolder for warden.IdentityDir.
func (t *Targets) AttachIdentity(mount *os.File, unlock func(dir string) error) error {
	return t.AttachFolder(warden.IdentityDir, mount, unlock)
}

// AttachFolder moves a detached mount to folder, which must have been among t.Files for all calls
// of Check. The calling thread and unlock are as for Point. Errors: that of Blocked, CodeInternal.
func (t *Targets) AttachFolder(folder string, mount *os.File, unlock func(dir string) error) error {
	op := "mounting " + folder
	if real, err := Resolve(folder); err != nil || real != folder {
		return Blocked(folder)
	}
	point, dir, err := t.create(folder, true)
	if errors.Is(err, unix.EROFS) && unlock != nil {
		if err = unlock(dir); err == nil {
			point, _, err = t.create(folder, true)
		}
	}
	if errors.Is(err, unix.ENOTDIR) {
		return Blocked(folder)
	} else if err != nil {
		return warden.Recode(warden.CodeInternal, op, err)
	}
	defer point.Close()
	if info, err := point.Stat(); err == nil && !info.IsDir() {
		return Blocked(folder)
	}
	return warden.Recode(warden.CodeInternal, op, unix.MoveMount(int(mount.Fd()), "", int(point.Fd()), "", unix.MOVE_MOUNT_F_EMPTY_PATH|unix.MOVE_MOUNT_T_EMPTY_PATH))
}
