// Package await lets a command wait until its change has taken effect, and shows the progress. An
// interrupt or a timeout ends only the wait, and never undoes the change.
package await

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/ui"
	"warden/convergence"
	"warden/internal/namelist"
	"warden/internal/placing/rootless"
)

// PollPeriod is the shortest interval at which a command polls a change that it waits for.
const PollPeriod = 200 * time.Millisecond

// Flags holds the settings for a command that waits for its change to take effect.
type Flags struct {
	C      *cli.Run
	cmd    *cobra.Command
	detach bool
	Quiet  bool // show no progress
}

// Add declares the flag --detach on cmd, and keeps c and cmd for the wait.
func (a *Flags) Add(c *cli.Run, cmd *cobra.Command) {
	a.C, a.cmd = c, cmd
	cmd.Flags().BoolVarP(&a.detach, "detach", "d", true,
		"return at once; this is the default without a terminal. --detach=false waits until all tasks run, or says why they do not")
	// hide the default, which depends on the terminal
	cmd.Flags().Lookup("detach").DefValue = "false"
}

// AddForService declares the flags of a command that waits for a service.
func (a *Flags) AddForService(c *cli.Run, cmd *cobra.Command) {
	a.Add(c, cmd)
	cmd.Flags().BoolVarP(&a.Quiet, "quiet", "q", false, "do not show the progress while waiting")
}

// Always returns the settings for a command that waits whether or not it has a terminal.
func Always(c *cli.Run, cmd *cobra.Command) *Flags { return &Flags{C: c, cmd: cmd, Quiet: true} }

// Wait holds the time limits and the terminal of one wait.
type Wait struct {
	Ctx      context.Context
	Screen   *os.File      // terminal for the progress display, or nil
	Attended bool          // all three standard streams are terminals
	patience time.Duration // time allowed without progress; if 0, only Ctx ends the wait
}

func newWait(ctx context.Context, c *cli.Run) *Wait {
	w := &Wait{Ctx: ctx, Screen: ui.TerminalOf(c.Stderr)}
	w.Attended = w.Screen != nil && ui.TerminalOf(c.Stdin) != nil && ui.TerminalOf(c.Stdout.W) != nil
	return w
}

// Waits reports whether the command should wait.
func (a *Flags) Waits() bool {
	if a.cmd.Flags().Changed("detach") {
		return !a.detach
	}
	return !a.detach || newWait(a.cmd.Context(), a.C).Attended
}

// Begin starts a wait. It returns nil if the command should not wait.
func (a *Flags) Begin(ctx context.Context, d *cli.Daemon) *Wait {
	if !a.Waits() {
		return nil
	}
	w := newWait(ctx, a.C)
	if a.Quiet {
		w.Screen = nil
	}
	if !a.cmd.Flags().Changed("timeout") {
		w.Ctx = a.cmd.Context()
		if !w.Attended {
			w.patience, d.Patience = a.C.Timeout, a.C.Timeout
		}
	}
	return w
}

// Pause sleeps for d between two polls, or fails if the wait is over. gained is when the change
// last made progress. For the error message, now describes the current state, and goesOn says that
// the change continues. Errors: CodeTimeout, CodeUnavailable.
func (w *Wait) Pause(d time.Duration, gained time.Time, op, now, goesOn string) error {
	if (w.patience <= 0 || time.Since(gained) < w.patience) && warden.Sleep(w.Ctx, d) {
		return nil
	}
	if errors.Is(w.Ctx.Err(), context.Canceled) {
		return cli.Ongoing(warden.Hint(warden.Errorf(warden.CodeUnavailable, op, "interrupted"), goesOn))
	}
	return warden.Hint(warden.Errorf(warden.CodeTimeout, op, "%s", now), goesOn)
}

