package tasks

import (
	"cmp"

	"warden/api"
	"warden/control/internal/core"
	"warden/store"
)

// Copy copies files out of a task or into it, and relays the archive. It has the checks of Exec.
func Copy(s *core.Call, from core.ExecStream, asked *api.ExecStart) error {
	e := newExecution(s, asked, "copying files", "copying the files of")
	files := cmp.Or(asked.GetCopy(), &api.FileCopy{})
	e.start.Copy, e.start.Stdin, e.start.Terminal = files, files.Direction == api.FileCopy_IN, nil
	check := func(v *store.View) error {
		if s.OpenExec == nil {
			return core.ErrNoRelay
		}
		return e.checkRun(v, "cp")
	}
	return e.run(from, "a part of the files may have been copied; repeat the copy", check,
		&api.AuditField{Name: "direction", Values: []string{files.Direction.Word()}},
		&api.AuditField{Name: "path", Values: []string{files.Path}})
}
