package docker

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/moby/moby/api/types/mount"

	"warden"
	"warden/executor"
	"warden/executor/mounts"
)

// configFile returns the path of the task's nth config in the task's directory. Configs are not
// secret, so they are stored on disk unencrypted.
func (e *Executor) configFile(taskID string, n int) string {
	return filepath.Join(e.taskDir(taskID), fmt.Sprintf("config-%d", n))
}

// configMounts returns the bind mounts of the task's configs. The engine creates any missing
// directories of their targets.
func (e *Executor) configMounts(spec executor.Spec) (all []mount.Mount) {
	for n, f := range spec.Configs {
		all = append(all, readOnlyBind(e.configFile(spec.TaskID, n), f.Target))
	}
	return all
}

// writeConfigs writes the configs to the directory of the task.
func (e *Executor) writeConfigs(spec executor.Spec) error {
	syscall.ForkLock.RLock() // A config can be a script; see copyFile.
	defer syscall.ForkLock.RUnlock()
	for n, f := range spec.Configs {
		if err := f.Data.Use(func(b []byte) error { return os.WriteFile(e.configFile(spec.TaskID, n), b, 0o600) }); err != nil {
			return warden.Recode(warden.CodeInternal, "writing the task's configs", err)
		}
	}
	return nil
}

// giveConfigs sets the owner and mode of each config file, so that the task sees the values of its
// spec.
func (e *Executor) giveConfigs(g *gateConn, spec executor.Spec) error {
	if len(spec.Configs) == 0 {
		return nil
	}
	const op = "giving the task its configs"
	o, err := g.owner()
	if err != nil {
		return warden.Recode(warden.CodeInternal, op, err)
	}
	files, err := o.own(spec.Configs)
	if err != nil {
		return err
	}
	for n, f := range files {
		path := e.configFile(spec.TaskID, n)
		if err := errors.Join(os.Chown(path, int(f.UID), int(f.GID)), os.Chmod(path, os.FileMode(f.Mode))); err != nil {
			return warden.Recode(warden.CodeInternal, op, err)
		}
	}
	return nil
}

// misplaced returns a clearer error if err means that the engine could not mount a config, or the
// placeholder of a secret or a folder, at its target. Otherwise it returns err.
func misplaced(spec executor.Spec, err error) error {
	text := err.Error()
	for _, dir := range ownFolders(spec) {
		blocked := strings.Contains(text, "not a directory") || strings.Contains(text, "inside /proc")
		if blocked && dir != warden.SecretsDir && strings.Contains(text, dir) {
			return mounts.Blocked(dir)
		}
	}
	_, apart := executor.SplitSecrets(spec.Secrets)
	for _, f := range slices.Concat(spec.Configs, apart) {
		if strings.Contains(err.Error(), "not a directory") && strings.Contains(err.Error(), f.Target) {
			return warden.Hint(warden.Errorf(warden.CodeInvalid, "mounting a secret or config", "the image has a directory at %s, or one of the parent directories is a file", f.Target), "choose another target=")
		}
		if strings.Contains(err.Error(), "inside /proc") && strings.Contains(err.Error(), f.Target) {
			return warden.Hint(warden.Errorf(warden.CodeInvalid, "mounting a secret or config", "a symbolic link in the image leads %s into /proc", f.Target), "choose another target=")
		}
	}
	return err
}
