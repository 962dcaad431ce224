package runner

import (
	"cmp"
	"context"
	"errors"
	"io"
	"strings"

	"warden"
	"warden/executor"
	"warden/executor/internal/copier"
)

// Copy implements executor.Copier for the task whose directory is dir. The runner starts its own
// binary as the copier, in the same way as a command.
func Copy(ctx context.Context, dir string, c executor.Copy) error {
	mode := copier.Pack
	switch {
	case c.From != nil && c.ReplaceKind:
		mode = copier.Replace
	case c.From != nil:
		mode = copier.Unpack
	case c.StatOnly:
		mode = copier.Stat
	}
	var said head
	streams := executor.Command{Stdin: c.From, Stdout: cmp.Or(c.To, io.Discard), Stderr: &said}
	exit, err := run(ctx, dir, request{Copy: []string{mode, c.Path}, Input: c.From != nil}, streams)
	why := result{Problem: said.text}.exit().Error
	switch {
	case errors.Is(err, ErrGone) && listens(dir):
		return errOldTask
	case err != nil:
		return err
	case exit.Code == 0:
		return nil
	case exit.Code == copier.ExitMissing:
		return warden.Errorf(warden.CodeNotFound, "", "%s", why)
	case exit.Code == copier.ExitFailed && (strings.HasSuffix(why, "permission denied") || strings.HasSuffix(why, "read-only file system")):
		return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "%s", why),
			"a copy has only the rights of the task's program; choose a path that the program may use")
	case exit.Code == copier.ExitFailed:
		return warden.Errorf(warden.CodeInvalid, "", "%s", why)
	}
	why = cmp.Or(exit.Error, exit.Signal, why)
	return warden.Hint(warden.Errorf(warden.CodeConflict, "", "the copy has ended with code %d: %s", exit.Code, why),
		"a copy counts towards the task's limits on memory and processes")
}

// listens reports whether the task's runner still takes connections. If such a runner hangs up on a
// request, it is too old to know the request.
func listens(dir string) bool {
	l, err := dial(dir, socketFile)
	if err == nil {
		l.Close()
	}
	return err == nil
}

// head keeps the first problemMax bytes that it gets.
type head struct{ text string }

func (h *head) Write(b []byte) (int, error) {
	h.text += string(b[:min(len(b), problemMax-len(h.text))])
	return len(b), nil
}
