package tasks

import (
	"context"
	"errors"
	"strconv"
	"sync/atomic"

	"warden"
	"warden/api"
	"warden/control/internal/core"
	"warden/policy"
	"warden/store"
)

// attachesMax limits the calls of Attach and Top that one manager serves at a time. A client counts
// while it is attached and while it waits for its task to reach a node.
const attachesMax = 1024

// attaches counts the calls of Attach and Top in progress.
type attaches struct{ atomic.Int64 }

// joinReaders counts a call until leave is called. full is CodeLimited if there are too many calls.
func joinReaders(s *core.Call) (leave func(), full error) {
	count := core.Kept[attaches](s)
	if count.Add(1) > attachesMax {
		full = warden.Hint(warden.Errorf(warden.CodeLimited, "", "%d clients are attached through this manager already; that is the limit",
			attachesMax), "detach one of these clients, or use another manager")
	}
	return func() { count.Add(-1) }, full
}

// Attach connects the caller to the program of a task. It waits for as long as the task is on its
// way to a node. Once the node has accepted the call, the task's record does not matter, so the
// removal of the task cuts off no output.
func Attach(s *core.Call, from core.ExecStream, asked *api.ExecStart) error {
	e := newExecution(s, asked, "attaching to a task", "attaching to")
	e.start.Attach = true
	leave, full := joinReaders(s)
	defer leave()
	return e.relay(from, "the program keeps running unless its input was cut off; see `docker ps -a` and `docker logs`",
		func(ctx context.Context) error {
			if full != nil {
				return full
			}
			if err := e.admit(ctx, e.checkAttach,
				&api.AuditField{Name: "stdin", Values: []string{strconv.FormatBool(e.start.GetStdin())}}); err != nil {
				return err
			}
			if err := e.awaitNode(ctx); err != nil {
				return err
			}
			for {
				err := e.offer(ctx, e.checkAttach, "see `wardenctl node ls`")
				// If the node stays away, the leader gives the task up, and that ends the loop.
				if warden.CodeOf(err) != warden.CodeUnavailable || ctx.Err() != nil || !e.onItsWay() {
					return err
				}
			}
		})
}

// checkAttach finds the task, and returns why the caller cannot attach to it according to v. A task
// that waits for a node passes.
func (e *execution) checkAttach(v *store.View) error {
	if e.call.OpenExec == nil {
		return core.ErrNoRelay
	}
	if err := e.locate(v); err != nil {
		return err
	}
	if err := e.call.Require(policy.Read, e.task.GetSpec().GetZone()); err != nil {
		return err
	}
	if e.start.Acts() {
		if err := e.mayAct(v); err != nil {
			return err
		}
	}
	denial := e.call.AuthoriseExec(v, e.task)
	// A program waits for its slowest client, so a client that only reads could still halt a
	// protected service.
	if denial != nil && e.isProtected(v) {
		return denial
	}
	e.start.Steers = denial == nil
	if err := e.checkAlive("attach"); !errors.Is(err, errNoNode) || !e.onItsWay() || e.task.GetNodeId() != "" {
		return err
	}
	return nil
}

// onItsWay reports whether the task is meant to run and does not run yet.
func (e *execution) onItsWay() bool {
	return e.task.GetDesiredState() <= api.TaskState_TASK_RUNNING && e.task.GetStatus().GetState() < api.TaskState_TASK_RUNNING
}

// awaitNode waits until the task is placed.
func (e *execution) awaitNode(ctx context.Context) error {
	changes := e.call.Store.Watch(api.Kind_KIND_TASK)
	defer changes.Close()
	for {
		if err := e.checkAttach(e.call.Seen()); err != nil || e.node != nil {
			return err
		}
		if _, err := changes.Next(ctx); err != nil {
			return err
		}
	}
}

// isProtected reports whether the task's zone protects its service.
func (e *execution) isProtected(v *store.View) bool {
	return v.Zone(e.task.GetSpec().GetZone()).GetTaskPolicy().At(v.ApplyVersion()).Protects(e.task.GetServiceName())
}
