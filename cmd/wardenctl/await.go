package main

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
)

// Times of a command that waits for a service.
const (
	pollPeriod   = 200 * time.Millisecond // between two looks at the tasks
	settledAfter = 3 * time.Second        // nothing changed for so long: nothing will by itself
	deafAfter    = 30 * time.Second       // the same for programs that may still begin to listen
)

// awaiting is how a command that changed a service waits for its tasks.
type awaiting struct {
	c      *cli
	cmd    *cobra.Command
	detach bool
}

func (a *awaiting) add(c *cli, cmd *cobra.Command) {
	a.c, a.cmd = c, cmd
	cmd.Flags().BoolVarP(&a.detach, "detach", "d", true, "return at once; this is the default without a terminal. --detach=false waits until all tasks run, or says why they do not")
	cmd.Flags().Lookup("detach").DefValue = "false" // not shown: it depends on the terminal
}

// ongoing is the error of a wait: what the command changed stands, however the wait ended.
type ongoing struct{ error }

func (o ongoing) Unwrap() error { return o.error }

// wait is how long, and before whom, a command waits.
type wait struct {
	ctx      context.Context
	screen   *os.File      // nil: there is none to show progress on
	attended bool          // somebody sits at a terminal
	patience time.Duration // without progress; 0: ctx alone ends the wait
}

// begin returns nil where the command is not to wait.
func (a *awaiting) begin(ctx context.Context, d *daemon) *wait {
	w := &wait{ctx: ctx, screen: terminalOf(a.c.stderr)}
	w.attended = w.screen != nil && terminalOf(a.c.stdin) != nil && terminalOf(a.c.stdout.w) != nil
	if a.detach && (a.cmd.Flags().Changed("detach") || !w.attended) {
		return nil
	}
	if !a.cmd.Flags().Changed("timeout") {
		w.ctx = a.cmd.Context()
		if !w.attended {
			w.patience, d.patience = a.c.timeout, a.c.timeout
		}
	}
	return w
}

// pause waits for d, between two looks at a change that goes on without this command. It made progress last at gained, and now says where it stands.
// Errors: CodeTimeout, CodeUnavailable.
func (w *wait) pause(d time.Duration, gained time.Time, op, now, goesOn string) error {
	if (w.patience <= 0 || time.Since(gained) < w.patience) && warden.Sleep(w.ctx, d) {
		return nil
	}
	if errors.Is(w.ctx.Err(), context.Canceled) {
		return ongoing{warden.Hint(warden.Errorf(warden.CodeUnavailable, op, "interrupted"), goesOn)}
	}
	return warden.Hint(warden.Errorf(warden.CodeTimeout, op, "%s", now), goesOn)
}

