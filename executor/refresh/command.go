package refresh

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"warden"
	"warden/executor"
	"warden/executor/health"
	"warden/taskspec"
)

// commandTimeout is the time limit of a reload command.
const commandTimeout = 30 * time.Second

// Notes are files that record the state of the reload command. The notes for secrets and configs
// are in the task's directory. Those for the identity are in the identity's tmpfs, so that a full
// disk cannot stop the command.
const (
	dueNote = "reload.due" // new files are in place
	// dueNote is renamed to triedNote before a run, so files that change during the run leave a
	// new dueNote. triedNote is removed when a run has succeeded.
	triedNote  = "reload.tried"
	failedNote = "reload.failed" // holds ReloadFailure.Reason
)

// shellFile is the file in a task's directory that names the image's own shell, if it has one.
const shellFile = "shell.json"

// KeepShell records the shell of a task's image for Command. dir is the task's directory.
func KeepShell(dir string, shell []string) error {
	if len(shell) == 0 {
		return nil
	}
	b, _ := json.Marshal(shell)
	return warden.Recode(warden.CodeInternal, "recording the image's shell", os.WriteFile(filepath.Join(dir, shellFile), b, 0o600))
}

// Command does the work of executor.Reloader for one task.
type Command struct {
	Identity Identity // set even if the task has no identity
	Task     executor.Execer
}

// Reload implements executor.Reloader.
func (c Command) Reload(ctx context.Context, command []string) (failure executor.ReloadFailure, err error) {
	const op = "running the task's reload command"
	isDue := false
	err = c.inNotes(ctx, func(dir string) error {
		tried := filepath.Join(dir, triedNote)
		if err := os.Rename(filepath.Join(dir, dueNote), tried); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		_, err := os.Stat(tried)
		isDue = isDue || err == nil
		return unlessMissing(err)
	})
	if err != nil || !isDue {
		return failure, warden.Wrap(op, err)
	}
	if failure = c.run(ctx, command); ctx.Err() != nil {
		return executor.ReloadFailure{}, warden.Wrap(op, ctx.Err())
	}
	err = c.inNotes(ctx, func(dir string) error {
		failed := filepath.Join(dir, failedNote)
		if failure.Reason != "" {
			// If the write fails, a restarted daemon learns of the failure from its next run.
			_ = os.WriteFile(failed, []byte(failure.Reason), 0o600)
			return nil
		}
		return cmp.Or(unlessMissing(os.Remove(failed)), unlessMissing(os.Remove(filepath.Join(dir, triedNote))))
	})
	return failure, warden.Wrap(op, err)
}

// LastReload implements executor.Reloader.
func (c Command) LastReload(ctx context.Context) (failure executor.ReloadFailure) {
	_ = c.inNotes(ctx, func(dir string) error {
		reason, _ := os.ReadFile(filepath.Join(dir, failedNote))
		failure.Reason = cmp.Or(string(reason), failure.Reason)
		return nil
	})
	return failure
}

// inNotes calls f with each directory in which the task can have notes.
func (c Command) inNotes(ctx context.Context, f func(dir string) error) error {
	if err := f(c.Identity.Dir); err != nil {
		return warden.Recode(warden.CodeInternal, "", err)
	}
	err := c.Identity.Visit(ctx, func(_ executor.IdentityVersion, notes string) error { return f(notes) })
	if warden.CodeOf(err) == warden.CodeNotFound {
		return nil
	}
	return err
}

func unlessMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// run runs the command once.
func (c Command) run(ctx context.Context, command []string) executor.ReloadFailure {
	var shell []string
	if b, err := os.ReadFile(filepath.Join(c.Identity.Dir, shellFile)); err == nil {
		_ = json.Unmarshal(b, &shell)
	}
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	var output health.Output
	exit, err := c.Task.Exec(ctx, executor.Command{Args: taskspec.Health{Test: command}.Command(shell), Stdout: &output, Stderr: &output})
	reason, problem := fmt.Sprintf("exit code %d", exit.Code), exit.Error
	switch {
	case err != nil && ctx.Err() != nil:
		reason = fmt.Sprintf("killed after %s", commandTimeout)
	case err != nil:
		reason, problem = "not started", err.Error()
	case exit.Signal != "":
		reason = "ended by " + exit.Signal
	case exit.Code == 0:
		return executor.ReloadFailure{}
	}
	fmt.Fprint(&output, " ", problem)
	return executor.ReloadFailure{Reason: reason, Output: output.String()}
}
