package main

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
	"warden/convergence"
)

// pollPeriod is the shortest interval at which a command polls a change that it waits for.
const pollPeriod = 200 * time.Millisecond

// awaiting holds the settings for a command that waits for its change to take effect.
type awaiting struct {
	c      *cli
	cmd    *cobra.Command
	detach bool
	quiet  bool // show no progress
}

func (a *awaiting) add(c *cli, cmd *cobra.Command) {
	a.c, a.cmd = c, cmd
	cmd.Flags().BoolVarP(&a.detach, "detach", "d", true, "return at once; this is the default without a terminal. --detach=false waits until all tasks run, or says why they do not")
	// hide the default, which depends on the terminal
	cmd.Flags().Lookup("detach").DefValue = "false"
}

// addForService declares the flags of a command that waits for a service.
func (a *awaiting) addForService(c *cli, cmd *cobra.Command) {
	a.add(c, cmd)
	cmd.Flags().BoolVarP(&a.quiet, "quiet", "q", false, "do not show the progress while waiting")
}

// ongoing wraps an error that ended a wait. The command's change stays in effect despite the error.
type ongoing struct{ error }

func (o ongoing) Unwrap() error { return o.error }

// wait holds the time limits and the terminal of one wait.
type wait struct {
	ctx      context.Context
	screen   *os.File      // terminal for the progress display, or nil
	attended bool          // all three standard streams are terminals
	patience time.Duration // time allowed without progress; if 0, only ctx ends the wait
}

// begin starts a wait. It returns nil if the command should not wait.
func (a *awaiting) begin(ctx context.Context, d *daemon) *wait {
	w := &wait{ctx: ctx, screen: terminalOf(a.c.stderr)}
	w.attended = w.screen != nil && terminalOf(a.c.stdin) != nil && terminalOf(a.c.stdout.w) != nil
	if a.detach && (a.cmd.Flags().Changed("detach") || !w.attended) {
		return nil
	}
	if a.quiet {
		w.screen = nil
	}
	if !a.cmd.Flags().Changed("timeout") {
		w.ctx = a.cmd.Context()
		if !w.attended {
			w.patience, d.patience = a.c.timeout, a.c.timeout
		}
	}
	return w
}

// pause sleeps for d between two polls, or fails if the wait is over. gained is when the change
// last made progress. For the error message, now describes the current state, and goesOn says that
// the change continues. Errors: CodeTimeout, CodeUnavailable.
func (w *wait) pause(d time.Duration, gained time.Time, op, now, goesOn string) error {
	if (w.patience <= 0 || time.Since(gained) < w.patience) && warden.Sleep(w.ctx, d) {
		return nil
	}
	if errors.Is(w.ctx.Err(), context.Canceled) {
		return ongoing{warden.Hint(warden.Errorf(warden.CodeUnavailable, op, "interrupted"), goesOn)}
	}
	return warden.Hint(warden.Errorf(warden.CodeTimeout, op, "%s", now), goesOn)
}