// service waits until each task of a service is what it wants now, and has run for warden.UpdateMonitor or done its work. Without --detach
// it does so only at a terminal. There it shows how far the tasks are, has no time limit unless one is given, and ends where no task will
// come up as things stand; a script may wait for nodes that are still to come, and gives up after --timeout without progress. was is what the
// command did. Errors: CodeTimeout and CodeUnavailable, with the reasons.
func (a *awaiting) service(ctx context.Context, d *daemon, id, name, was string) error {
	w := a.begin(ctx, d)
	if w == nil {
		return nil
	}
	ctx, attended, patience := w.ctx, w.attended, w.patience
	op, goesOn := "waiting for service "+name, fmt.Sprintf("the service was %s, and Warden keeps trying to start its tasks: see `wardenctl service ps %s`", was, name)
	shown := display{out: w.screen}
	watch := watch{seen: map[string]time.Time{}, gained: time.Now()}
	var now outlook
	first := uint64(0) // index of the update that is waited for
	for {
		began := time.Now()
		s, tasks, err := d.serviceTasks(ctx, id)
		if err != nil && ctx.Err() == nil && !api.Transient(err) {
			return err
		}
		if err == nil {
			st := s.GetUpdateStatus()
			paused := st.GetState().Paused()
			if first == 0 {
				first = st.GetIndex()
			}
			rolledBack := first != st.GetIndex() && st.GetMessage() != "" && st.GetState() != api.UpdateState_UPDATE_ROLLING_BACK && !paused
			watch.any = paused && was == "scaled" // new tasks are of the version that works
			now = watch.look(s, tasks, time.Now())
			shown.show(now.lines(name, shown.rows()))
			if now.deaf {
				goesOn = fmt.Sprintf("the service was %s: see `wardenctl service logs %s`. If the program listens on another port, publish that one: `wardenctl service update --publish-rm PORT --publish-add PUBLISHED:PORT %s`", was, name, name)
			}
			settled := now.since >= settledAfter
			switch {
			case paused && st.GetRebalances() && !watch.any:
				return ongoing{warden.Hint(warden.Errorf(warden.CodeUnavailable, op, "no more tasks move: %s", st.GetMessage()),
					fmt.Sprintf("the other tasks keep running: see `wardenctl service ps %s`; continue with `wardenctl service rebalance %s`", name, name))}
			case paused && !watch.any:
				return ongoing{warden.Hint(warden.Errorf(warden.CodeUnavailable, op, "the update is paused: %s", st.GetMessage()),
					fmt.Sprintf("the other tasks keep running: see `wardenctl service ps %s`; continue with `wardenctl service update %s`, with or without another change", name, name))}
			case rolledBack:
				return ongoing{warden.Hint(warden.Errorf(warden.CodeUnavailable, op, "the update failed and was rolled back: %s", st.GetMessage()), fmt.Sprintf("the service runs the version that worked before: see `wardenctl service ps %s`", name))}
			case now.converged() && st.GetState() != api.UpdateState_UPDATE_ROLLING_BACK && !(st.GetRebalances() && st.GetState().Ongoing()):
				if now.total == 0 && s.GetSpec().GetMode().Global() {
					a.c.warn("no node fits service %s, so it has no tasks: see `wardenctl service explain %s`", name, name)
				}
				if len(now.silent) > 0 {
					a.c.warn("service %s runs, but %s", name, api.SilenceText(now.silent))
				}
				return nil
			case now.over && settled:
				return ongoing{warden.Hint(warden.Errorf(warden.CodeUnavailable, op, "%s", now), fmt.Sprintf("the service was %s, but its tasks have ended and are not restarted: see `wardenctl service logs %s`", was, name))}
			case now.deaf && now.since >= deafAfter && attended:
				return ongoing{warden.Hint(warden.Errorf(warden.CodeUnavailable, op, "%s", now), goesOn)}
			case now.stuck && settled && attended:
				hint := fmt.Sprintf("the service was %s and remains in the cluster: %s", was, d.wayOut(ctx, s))
				if now.failing {
					hint = fmt.Sprintf("%s and `wardenctl service logs %s`", goesOn, name)
				}
				return ongoing{warden.Hint(warden.Errorf(warden.CodeUnavailable, op, "%s", now), hint)}
			}
		}
		if patience > 0 && time.Since(watch.gained) >= patience {
			return warden.Hint(warden.Errorf(warden.CodeTimeout, op, "%s", now), goesOn)
		}
		select {
		case <-time.After(max(pollPeriod, 4*time.Since(began))): // of 100,000 tasks a look takes a second of the manager's time
		case <-ctx.Done():
			if errors.Is(ctx.Err(), context.Canceled) {
				return ongoing{warden.Hint(warden.Errorf(warden.CodeUnavailable, op, "interrupted"), goesOn)}
			}
			return warden.Hint(warden.Errorf(warden.CodeTimeout, op, "%s", now), goesOn)
		}
	}
}

// serviceTasks returns a service, and what a list shows of its tasks.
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

// wayOut says what to do for a service that no node can take.
func (d *daemon) wayOut(ctx context.Context, s *api.Service) string {
	zone := &api.Filter{Key: "zone", Values: []string{cmp.Or(s.GetSpec().GetTask().GetZone(), warden.DefaultZone)}}
	found, err := d.browse(ctx, &api.BrowseRequest{Kind: api.Kind_KIND_NODE, Filters: []*api.Filter{zone}})
	if err != nil {
		return wayOut(s.GetSpec(), nil)
	}
	var nodes []*api.Node // the first, and the first active one
	for line, err := range found.each() {
		n := line.GetObject().GetNode()
		active := n.GetAvailability() == api.Availability_AVAILABILITY_ACTIVE
		if err == nil && (active || len(nodes) == 0) {
			nodes = append(nodes, n)
		}
		if active {
			break
		}
	}
	return wayOut(s.GetSpec(), nodes)
}

// wayOut is the same for these nodes. Pure.
func wayOut(spec *api.ServiceSpec, nodes []*api.Node) string {
	zone := cmp.Or(spec.GetTask().GetZone(), warden.DefaultZone)
	nodes = slices.DeleteFunc(slices.Clone(nodes), func(n *api.Node) bool { return n.GetZone() != zone })
	join := "`wardenctl swarm join-token worker`"
	if zone != warden.DefaultZone {
		join = fmt.Sprintf("`wardenctl swarm join-token --zone %s worker`", zone)
	}
	switch {
	case len(nodes) == 0:
		return "its tasks start once a node joins the zone, see " + join
	case !slices.ContainsFunc(nodes, func(n *api.Node) bool { return n.GetAvailability() == api.Availability_AVAILABILITY_ACTIVE }):
		return fmt.Sprintf("its tasks start once a worker joins, see %s, or once an existing node accepts tasks: `wardenctl node update --availability active %s`", join, nodes[0].GetHostname())
	}
	return fmt.Sprintf("its tasks start once a node can take them: see `wardenctl node ls` and `wardenctl service ps %s`", spec.GetName())
}

