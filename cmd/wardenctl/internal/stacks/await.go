package stacks

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/await"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/ui"
	"warden/convergence"
	"warden/internal/namelist"
	"warden/stack"
)

// act names what a command has done to a stack.
type act struct{ noun, done string }

var (
	deployed   = act{"deploy", "deployed"}
	rolledBack = act{"rollback", "rolled back"}
)

// awaitStack waits until all services of the watch have converged, or will not. It returns an error
// for each service that has not. Its time limits are those of await.Flags.Service.
func awaitStack(ctx context.Context, a *await.Flags, d *cli.Daemon, name string, watch *stack.Watch, after act) error {
	w := a.Begin(ctx, d)
	if w == nil || len(watch.Services) == 0 {
		return nil
	}
	ctx = w.Ctx
	op, goesOn := "waiting for stack "+name,
		"the stack was "+after.done+", and Warden keeps trying to start its tasks: see `wardenctl stack ps "+name+"`"
	over, err := follow(w, d, name, watch, w.Attended, op, goesOn)
	if err != nil {
		return err
	}
	if _, interrupted := errors.AsType[cli.OngoingError](over); interrupted {
		return over
	}
	var failed []error
	for _, s := range watch.Services {
		if s.Verdict != convergence.Converged {
			why, hint := whyNotUp(ctx, d, s)
			if s.Awaited() {
				showLastLines(ctx, a.C, d, s)
			}
			failed = append(failed, warden.Hint(warden.Errorf(codeOfWait(s, over), "waiting for service "+s.Name, "%s", why), hint))
			continue
		}
		a.WarnOfGaps(s.Name, s.Service, s.Progress)
	}
	if len(failed) == 0 {
		return nil
	}
	sum := warden.Errorf(warden.CodeOf(failed[0]), op, "the %s has failed for %d of %s", after.noun, len(failed),
		namelist.Plural(len(watch.Services), "service", "services"))
	return ui.Join(append(failed, warden.Hint(sum, "the stack remains in the cluster: see `wardenctl stack ps "+name+"`"))...)
}

// codeOfWait returns the code for a service that has not converged. over is the result of follow.
func codeOfWait(s *stack.Watched, over error) warden.Code {
	if over != nil && !s.Settled {
		return warden.CodeTimeout
	}
	return warden.CodeUnavailable
}

// follow shows the progress of the services until all have a verdict. If impatient is set, follow
// also returns once the services without a verdict are stuck. over says why the wait has ended
// early. op and goesOn are those of Wait.Pause.
func follow(w *await.Wait, d *cli.Daemon, name string, watch *stack.Watch, impatient bool, op, goesOn string) (over, err error) {
	shown := ui.Display{Out: w.Screen}
	for started := time.Now(); over == nil; {
		began := time.Now()
		services, tasks, err := stackState(w.Ctx, d, name, watch.Open())
		if err != nil && w.Ctx.Err() == nil && !api.Transient(err) {
			return nil, err
		}
		if err == nil {
			watch.Look(services, tasks, time.Now())
			shown.Show(stackProgress(watch, shown.Rows()))
			if len(watch.Open()) == 0 || impatient && watch.Stuck(time.Now()) {
				break
			}
		}
		gained := watch.LastProgress()
		if gained.IsZero() {
			gained = started
		}
		over = w.Pause(max(await.PollPeriod, 4*time.Since(began)), gained, op, "", goesOn)
	}
	return over, nil
}

// stackState returns the services of a stack, and the tasks of those with the IDs.
func stackState(ctx context.Context, d *cli.Daemon, name string, ids []string) ([]*api.Service, []*api.Line, error) {
	listing, cancel := ctx, func() {}
	if d.Patience > 0 {
		listing, cancel = context.WithTimeout(ctx, d.Patience)
	}
	defer cancel()
	services, err := stack.Services(listing, d.Control, name)
	if err != nil {
		return nil, nil, err
	}
	tasks, err := d.AllLines(ctx, &api.BrowseRequest{Kind: api.Kind_KIND_TASK, Services: ids})
	return services, tasks, err
}

