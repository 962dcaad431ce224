package orchestrator

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/scheduler"
	"warden/store"
)

// commandOverhead is the number of bytes that a command reserves for everything except its
// operations.
const commandOverhead = 4 << 10

// inFlight is the maximum number of commands that wait for their commit at once. Several are
// allowed so that the next command can be built while one is being written to disk.
const inFlight = 4

// commit proposes the steps. done reports whether all steps were applied. lost reports whether a
// proposal failed, so that its outcome is unknown. A refused step does not hold up the others.
// commit clears each step that it has proposed, to free its memory.
func (o *Orchestrator) commit(ctx context.Context, steps []Step) (done, lost bool) {
	var failed, missed atomic.Bool
	var wg sync.WaitGroup
	room := make(chan struct{}, inFlight)
	for _, batch := range batches(steps) {
		// Steps for services with affinities come last and must not overtake earlier steps. See
		// companyFirst.
		if o.follows(batch[len(batch)-1]) {
			wg.Wait()
		}
		room <- struct{}{}
		if failed.Load() { // further proposals would fail as well
			break
		}
		wg.Go(func() { // ends when the proposal returns
			defer func() { <-room }()
			applied, err := o.propose(ctx, batch)
			clear(batch)
			if err != nil && !failed.Swap(true) && ctx.Err() == nil {
				o.cfg.Logger.Log(ctx, level(err), "could not commit task changes", "error", err)
			}
			if !applied {
				missed.Store(true)
			}
		})
	}
	wg.Wait()
	return !failed.Load() && !missed.Load(), failed.Load()
}

// task returns the task that the step's last operation writes, or nil. If a step places a task, it
// does so in its last operation.
func (s Step) task() *api.Task { return s[len(s)-1].GetPut().GetObject().GetTask() }

// follows reports whether the step writes a task of a service with affinities.
func (o *Orchestrator) follows(s Step) bool {
	return len(o.cfg.Store.View().Service(s.task().GetServiceId()).GetSpec().GetPlacement().GetAffinities()) > 0
}

// propose commits the steps as one command. If the store refuses the command, propose retries each
// half separately. It reports whether all steps were applied as one command, and returns an error
// only if the proposal itself failed.
func (o *Orchestrator) propose(ctx context.Context, steps []Step) (bool, error) {
	all := len(steps)
	steps = o.current(steps)
	if len(steps) == 0 {
		return all == 0, nil
	}
	cmd := o.command(steps...)
	result, err := o.cfg.Store.Propose(ctx, cmd)
	switch warden.CodeOf(err) {
	case "":
		o.cfg.Counts.committed(cmd.Operations)
		o.cfg.Logger.Info("committed task changes", "operations", len(cmd.Operations), "index", result.GetIndex())
		return len(steps) == all, nil
	case warden.CodeNotLeader, warden.CodeNoLeader, warden.CodeUnavailable, warden.CodeTimeout, warden.CodeClock, warden.CodeInternal:
		return false, err
	}
	if len(steps) == 1 {
		o.refused(ctx, steps[0], err)
		return false, nil
	}
	half := len(steps) / 2
	if _, err := o.propose(ctx, steps[:half]); err != nil {
		return false, err
	}
	_, err = o.propose(ctx, steps[half:])
	return false, err
}

func (o *Orchestrator) command(steps ...Step) *api.Command {
	return store.Command(store.System("orchestrator", o.cfg.NodeID), slices.Concat(steps...)...)
}

// current returns the steps whose tasks and services still have the expected version. The next pass
// decides again about the steps that are left out.
func (o *Orchestrator) current(steps []Step) []Step {
	view := o.cfg.Store.View()
	var out []Step
	for _, s := range steps {
		ok := true
		for _, op := range s {
			kind, id, expect := op.GetDelete().GetKind(), op.GetDelete().GetId(), op.GetDelete().GetExpect()
			if p := op.GetPut(); p != nil {
				var record store.Record
				kind, record = store.Unwrap(p.GetObject())
				id, expect = record.GetId(), p.GetExpect()
			}
			if kind == api.Kind_KIND_SERVICE {
				ok = ok && view.Service(id).GetMeta().GetVersion() == expect
			} else {
				ok = ok && view.Task(id).GetMeta().GetVersion() == expect
			}
		}
		if ok {
			out = append(out, s)
		}
	}
	return out
}