// watch remembers what earlier looks at a service's tasks saw.
type watch struct {
	seen map[string]time.Time // task ID: when it was first seen running, or stopping
	any  bool                 // tasks of an older version count as well
	last string               // a digest of all that was seen last
	at   time.Time            // and when that came to be

	most   int       // tasks that ran at once as they are wanted
	gained time.Time // when the service last came closer to what it is to be, or took a time that its spec gives it
}

// outlook is how far a service is at one look.
type outlook struct {
	total     int
	uncounted bool            // the leader may have yet to count the nodes of a global service
	job       bool            // tasks are up when they have done their work
	monitor   time.Duration   // others when they have run for so long
	running   int             // the wanted task runs, or has done its work
	up        int             // … and has run for long enough
	slots     []place         // those that have a task, by number
	verifying time.Duration   // until what runs has run for long enough; 0: nothing is waited for but that
	stuck     bool            // tasks wait for a node, or their next start, and nothing else is under way
	failing   bool            // some wait after failures
	deaf      bool            // nothing listens on a published port of some that run, and nothing else is under way
	silent    []*api.HostPort // nothing listens on these ports of a task that takes connections all the same
	over      bool            // tasks ended and are not started again, and nothing else is under way
	since     time.Duration   // how long nothing has changed
}

// converged reports whether all tasks are up.
func (o outlook) converged() bool { return o.up >= o.total && !o.uncounted }

// place is one slot of a service.
type place struct {
	number uint64
	state  api.TaskState
	older  bool   // its task is still to be replaced
	up     bool   // its task is the wanted one and has run for long enough, or has done its work
	reason string // why it does not run, or what ended the task before it
}

// look judges the tasks of one service, in the order of lists. It reads no clock.
func (w *watch) look(s *api.Service, tasks []*api.Line, now time.Time) outlook {
	mode := s.GetSpec().GetMode()
	o := outlook{total: int(s.Wanted()), uncounted: mode.Global() && s.GetUpdateStatus().GetState().Ongoing(), job: mode.Job(), monitor: s.Policy().Monitor()}
	failed, stopping := map[uint64]string{}, map[uint64]bool{}
	takesTime := false
	digest := sha256.New()
	fmt.Fprintln(digest, o.total, s.GetMeta().GetVersion())
	for _, l := range tasks {
		t := l.GetObject().GetTask()
		state := t.GetStatus().GetState()
		fmt.Fprintln(digest, t.GetId(), state, t.GetStatus().GetMessage(), t.GetStatus().GetError())
		if t.GetDesiredState() == api.TaskState_TASK_RUNNING {
			continue
		}
		if !state.Ended() {
			stopping[t.GetSlot()] = true
			const key = "stopping "
			if w.seen[key+t.GetId()].IsZero() {
				w.seen[key+t.GetId()] = now
			}
			takesTime = takesTime || now.Sub(w.seen[key+t.GetId()]) < time.Duration(s.GetSpec().GetTask().GetStopGraceNs())
		}
		if failed[t.GetSlot()] == "" && (state == api.TaskState_TASK_FAILED || state == api.TaskState_TASK_REJECTED) && l.GetCurrent() {
			failed[t.GetSlot()] = t.Reason()
		}
	}
	if all := string(digest.Sum(nil)); all != w.last {
		w.last, w.at = all, now
	}
	o.since = now.Sub(w.at)
	moving, waits, ended, deaf := false, 0, false, false
	for _, l := range tasks {
		t := l.GetObject().GetTask()
		if t.GetDesiredState() != api.TaskState_TASK_RUNNING {
			continue
		}
		p := place{number: t.GetSlot(), state: t.GetStatus().GetState(), older: !l.GetCurrent() && !w.any, reason: t.Reason()}
		switch {
		case p.older:
			moving = moving || p.state != api.TaskState_TASK_RUNNING
		case p.state == api.TaskState_TASK_RUNNING && o.job:
			moving = true
		case p.state == api.TaskState_TASK_RUNNING:
			if w.seen[t.GetId()].IsZero() {
				w.seen[t.GetId()] = now
			}
			left := o.monitor - now.Sub(w.seen[t.GetId()])
			ill := !t.GetStatus().GetHealth().Serves()
			serves := !ill && (t.GetAddress() == "" || t.GetStatus().GetReady()) // lists leave the network out of a task's spec
			if serves && worksWithSilentPorts(s, t) {
				p.reason, o.silent = "", t.GetStatus().GetSilent()
			}
			p.up = left <= 0 && serves && p.reason == ""
			o.verifying = max(o.verifying, left)
			deaf = deaf || p.reason != "" && !ill
			moving = moving || !serves && (p.reason == "" || ill)
		case api.Finished(s.GetSpec().GetTask(), t):
			p.up = true
		case p.state.Ended():
			ended = true
		case p.state <= api.TaskState_TASK_PENDING && t.GetNodeId() == "" && p.reason != "" && !stopping[p.number]:
			waits++
		default:
			moving = true
		}
		if p.reason == p.state.Word() {
			p.reason = ""
		}
		if was := failed[p.number]; was != "" && !p.older && p.state < api.TaskState_TASK_RUNNING {
			p.reason, o.failing = strings.TrimSuffix(was+"; "+p.reason, "; "), true
		}
		if p.up {
			o.up++
		}
		if p.up || !p.older && p.state == api.TaskState_TASK_RUNNING {
			o.running++
		}
		o.slots = append(o.slots, p)
	}
	if o.running > w.most {
		w.most, w.gained = o.running, now.Add(time.Duration(s.Policy().GetDelayNs()+s.Policy().GetMonitorNs())) // before the next one
	}
	if takesTime && now.After(w.gained) {
		w.gained = now
	}
	most := int(s.GetSpec().GetMaxConcurrent())
	queued := most > 0 && waits >= most // a job gets its other tasks after those that wait
	moving = moving || len(o.slots) != o.total && !queued || o.verifying > 0
	o.stuck, o.over, o.deaf = waits > 0 && !moving, ended && waits == 0 && !moving, deaf && !ended && waits == 0 && !moving
	if o.running < o.total {
		o.verifying = 0
	}
	return o
}