// whyNotUp says why a service has not converged, and what to do.
func whyNotUp(ctx context.Context, d *cli.Daemon, s *stack.Watched) (why, hint string) {
	ps, logs, message := "`wardenctl service ps "+s.Name+"`", "`wardenctl service logs "+s.Name+"`", s.Service.GetUpdateStatus().GetMessage()
	switch verdict := cmp.Or(s.Verdict, s.Obstacle); {
	case s.Service == nil && s.Settled:
		return "somebody has removed it from the stack", "deploy the stack again"
	case s.Service == nil:
		return "no manager has answered", "see `wardenctl status`"
	case s.Awaited() && s.Service.GetRounds() == nil && (verdict == convergence.Ended || verdict == convergence.Paused):
		hint = "see " + logs
		if s.Failed == nil { // The program has not started, so it has no log.
			hint = "see " + ps
		}
		if !s.Service.GetSpec().IsImpliedJob() {
			hint += "; a deploy does not repeat an unchanged job, but `wardenctl service update --force " + s.Name + "` does"
		}
		// A task of the earlier spec may have replaced the failed one.
		if verdict == convergence.Paused {
			return message, hint
		}
		return s.Progress.String(), hint
	case verdict == convergence.Paused, verdict == convergence.RebalancePaused:
		hint = "the other tasks keep running; " + await.PauseHint(ctx, d, s.Service)
		if verdict == convergence.Paused {
			hint += "; correct the stack file too, because the next deploy applies it again"
		}
		return "the update is paused: " + message, hint
	case verdict == convergence.RolledBack:
		return "the update failed and was rolled back: " + message, "the service runs the version that worked before: see " + logs + " and " + ps
	case verdict == convergence.Ended && s.Service.GetRounds() != nil:
		return "its last round has failed: " + s.Service.GetRounds().GetMessage(),
			"see " + logs + "; `wardenctl service update --force " + s.Name + "` starts another round"
	case verdict == convergence.Ended:
		return s.Progress.String(), "its tasks have ended and are not restarted: see " + logs
	case verdict == convergence.NotListening:
		return s.Progress.String(), "see " + logs + "; if the program listens on another port, make that one the target in the file"
	case verdict == convergence.Unplaced && ctx.Err() == nil:
		return s.Progress.String(), await.Remedy(ctx, d, s.Service)
	}
	return s.Progress.String(), "see " + ps + " and " + logs
}

// stackProgress returns at most rows lines for a terminal. If not all services fit, it leaves out
// those that are up. Pure.
func stackProgress(w *stack.Watch, rows int) []string {
	open := slices.DeleteFunc(slices.Clone(w.Services), func(s *stack.Watched) bool { return s.Verdict == convergence.Converged })
	out := []string{fmt.Sprintf("overall progress: %d out of %s", len(w.Services)-len(open), namelist.Plural(len(w.Services), "service", "services"))}
	shown, width := w.Services, 0
	if len(shown) >= rows {
		shown = open[:min(len(open), rows-1)]
	}
	for _, s := range shown {
		width = max(width, len(s.Name))
	}
	for _, s := range shown {
		state := "starting"
		trouble := slices.IndexFunc(s.Slots, func(slot convergence.Slot) bool { return !slot.Up && slot.Reason != "" })
		switch {
		case s.Service.GetRounds() != nil && s.Verdict == convergence.Converged:
			state = "no round is owed"
		case s.Settled:
			state = string(s.Verdict)
		case trouble >= 0:
			state = s.Slots[trouble].State.Word() + ": " + s.Slots[trouble].Reason
		case s.Verifying > 0:
			state = fmt.Sprintf("waiting %d s to check that the tasks keep running", (s.Verifying+time.Second-1)/time.Second)
		case s.ReplacesTasks:
			state = "replacing tasks"
		case s.Running >= s.Total:
			state = "running"
		}
		out = append(out, ui.Clean(fmt.Sprintf("%-*s %d/%d %s", width+1, s.Name+":", s.Running, s.Total, state)))
	}
	return out
}

// awaitGone waits until the tasks of removed services have ended. It also waits for the tasks that
// an earlier removal of the stacks has left stopping.
func awaitGone(ctx context.Context, a *await.Flags, d *cli.Daemon, stacks, services []string) error {
	w := a.Begin(ctx, d)
	if w == nil {
		return nil
	}
	for _, name := range stacks {
		tasks, err := stackLines(w.Ctx, d, api.Kind_KIND_TASK, name, false)
		if err != nil {
			return err
		}
		// Only a task of a removed service has no verdict on whether it is current.
		services = append(services, serviceIDs(slices.DeleteFunc(tasks, func(l *api.Line) bool { return l.Current != nil }))...)
	}
	shown := ui.Display{Out: w.Screen}
	left, gained, state := -1, time.Now(), "no manager has answered"
	for len(services) > 0 {
		began := time.Now()
		tasks, err := d.AllLines(w.Ctx, &api.BrowseRequest{Kind: api.Kind_KIND_TASK, Services: services})
		if err != nil && w.Ctx.Err() == nil && !api.Transient(err) {
			return err
		}
		if err == nil {
			tasks = slices.DeleteFunc(tasks, func(l *api.Line) bool { return l.GetObject().GetTask().GetStatus().GetState().Ended() })
			if len(tasks) == 0 {
				shown.Show([]string{"all tasks have stopped"})
				break
			}
			if len(tasks) != left {
				left, gained = len(tasks), time.Now()
			}
			state = fmt.Sprintf("%s still stopping, such as %s on node %s", namelist.Plural(left, "task is", "tasks are"),
				tasks[0].GetObject().GetTask().Name(), cmp.Or(tasks[0].GetHostname(), "none"))
			shown.Show([]string{ui.Clean(state)})
		}
		if err := w.Pause(max(await.PollPeriod, 4*time.Since(began)), gained, "waiting for stack "+strings.Join(stacks, ", "), state,
			"the stack was removed; a task stops within its grace period, unless its node is down: see `wardenctl node ls`. "+
				"`wardenctl status` says how to give up the task of an exclusive service"); err != nil {
			return err
		}
	}
	return nil
}
