package docker

import (
	"cmp"
	"os"
	"slices"

	"golang.org/x/sys/unix"

	"warden"
	"warden/executor"
	"warden/executor/mounts"
	"warden/tmpfsmount"
)

// ownFolders returns the folders that the daemon mounts: for secrets, an identity and a maker.
func ownFolders(spec executor.Spec) (all []string) {
	if together, _ := executor.SplitSecrets(spec.Secrets); len(together) > 0 {
		all = append(all, warden.SecretsDir)
	}
	if spec.Identity != nil {
		all = append(all, warden.IdentityDir)
	}
	if spec.Makes {
		all = append(all, warden.NextDir)
	}
	return all
}

// followLinks returns the spec and its plan after moving each secret that the image's symlinks lead
// into warden.SecretsDir. That directory is read-only, so such a secret cannot be mounted on its
// own there. Errors: those of check.
func (g *gateConn) followLinks(spec executor.Spec, p plan) (executor.Spec, plan, error) {
	together, apart := executor.SplitSecrets(spec.Secrets)
	if len(together) == 0 || len(apart) == 0 {
		return spec, p, nil
	}
	const op = "following the image's symbolic links into " + warden.SecretsDir
	err := g.inside(func() error {
		for i, f := range apart {
			apart[i].Target = cmp.Or(mounts.InSecretsDir("", f.Target, mounts.TargetsOf(spec.Mounts)), f.Target)
		}
		return nil
	})
	if err != nil {
		return spec, p, warden.Recode(warden.CodeInternal, op, err)
	}
	spec.Secrets = append(together, apart...)
	p, err = check(spec)
	return spec, p, warden.Wrap(op, err)
}

// placeFiles mounts the files that the engine cannot mount, each from a tmpfs of its own. These
// are the secrets outside warden.SecretsDir, for which the engine has only an empty placeholder,
// and the configs that lie inside the task's mounts. The mounts must be attached, so that no
// volume is ever filled with a secret.
func (e *Executor) placeFiles(g *gateConn, spec executor.Spec, places *mounts.Targets) error {
	const op = "giving the task its secrets and configs"
	_, apart := executor.SplitSecrets(spec.Secrets)
	// On a kernel without detached mounts, a task has neither secrets nor mounts.
	if len(spec.Configs)+len(apart) == 0 || e.mounts != tmpfsmount.Detached {
		return nil
	}
	// The engine has placed the configs, and those of an older service need no further check.
	if len(apart)+len(spec.Mounts) == 0 && spec.Identity == nil && !spec.Makes && spec.Container.Edition < warden.FirstEdition {
		return nil
	}
	o, err := g.owner()
	if err != nil {
		return warden.Recode(warden.CodeInternal, op, err)
	}
	files, err := o.own(slices.Concat(spec.Configs, apart))
	if err != nil {
		return err
	}
	onDisk := make([]os.FileInfo, len(spec.Configs))
	for n := range onDisk {
		if onDisk[n], err = os.Stat(e.configFile(spec.TaskID, n)); err != nil {
			return warden.Recode(warden.CodeInternal, op, err)
		}
	}
	return g.inside(func() error {
		_ = unix.Umask(0) // of this thread only
		for n, f := range files {
			isSecret := n >= len(onDisk)
			point, err := places.Point(mounts.File{Target: f.Name, IsSecret: isSecret, Edition: spec.Container.Edition}, nil)
			if err != nil {
				return err
			}
			there, err := point.Stat()
			if err == nil && (isSecret || !os.SameFile(there, onDisk[n])) {
				err = mountFile(f, point)
			}
			point.Close()
			if err != nil {
				return warden.Recode(warden.CodeInternal, "mounting "+f.Name, err)
			}
		}
		return nil
	})
}

// mountFile mounts f on the open file point.
func mountFile(f tmpfsmount.File, point *os.File) error {
	mount, err := tmpfsmount.BuildFile(f)
	if err != nil {
		return err
	}
	defer mount.Close()
	return unix.MoveMount(int(mount.Fd()), "", int(point.Fd()), "", unix.MOVE_MOUNT_F_EMPTY_PATH|unix.MOVE_MOUNT_T_EMPTY_PATH)
}
