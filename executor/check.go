package executor

import (
	"cmp"
	"path"
	"slices"

	"warden"
	"warden/taskspec"
)

// Check returns an error if no executor could start the task. It does not check the sizes of the
// secrets below warden.SecretsDir, because tmpfsmount.NewPlan does. Errors: CodeInvalid,
// CodeTooLarge.
func (s Spec) Check() error {
	const op = "checking the task"
	if !warden.ValidID(s.TaskID) {
		return warden.Errorf(warden.CodeInvalid, op, "the task's ID is malformed")
	}
	total := 0
	for _, f := range s.Configs {
		if f.Data.Len() > warden.ConfigBytesMax {
			return warden.Errorf(warden.CodeTooLarge, op, "the config for %.200q has more than %d bytes", f.Target, warden.ConfigBytesMax)
		}
		total += f.Data.Len()
	}
	if total > warden.TaskConfigsMax {
		return warden.Errorf(warden.CodeTooLarge, op, "the task's configs exceed %d bytes in total", warden.TaskConfigsMax)
	}
	// A config that is kept like a secret is among the secrets, and has the limits of a config.
	if n := len(s.Secrets) + len(s.Configs); n > 2*warden.SecretRefsMax {
		return warden.Errorf(warden.CodeTooLarge, op, "%d secrets and configs; the limit is %d", n, 2*warden.SecretRefsMax)
	}
	for _, f := range s.Secrets {
		if f.Data.Len() > warden.ConfigBytesMax {
			return warden.Errorf(warden.CodeTooLarge, op, "the secret for %.200q has more than %d bytes", f.Target, warden.ConfigBytesMax)
		}
		if err := f.checkEnvValue(); err != nil {
			return warden.Wrap(op, err)
		}
	}
	configs := described(s.Configs)
	whole := taskspec.Spec{Program: s.Program, Files: described(s.Secrets), Configs: configs}
	if err := cmp.Or(taskspec.CheckSecretEnv(whole), taskspec.CheckShares(whole)); err != nil {
		return warden.Wrap(op, err)
	}
	if err := taskspec.Check(taskspec.Spec{Program: s.Program, Configs: configs}); err != nil {
		return warden.Wrap(op, err)
	}
	return warden.Wrap(op, taskspec.CheckSecrets(described(s.Secrets), configs, s.Mounts))
}

// described returns the files without their values. Messages name each file by its target.
func described(files []SecretFile) (all []taskspec.File) {
	for _, f := range files {
		all = append(all, taskspec.File{Secret: f.Target, Target: f.Target, UID: f.UID, GID: f.GID, Mode: f.Mode, Env: f.Env})
	}
	return all
}

// SplitSecrets separates the secrets below warden.SecretsDir, which share one mount, from those at
// other paths, each of which is a mount of its own. The targets in together are relative to that
// directory, and those in apart are absolute. The results share their Data with secrets. Pure.
func SplitSecrets(secrets []SecretFile) (together, apart []SecretFile) {
	for _, f := range secrets {
		if f.Target = taskspec.SecretTarget(f.Target); f.apart && !path.IsAbs(f.Target) {
			f.Target = path.Join(warden.SecretsDir, f.Target)
		}
		if path.IsAbs(f.Target) {
			apart = append(apart, f)
		} else {
			together = append(together, f)
		}
	}
	return together, apart
}

// PlacingSecrets calls start, which must leave nothing behind if it fails. If start rejects a task
// whose mounts may meet warden.SecretsDir, PlacingSecrets tries again with each secret as a mount
// of its own. Only the image shows whether the mounts do meet that folder. The first attempt uses
// one shared mount, because its secrets change at the same moment.
func PlacingSecrets(spec Spec, start func(Spec) (Task, error)) (Task, error) {
	t, err := start(spec)
	if warden.CodeOf(err) != warden.CodeInvalid || len(spec.Secrets) == 0 || !spec.MountsMeetSecrets() {
		return t, err
	}
	spec.Secrets = slices.Clone(spec.Secrets)
	for i := range spec.Secrets {
		spec.Secrets[i].apart = true
	}
	return start(spec)
}
