package await

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/ui"
	"warden/convergence"
)

// roundPollMin is the first pause between two polls of a round. Most rounds are short.
const roundPollMin = 50 * time.Millisecond

// ForRounds begins the wait of a command that has no --detach. Unless --timeout is given, the wait
// ends only after the default time without progress.
func ForRounds(ctx context.Context, c *cli.Run, cmd *cobra.Command, d *cli.Daemon) *Wait {
	w := newWait(ctx, c)
	if !cmd.Flags().Changed("timeout") {
		w.Ctx, w.patience, d.Patience = cmd.Context(), c.Timeout, c.Timeout
	}
	return w
}

// Rounds waits until the job owes no round. It gives up when a round has failed, and at a terminal
// also when no node takes the task. Errors: CodeUnavailable, CodeTimeout.
func (w *Wait) Rounds(d *cli.Daemon, id, name string) error {
	op, began := "waiting for job "+name, time.Now()
	shown, now, gained := ui.Display{Out: w.Screen}, "the round has not begun", began
	unplaced := false
	for {
		goesOn := fmt.Sprintf("Warden keeps trying: see `wardenctl service logs %s` and `wardenctl status`", name)
		lines, err := d.AllLines(w.Ctx, &api.BrowseRequest{Kind: api.Kind_KIND_SERVICE, Services: []string{id}})
		if err != nil && w.Ctx.Err() == nil && !api.Transient(err) {
			return err
		}
		if err == nil && len(lines) == 0 {
			return cli.NoObject("service", name)
		}
		if err == nil {
			s := lines[0].GetObject().GetService()
			switch convergence.Rounds(s) {
			case convergence.Converged:
				return nil
			case convergence.Ended:
				if s.GetRounds().Settled() {
					goesOn = fmt.Sprintf("see `wardenctl service logs %s`", name)
				}
				return cli.Ongoing(warden.Hint(warden.Errorf(warden.CodeUnavailable, op, "the round has failed: %s", s.GetRounds().GetMessage()), goesOn))
			}
			was := now
			if now, unplaced = roundText(w.Ctx, d, s, lines[0].GetRenewal()); now != was || lines[0].GetRollout().GetRunning() > 0 {
				gained = time.Now()
			}
			shown.Show([]string{ui.Clean(name + ": " + now)})
		}
		if unplaced {
			goesOn = fmt.Sprintf("Warden keeps trying: `wardenctl service explain %s` says why each node refuses the task", name)
			if err == nil && w.Attended && time.Since(gained) > convergence.SettleTime {
				return cli.Ongoing(warden.Hint(warden.Errorf(warden.CodeUnavailable, op, "%s", now), goesOn))
			}
		}
		if err := w.Pause(min(max(time.Since(began)/4, roundPollMin), PollPeriod), gained, op, now, goesOn); err != nil {
			return err
		}
	}
}

// roundText says what a job that owes a round is doing, and whether its task has found no node.
func roundText(ctx context.Context, d *cli.Daemon, s *api.Service, r *api.Renewal) (text string, unplaced bool) {
	if held := r.GetHeldBy(); len(held) > 0 {
		text = "the round " + api.HeldText(s.GetSpec().GetName(), held)
		// The count shows that a long update makes progress.
		if other, err := d.Service(cli.Incidentally(ctx), held[0], false); err == nil && other.GetId() != s.GetId() {
			if rollout, err := d.Rollout(ctx, other.GetId()); err == nil {
				text += fmt.Sprintf(" (%d of %d tasks are up to date)", rollout.GetUpdated(), rollout.GetTotal())
			}
		}
		return text, false
	}
	if !r.GetRunning() {
		return "the round has not begun", false
	}
	tasks, _ := d.AllLines(ctx, &api.BrowseRequest{Kind: api.Kind_KIND_TASK, Services: []string{s.GetId()}, Troubled: true})
	for _, line := range tasks {
		if t := line.GetObject().GetTask(); line.GetCurrent() && t.GetStatus().GetReasonClass() != "" && t.GetNodeId() == "" {
			return "the task has no node: " + t.Reason(), true
		}
	}
	return "the round is running", false
}