// service waits until the service has converged. Without --detach, it waits only at a terminal.
// was says what the command did to the service, such as "created".
//
// At a terminal, it shows the progress, has no time limit unless --timeout is given, and gives up
// as soon as the tasks are stuck. In a script, it keeps waiting for stuck tasks, because their
// nodes may still join, and gives up after --timeout without progress. Errors: CodeTimeout,
// CodeUnavailable.
func (a *awaiting) service(ctx context.Context, d *daemon, id, name, was string) error {
	w := a.begin(ctx, d)
	if w == nil {
		return nil
	}
	ctx = w.ctx
	op, goesOn := "waiting for service "+name, fmt.Sprintf("the service was %s, and Warden keeps trying to start its tasks: see `wardenctl service ps %s`", was, name)
	giveUp := func(why, hint string) error {
		return ongoing{warden.Hint(warden.Errorf(warden.CodeUnavailable, op, "%s", why), hint)}
	}
	shown := display{out: w.screen}
	watch := convergence.Watch{Scaling: was == "scaled"}
	now := convergence.Progress{LastProgress: time.Now()}
	for {
		began := time.Now()
		s, tasks, err := d.serviceTasks(ctx, id)
		if err != nil && ctx.Err() == nil && !api.Transient(err) {
			return err
		}
		if err == nil {
			now = watch.Look(s, tasks, time.Now())
			shown.show(progressLines(now, name, shown.rows()))
			if now.Obstacle == convergence.NotListening {
				goesOn = fmt.Sprintf("the service was %s: see `wardenctl service logs %s`. If the program listens on another port, publish that one: `wardenctl service update --publish-rm PORT --publish-add PUBLISHED:PORT %s`", was, name, name)
			}
			switch verdict, message := now.Verdict, s.GetUpdateStatus().GetMessage(); {
			case verdict == convergence.Converged:
				if now.Total == 0 && s.GetSpec().GetMode().Global() {
					a.c.warn("no node fits service %s, so it has no tasks: see `wardenctl service explain %s`", name, name)
				}
				if len(now.Silent) > 0 {
					a.c.warn("service %s runs, but %s", name, api.SilenceText(now.Silent))
				}
				a.sayWithheld(ctx, d, s)
				return nil
			case verdict == convergence.RebalancePaused:
				return giveUp("no more tasks move: "+message,
					fmt.Sprintf("the other tasks keep running: see `wardenctl service ps %s`; continue with `wardenctl service rebalance %s`", name, name))
			case verdict == convergence.Paused:
				return giveUp("the update is paused: "+message,
					fmt.Sprintf("the other tasks keep running: see `wardenctl service ps %s`; continue with `wardenctl service update %s`, with or without another change", name, name))
			case verdict == convergence.RolledBack:
				return giveUp("the update failed and was rolled back: "+message, fmt.Sprintf("the service runs the version that worked before: see `wardenctl service ps %s`", name))
			case verdict == convergence.Ended:
				return giveUp(now.String(), fmt.Sprintf("the service was %s, but its tasks have ended and are not restarted: see `wardenctl service logs %s`", was, name))
			case !w.attended: // A script keeps waiting in the remaining cases.
			case verdict == convergence.NotListening:
				return giveUp(now.String(), goesOn)
			case verdict == convergence.Failing:
				return giveUp(now.String(), fmt.Sprintf("%s and `wardenctl service logs %s`", goesOn, name))
			case verdict == convergence.Unplaced:
				return giveUp(now.String(), fmt.Sprintf("the service was %s and remains in the cluster: %s", was, d.remedy(ctx, s.GetSpec())))
			}
		}
		// Listing 100,000 tasks costs the manager a second, so the pause grows with the duration of
		// the poll.
		if err := w.pause(max(pollPeriod, 4*time.Since(began)), now.LastProgress, op, now.String(), goesOn); err != nil {
			return err
		}
	}
}

// sayWithheld warns if nodes withhold published ports of a service that runs.
func (a *awaiting) sayWithheld(ctx context.Context, d *daemon, s *api.Service) {
	if len(s.GetPorts()) == 0 {
		return
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if tasks, err := d.browse(ctx, &api.BrowseRequest{Kind: api.Kind_KIND_TASK, Services: []string{s.GetId()}, Troubled: true}); err == nil {
		tasks.warn(a.c)
	}
}

// serviceTasks returns a service and the list lines of its tasks.
func (d *daemon) serviceTasks(ctx context.Context, id string) (*api.Service, []*api.Line, error) {
	s, err := d.service(ctx, id, false)
	if err != nil {
		return nil, nil, err
	}
	tasks, err := d.browse(ctx, &api.BrowseRequest{Kind: api.Kind_KIND_TASK, Services: []string{id}})
	if err != nil {
		return nil, nil, err
	}
	var all []*api.Line
	for line, err := range tasks.each() {
		if err != nil {
			return nil, nil, err
		}
		all = append(all, line)
	}
	return s, all, nil
}

// remedy says what the operator can do for a service that no node can take.
func (d *daemon) remedy(ctx context.Context, spec *api.ServiceSpec) string {
	var nodes []*api.Node // the first node of the zone, and its first active node
	for n, err := range d.NodesOf(ctx, cmp.Or(spec.GetTask().GetZone(), warden.DefaultZone)) {
		active := n.GetAvailability() == api.Availability_AVAILABILITY_ACTIVE
		if err == nil && (active || len(nodes) == 0) {
			nodes = append(nodes, n)
		}
		if active {
			break
		}
	}
	return convergence.Remedy(spec, nodes)
}

// progressLines returns at most rows lines for a terminal. If not all slots fit, it shows only
// those that are not up and have a reason.
func progressLines(p convergence.Progress, name string, rows int) []string {
	out := []string{fmt.Sprintf("overall progress: %d out of %s", p.Running, plural(p.Total, "task", "tasks"))}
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
		out = append(out, clean(fmt.Sprintf("%s.%d: %-9s %s", name, slot.Number, state, cmp.Or(slot.Reason, bar(slot.State)))))
	}
	switch {
	case p.AllUp():
		out = append(out, "verify: service "+clean(name)+" converged")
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
