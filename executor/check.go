package executor

import (
	"warden"
	"warden/taskspec"
)

// Check returns an error if no executor could start the task. It does not check the secrets,
// because tmpfsmount.NewPlan does. Errors: CodeInvalid, CodeTooLarge.
func (s Spec) Check() error {
	const op = "checking the task"
	if !warden.ValidID(s.TaskID) {
		return warden.Errorf(warden.CodeInvalid, op, "the task's ID is malformed")
	}
	asked, total := taskspec.Spec{Program: s.Program}, 0
	for _, f := range s.Configs {
		if f.Data.Len() > warden.ConfigBytesMax {
			return warden.Errorf(warden.CodeTooLarge, op, "the config for %.200q has more than %d bytes", f.Target, warden.ConfigBytesMax)
		}
		total += f.Data.Len()
		asked.Configs = append(asked.Configs, taskspec.File{Secret: f.Target, Target: f.Target, UID: f.UID, GID: f.GID, Mode: f.Mode})
	}
	if total > warden.TaskConfigsMax {
		return warden.Errorf(warden.CodeTooLarge, op, "the task's configs exceed %d bytes in total", warden.TaskConfigsMax)
	}
	return warden.Wrap(op, taskspec.Check(asked))
}