// refused handles a step that the store refused to apply. A refused rollback pauses the update. Any
// other refusal is counted and logged. If the step creates a task on a node, the task is created
// without a node instead. If the placement of a waiting task is refused repeatedly, the reason is
// written to the task's status.
func (o *Orchestrator) refused(ctx context.Context, step Step, err error) {
	if b := step[len(step)-1].GetRollBack(); b != nil {
		o.pauseInstead(ctx, b, err)
		return
	}
	o.cfg.Counts.rejected(step)
	last := step[len(step)-1].GetPut()
	t := last.GetObject().GetTask()
	o.cfg.Logger.Log(ctx, refusalLevel(o.refusals), "could not apply task change", "task_id", t.GetId(), "node_id", t.GetNodeId(), "error", err)
	if t.GetNodeId() == "" || warden.CodeOf(err) == warden.CodeConflict {
		return
	}
	view := o.cfg.Store.View()
	old := view.Task(t.GetId())
	switch {
	case last.GetExpect() == 0 && old == nil:
		t = edit(t)
		t.NodeId, t.Status.State = "", api.TaskState_TASK_PENDING
		step = append(slices.Clone(step[:len(step)-1]), put(t))
	case o.refusals == 2 && waiting(old):
		t = edit(old)
		t.Status.Message, t.Status.ReasonClass = "placement refused: "+err.Error(), scheduler.ClassRefused
		if hint := warden.HintOf(err); hint != "" {
			t.Status.Message += "; " + hint
		}
		step = Step{put(t)}
	default:
		return
	}
	if _, err := o.cfg.Store.Propose(ctx, o.command(step)); err != nil {
		o.cfg.Logger.Debug("could not record task whose placement was refused", "task_id", t.GetId(), "error", err)
	}
}

// nodeByNode groups many consecutive placements of one service by node. A node's tasks then usually
// share a command, and the node gets one assignment instead of one for each task.
func nodeByNode(steps []Step) {
	places := func(s Step) bool { return len(s) == 1 && placement(s[0]) }
	for len(steps) > batchOps {
		service := steps[0].task().GetServiceId()
		n := slices.IndexFunc(steps, func(s Step) bool { return !places(s) || s.task().GetServiceId() != service })
		if n < 0 {
			n = len(steps)
		}
		if n > batchOps {
			byNode := map[string][]Step{}
			for _, s := range steps[:n] {
				byNode[s.task().GetNodeId()] = append(byNode[s.task().GetNodeId()], s)
			}
			at := 0
			for _, id := range slices.Sorted(maps.Keys(byNode)) {
				at += copy(steps[at:], byNode[id])
			}
		}
		steps = steps[max(1, n):]
	}
}

// batchOps is the most operations that the orchestrator puts into one command.
const batchOps = warden.CommandOpsMax / 2

// batches splits steps into commands that have at most batchOps operations and at most
// CommandBytes bytes.
func batches(steps []Step) [][]Step {
	var out [][]Step
	start, ops, size := 0, 0, commandOverhead
	for i, s := range steps {
		bytes := 0
		for _, op := range s {
			bytes += proto.Size(op) + 8 // 8 bytes for the protobuf tag and length
		}
		if i > start && (ops+len(s) > batchOps || size+bytes > warden.CommandBytes) {
			out = append(out, steps[start:i])
			start, ops, size = i, 0, commandOverhead
		}
		ops, size = ops+len(s), size+bytes
	}
	if start < len(steps) {
		out = append(out, steps[start:])
	}
	return out
}

// level returns the log level for a failed proposal. Errors that a change of leader causes are
// expected, so they get the debug level.
func level(err error) slog.Level {
	switch warden.CodeOf(err) {
	case warden.CodeNotLeader, warden.CodeNoLeader, warden.CodeTimeout:
		return slog.LevelDebug
	}
	return slog.LevelWarn
}

// refusalLevel returns the log level for a refused step. A single refusal is a harmless race.
// Repeated refusals mean that the orchestrator and a rule of the store disagree.
func refusalLevel(refusals int) slog.Level {
	if refusals < 2 {
		return slog.LevelDebug
	}
	return slog.LevelWarn
}

// pauseInstead pauses the update of a service whose rollback was refused, for example because
// another service has taken its old port.
func (o *Orchestrator) pauseInstead(ctx context.Context, b *api.RollBack, err error) {
	if warden.CodeOf(err) == warden.CodeConflict { // the service was changed in the meantime
		return
	}
	pause := &api.AdvanceUpdate{ServiceId: b.GetServiceId(), Index: o.cfg.Store.View().Service(b.GetServiceId()).GetUpdateStatus().GetIndex(), State: api.UpdateState_UPDATE_PAUSED,
		Message: b.GetMessage() + "; it was not rolled back: " + err.Error()}
	if _, err := o.cfg.Store.Propose(ctx, o.command(Step{{Of: &api.Operation_AdvanceUpdate{AdvanceUpdate: pause}}})); err != nil {
		o.cfg.Logger.Debug("could not pause an update that cannot be rolled back", "service_id", b.GetServiceId(), "error", err)
	}
}
