package stacks

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/signing"
	"warden/cmd/wardenctl/internal/ui"
	"warden/convergence"
	"warden/internal/namelist"
	"warden/stack"
	"warden/stack/compose"
)

// Bounds for the last lines of a failed task.
const (
	lastLines     = 20
	lastLineBytes = 1000
	lastLinesWait = 10 * time.Second
)

// awaitDependencies waits for the states that depends_on asks for.
func (u *stackDeploy) awaitDependencies(ctx context.Context, d *cli.Daemon, name string, all []stack.Dependency) error {
	w := u.wait.Begin(ctx, d)
	if !u.wait.Quiet {
		u.c.Note("waiting until %s", statesOf(all))
	}
	watch := stack.NewDependencyWatch(all, u.index)
	over, err := follow(w, d, name, watch, w.Attended, "waiting for stack "+name, "")
	if _, interrupted := errors.AsType[cli.OngoingError](over); err != nil || interrupted {
		return errors.Join(err, over)
	}
	var failed []error
	for i, s := range watch.Services {
		if s.Verdict == convergence.Converged {
			if all[i].Condition == compose.Healthy && s.Unchecked {
				u.c.Warn("service %s has no health check, so the deploy has only seen that its tasks keep running", s.Name)
			}
			continue
		}
		why, hint := whyNotUp(w.Ctx, d, s)
		if !all[i].Required {
			u.c.Warn("the deploy goes on without service %s, which is not required: %s", s.Name, why)
			continue
		}
		showLastLines(u.cmd.Context(), u.c, d, s)
		failed = append(failed, warden.Hint(warden.Errorf(codeOfWait(s, over), "waiting until "+all[i].String(), "%s", why), hint))
	}
	if len(failed) > 0 {
		return waitError(failed)
	}
	return nil
}

// statesOf lists the first few dependencies.
func statesOf(all []stack.Dependency) string {
	var states []string
	for _, d := range all {
		states = append(states, d.String())
	}
	return namelist.Some(states, 5)
}

// sayUnordered warns if the deploy does not keep the order of depends_on.
func (u *stackDeploy) sayUnordered(plan *stack.Plan) {
	var all []stack.Dependency
	for _, ch := range plan.Changes() {
		all = append(all, ch.WaitsFor...)
	}
	switch {
	case len(all) == 0:
	case signing.Proposes(u.c):
		u.c.Warn("the last signature makes all changes at once, and does not wait until %s; "+
			"to keep the order, first propose files in which only the awaited services change", statesOf(all))
	case !u.wait.Waits():
		u.c.Warn("a detached deploy does not wait until %s; to keep the order of depends_on, give --detach=false", statesOf(all))
	}
}

// showLastLines prints the end of the log of a service's failed task. It prints nothing if there is
// no such task, or if its log is empty or out of reach.
func showLastLines(ctx context.Context, c *cli.Run, d *cli.Daemon, s *stack.Watched) {
	if s.Failed == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, lastLinesWait)
	defer cancel()
	stream, err := d.Control.Logs(ctx, &api.ControlLogsRequest{References: []string{s.Failed.GetId()}, Tail: lastLines})
	if err != nil {
		return
	}
	var lines []string
	for chunk, err := stream.Recv(); err == nil; chunk, err = stream.Recv() {
		if !chunk.GetNotice() {
			lines = append(lines, warden.Cut(string(chunk.GetData()), lastLineBytes))
			lines = slices.Delete(lines, 0, max(0, len(lines)-lastLines))
		}
	}
	if len(lines) > 0 {
		c.Note("the last lines of task %s:", s.Failed.Name())
	}
	for _, line := range lines {
		fmt.Fprintln(c.Stderr, "  | "+ui.Redact(ui.Clean(line)))
	}
}