// Service waits until the service has converged. Without --detach, it waits only at a terminal.
// was says what the command did to the service, such as "created".
//
// At a terminal, it shows the progress, has no time limit unless --timeout is given, and gives up
// as soon as the tasks are stuck. In a script, it keeps waiting for stuck tasks, because their
// nodes may still join, and gives up after --timeout without progress. Errors: CodeTimeout,
// CodeUnavailable.
func (a *Flags) Service(ctx context.Context, d *cli.Daemon, id, name, was string) error {
	w := a.Begin(ctx, d)
	if w == nil {
		return nil
	}
	ctx = w.Ctx
	op, goesOn := "waiting for service "+name,
		fmt.Sprintf("the service was %s, and Warden keeps trying to start its tasks: see `wardenctl service ps %s`", was, name)
	giveUp := func(why, hint string) error {
		return cli.Ongoing(warden.Hint(warden.Errorf(warden.CodeUnavailable, op, "%s", why), hint))
	}
	shown := ui.Display{Out: w.Screen}
	// Neither scaling nor a restart ends a paused update.
	watch := convergence.Watch{Scaling: was == "scaled" || was == "restarted"}
	now := convergence.Progress{LastProgress: time.Now()}
	for {
		began := time.Now()
		s, tasks, err := serviceTasks(ctx, d, id)
		if err != nil && ctx.Err() == nil && !api.Transient(err) {
			return err
		}
		if s.GetRounds() != nil {
			return w.Rounds(d, id, name)
		}
		if err == nil {
			now = watch.Look(s, tasks, time.Now())
			shown.Show(progressLines(now, name, shown.Rows()))
			if now.Obstacle == convergence.NotListening {
				goesOn = fmt.Sprintf("the service was %s: see `wardenctl service logs %s`. If the program listens on another port, "+
					"publish that one: `wardenctl service update --publish-rm PORT --publish-add PUBLISHED:PORT %s`", was, name, name)
			}
			switch verdict, message := now.Verdict, s.GetUpdateStatus().GetMessage(); {
			case verdict == convergence.Converged:
				a.WarnOfGaps(name, s, now)
				a.sayWithheld(ctx, d, s)
				return nil
			case verdict == convergence.RebalancePaused:
				return giveUp("no more tasks move: "+message, "the other tasks keep running; "+pauseHint(ctx, d, s))
			case verdict == convergence.Paused:
				return giveUp("the update is paused: "+message, "the other tasks keep running; "+pauseHint(ctx, d, s))
			case verdict == convergence.RolledBack:
				return giveUp("the update failed and was rolled back: "+message,
					fmt.Sprintf("the service runs the version that worked before: see `wardenctl service logs %s` and `wardenctl service ps %[1]s`",
						name))
			case verdict == convergence.Ended:
				return giveUp(now.String(),
					fmt.Sprintf("the service was %s, but its tasks have ended and are not restarted: see `wardenctl service logs %s`",
						was, name))
			case !w.Attended: // A script keeps waiting in the remaining cases.
			case verdict == convergence.NotListening:
				return giveUp(now.String(), goesOn)
			case verdict == convergence.Failing:
				return giveUp(now.String(), fmt.Sprintf("%s and `wardenctl service logs %s`", goesOn, name))
			case verdict == convergence.Unplaced:
				return giveUp(now.String(), fmt.Sprintf("the service was %s and remains in the cluster: %s", was, Remedy(ctx, d, s)))
			}
		}
		// Listing 100,000 tasks costs the manager a second, so the pause grows with the duration of
		// the poll.
		if err := w.Pause(max(PollPeriod, 4*time.Since(began)), now.LastProgress, op, now.String(), goesOn); err != nil {
			return err
		}
	}
}

// WarnOfGaps warns if a converged service is global and fits no node, or if nothing listens on
// some of its ports.
func (a *Flags) WarnOfGaps(name string, s *api.Service, p convergence.Progress) {
	if p.Total == 0 && s.GetSpec().GetMode().Global() && s.GetRounds() == nil {
		a.C.Warn("no node fits service %s, so it has no tasks: see `wardenctl service explain %[1]s`", name)
	}
	if len(p.Silent) > 0 {
		a.C.Warn("service %s runs, but %s or over IPv6", name, api.SilenceText(p.Silent))
	}
}

