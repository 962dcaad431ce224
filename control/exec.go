package control

import (
	"cmp"
	"context"
	"time"

	"google.golang.org/grpc"

	"warden"
	"warden/api"
	"warden/store"
)

const (
	execsMax = 256 // commands that operators run through one manager at once
	// execRetryFor is how long a command waits for a node that is between two sessions.
	execRetryFor   = 5 * time.Second
	execRetryPause = 250 * time.Millisecond
)

// exec runs a command in a task, and relays its input and output. It logs the command before the
// node runs it, and logs how the command ended or why it was refused.
func (s *call) exec(from grpc.BidiStreamingServer[api.ExecInput, api.ExecOutput], asked *api.ExecStart) error {
	ctx, cancel := context.WithCancel(from.Context())
	defer cancel()
	start := &api.ExecStart{Reference: asked.GetReference(), Command: asked.GetCommand(), Env: asked.GetEnv(), Workdir: asked.GetWorkdir(),
		Stdin: asked.GetStdin(), Terminal: asked.GetTerminal(), Caller: s.actor, Id: warden.NewID()}
	e := execution{call: s, start: start, op: "running a command"}
	running := s.execs.Add(1)
	defer s.execs.Add(-1)
	var relay *api.ExecCall
	err := start.Check()
	if err == nil && running > execsMax {
		err = warden.Hint(warden.Errorf(warden.CodeLimited, "", "%d commands are running through this manager already; that is the limit", execsMax), "end one of these commands, or use another manager")
	}
	if err == nil {
		relay, err = e.open(ctx)
	}
	log := api.ExecLog(s.cfg.Logger).With(start.LogAttrs()...).With("service", e.task.GetServiceName(), "node_id", e.task.GetNodeId())
	if err != nil {
		log.Warn("refused exec", "error", err)
		return warden.Wrap(e.op, err)
	}
	log.Info("began exec")
	begun := time.Now()
	exit, err := relay.Relay(from)
	log = log.With("duration", time.Since(begun).Round(time.Millisecond))
	switch {
	case exit != nil:
		// The exit's error may quote the command.
		log.Info("ended exec", "exit_code", exit.GetCode())
	case ctx.Err() != nil:
		log.Info("ended exec", "error", "the caller has gone")
	default:
		log.Info("ended exec", "error", err)
	}
	if warden.CodeOf(err) == warden.CodeUnavailable {
		err = warden.Hint(warden.Wrap("the connection to the node was lost", err), "the node kills the command; check what the command has done before you repeat it")
	}
	return warden.Wrap(e.op, err)
}

// execution is one call of Exec.
type execution struct {
	call  *call
	start *api.ExecStart
	task  *api.Task // nil until the task is found
	op    string    // for errors; names the task and its node once they are known
}

// open checks the request against the newest state, records it in the audit log, and offers the
// command to the task's node.
func (e *execution) open(ctx context.Context) (*api.ExecCall, error) {
	s := e.call
	// An old replica may not know that the zone has forbidden exec.
	if err := s.catchUp(ctx); err != nil {
		return nil, err
	}
	if err := e.check(s.view()); err != nil {
		return nil, err
	}
	if err := s.note(ctx, "exec", e.audited()...); err != nil {
		return nil, err
	}
	for stop := time.Now().Add(execRetryFor); ; {
		if err := e.check(s.view()); err != nil {
			return nil, err
		}
		relay, err := s.cfg.OpenExec(ctx, e.task.GetNodeId(), e.start)
		if warden.CodeOf(err) != warden.CodeUnavailable {
			return relay, err
		}
		if time.Now().After(stop) || !warden.Sleep(ctx, execRetryPause) {
			return nil, warden.Hint(err, "the command has not run; see `wardenctl node ls`")
		}
	}
}

// audited names the task and its service for the audit log. It leaves out the command, whose
// arguments may be secret.
func (e *execution) audited() []*api.AuditObject {
	t, zones := e.task, []string{e.task.GetSpec().GetZone()}
	return []*api.AuditObject{
		{Kind: api.Kind_KIND_SERVICE, Id: t.GetServiceId(), Name: t.GetServiceName(), Zones: zones},
		{Kind: api.Kind_KIND_TASK, Id: t.GetId(), Name: t.Name(), Zones: zones, Fields: []*api.AuditField{{Name: "node", Values: []string{t.GetNodeId()}}}},
	}
}

// check finds the task, and returns why the command cannot run in it according to v.
func (e *execution) check(v *store.View) error {
	if v.ApplyVersion() < warden.ExecVersion || e.call.cfg.OpenExec == nil {
		return needsExec("")
	}
	const hint = "`wardenctl service ps SERVICE` lists the tasks, and `wardenctl service exec` chooses a running one"
	id, err := v.Resolve(api.Kind_KIND_TASK, e.start.GetReference())
	if err != nil {
		return warden.Hint(err, cmp.Or(warden.HintOf(err), hint))
	}
	t := v.Task(id)
	node, zone := v.Node(t.GetNodeId()), t.GetSpec().GetZone()
	e.task, e.start.Reference, e.start.Index = t, id, v.Index()
	if e.op = "running a command in task " + t.Name(); node != nil {
		e.op += " on node " + cmp.Or(node.GetHostname(), node.GetId())
	}
	if err := v.AuthoriseExec(e.call.actor, t); err != nil {
		return denied(err)
	}
	if err := v.Zone(zone).GetTaskPolicy().CheckExec(zone); err != nil {
		return denial{err}
	}
	switch state := t.GetStatus().GetState(); {
	case state.Ended():
		return warden.Hint(warden.Errorf(warden.CodeConflict, "", "the task has ended: its state is %s", state.Word()), hint)
	case node == nil:
		return warden.Hint(warden.Errorf(warden.CodeConflict, "", "the task has no node"), hint)
	case node.GetDescription() != nil && node.GetDescription().GetApplyVersion() < warden.ExecVersion:
		return warden.Hint(warden.Errorf(warden.CodeUnsupported, "", "the node's version of Warden has no exec"), "upgrade the node, and then replace the task: `wardenctl service update --force "+t.GetServiceName()+"`")
	}
	return nil
}

// needsExec returns the error for exec, and for a zone's rule about exec, while older managers
// exist.
func needsExec(op string) error {
	return upgradeFirst(op, "exec becomes available when all managers are upgraded")
}