// String says how many tasks are up, and why others are not, each reason once.
func (o outlook) String() string {
	var reasons []string
	updating := false
	for _, p := range o.slots {
		updating = updating || p.older
		line := p.state.Word() + ": " + p.reason
		if p.state == api.TaskState_TASK_RUNNING {
			line = p.reason
		}
		if !p.up && p.reason != "" && !slices.Contains(reasons, line) {
			reasons = append(reasons, line)
		}
	}
	if o.job {
		return fmt.Sprintf("%d of %d tasks have completed: %s", o.up, o.total, cmp.Or(strings.Join(reasons, "; "), "no task has failed so far"))
	}
	what := "run"
	if updating {
		what = "run the new version"
	}
	if o.running >= o.total {
		why := fmt.Sprintf("not yet for %v, or they take no connections yet", o.monitor)
		if len(reasons) > 0 {
			why = strings.Join(reasons, "; ")
		}
		return fmt.Sprintf("%d of %d tasks %s, but %s", o.running, o.total, what, why)
	}
	return fmt.Sprintf("%d of %d tasks %s: %s", o.running, o.total, what, cmp.Or(strings.Join(reasons, "; "), "no task has failed so far"))
}

// lines returns what a terminal shows, at most so many lines: of more tasks only those with a reason.
func (o outlook) lines(name string, rows int) []string {
	out := []string{fmt.Sprintf("overall progress: %d out of %s", o.running, plural(o.total, "task", "tasks"))}
	slots := o.slots
	if len(slots) > rows-2 {
		slots = slices.DeleteFunc(slices.Clone(slots), func(p place) bool { return p.up || p.reason == "" })
		slots = slots[:max(0, min(len(slots), rows-2))]
	}
	for _, p := range slots {
		what := p.reason
		if what == "" {
			what = bar(p.state)
		}
		state := p.state.Word()
		if p.older {
			state = "older"
		}
		out = append(out, clean(fmt.Sprintf("%s.%d: %-9s %s", name, p.number, state, what)))
	}
	switch {
	case o.converged():
		out = append(out, "verify: service "+clean(name)+" converged")
	case o.verifying > 0:
		out = append(out, fmt.Sprintf("verify: waiting %d s to check that the tasks keep running", (o.verifying+time.Second-1)/time.Second))
	}
	return out
}

// bar draws how far a task is on its way to running. Pure.
func bar(state api.TaskState) string {
	const width = 50
	done := width * int(min(state, api.TaskState_TASK_RUNNING)) / int(api.TaskState_TASK_RUNNING)
	return "[" + strings.Repeat("=", done) + ">" + strings.Repeat(" ", width-done) + "]"
}