// sayWithheld warns if nodes withhold published ports of a service that runs.
func (a *Flags) sayWithheld(ctx context.Context, d *cli.Daemon, s *api.Service) {
	if len(s.GetPorts()) == 0 {
		return
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if tasks, err := d.Browse(ctx, &api.BrowseRequest{Kind: api.Kind_KIND_TASK, Services: []string{s.GetId()}, Troubled: true}); err == nil {
		tasks.Warn(a.C)
	}
}

// serviceTasks returns a service and the list lines of its tasks.
func serviceTasks(ctx context.Context, d *cli.Daemon, id string) (*api.Service, []*api.Line, error) {
	s, err := d.Service(ctx, id, false)
	if err != nil {
		return nil, nil, err
	}
	tasks, err := d.AllLines(ctx, &api.BrowseRequest{Kind: api.Kind_KIND_TASK, Services: []string{id}})
	return s, tasks, err
}

// PauseHint says what the operator can do about the paused update of s, which may be a line of a
// list. If the whole record cannot be read, the hint only says where to look.
func PauseHint(ctx context.Context, d *cli.Daemon, s *api.Service) string {
	whole, err := d.Service(ctx, s.GetId(), true)
	if err != nil || !whole.GetUpdateStatus().GetState().Paused() {
		return fmt.Sprintf("see `wardenctl service logs %s` and `wardenctl service ps %[1]s`", s.GetSpec().GetName())
	}
	return pauseHint(ctx, d, whole)
}

// pauseHint is like PauseHint, but does not fetch the service: s must be its complete record.
func pauseHint(ctx context.Context, d *cli.Daemon, s *api.Service) string {
	zone, _ := cli.One(ctx, d, api.Kind_KIND_ZONE, true, (*api.Object).GetZone, cmp.Or(s.GetSpec().GetTask().GetZone(), warden.DefaultZone))
	return s.PauseHint(zone.GetGuard() != nil)
}

// Remedy says what the operator can do for a service that no node can take.
func Remedy(ctx context.Context, d *cli.Daemon, s *api.Service) string {
	spec := s.GetSpec()
	if zones := d.WorkersElsewhere(ctx); zones != nil && spec.GetTask().GetZone() == warden.DefaultZone {
		volumes, err := cli.Listed(ctx, d, api.Kind_KIND_VOLUME, false, (*api.Object).GetVolume)
		if move := zones.Move(s, volumes); move != "" && err == nil {
			return zones.String() + "; " + move
		}
	}
	var nodes []*api.Node // those of the zone, up to its first active node
	for n, err := range d.NodesOf(ctx, cmp.Or(spec.GetTask().GetZone(), warden.DefaultZone)) {
		if err == nil {
			nodes = append(nodes, n)
		}
		if n.GetAvailability() == api.Availability_AVAILABILITY_ACTIVE && !rootless.Is(n) {
			break
		}
	}
	return convergence.Remedy(spec, nodes)
}

// progressLines returns at most rows lines for a terminal. If not all slots fit, it shows only
// those that are not up and have a reason.
func progressLines(p convergence.Progress, name string, rows int) []string {
	out := []string{fmt.Sprintf("overall progress: %d out of %s", p.Running, namelist.Plural(p.Total, "task", "tasks"))}
	slots := p.Slots
	if len(slots) > rows-2 {
		slots = slices.DeleteFunc(slices.Clone(slots), func(s convergence.Slot) bool { return s.Up || s.Reason == "" })
		slots = slots[:max(0, min(len(slots), rows-2))]
	}
	for _, slot := range slots {
		state := slot.State.Word()
		if slot.Outdated {
			state = "older"
		}
		out = append(out, ui.Clean(fmt.Sprintf("%s.%d: %-9s %s", name, slot.Number, state, cmp.Or(slot.Reason, bar(slot.State)))))
	}
	switch {
	case p.AllUp():
		out = append(out, "verify: service "+ui.Clean(name)+" converged")
	case p.Verifying > 0:
		out = append(out, fmt.Sprintf("verify: waiting %d s to check that the tasks keep running", (p.Verifying+time.Second-1)/time.Second))
	}
	return out
}

// bar draws a progress bar for a task's state. Pure.
func bar(state api.TaskState) string {
	const width = 50
	done := width * int(min(state, api.TaskState_TASK_RUNNING)) / int(api.TaskState_TASK_RUNNING)
	return "[" + strings.Repeat("=", done) + ">" + strings.Repeat(" ", width-done) + "]"
}
