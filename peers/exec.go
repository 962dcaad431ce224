package peers

import (
	"context"
	"time"

	"google.golang.org/grpc"

	"warden"
	"warden/api"
)

// execPatience is how long another manager has to get a node's answer to a command.
const execPatience = 25 * time.Second

// Execs runs commands in tasks, and attaches clients to tasks. It reaches each node through the
// manager that has its session.
type Execs struct {
	Peers *Peers
	// Own offers a command to a node that has its session with this manager.
	Own func(ctx context.Context, nodeID string, start *api.ExecStart) (*api.ExecCall, error)
}

// Open offers a command to the node, and returns the call once the node has accepted the command.
// The caller must close the call. Open returns CodeUnavailable if no reachable manager has the
// node's session, or an error of the node or of its manager.
//
// Open asks all managers at once, so that a manager that hangs delays nothing. The command still
// runs at most once, because the node waits for a message on the call that Open returns.
func (e *Execs) Open(ctx context.Context, nodeID string, start *api.ExecStart) (*api.ExecCall, error) {
	return askAll(e.Peers, func(holder string) (*api.ExecCall, error) { return e.through(ctx, holder, nodeID, start) }, (*api.ExecCall).Close)
}

// askAll calls ask for all managers at once, and returns the first answer of a manager that has the
// node's session. Later answers without an error are passed to discard. ask must limit its own
// time.
func askAll[T any](p *Peers, ask func(holder string) (T, error), discard func(T)) (none T, err error) {
	type answer struct {
		value T
		err   error
	}
	answers, chosen := make(chan answer), make(chan struct{})
	defer close(chosen)
	managers := holders(p, "")
	for _, holder := range managers {
		go func() { // ends with ask
			value, err := ask(holder)
			select {
			case answers <- answer{value, err}:
			case <-chosen:
				if err == nil {
					discard(value)
				}
			}
		}()
	}
	for range managers {
		a := <-answers
		if code := warden.CodeOf(a.err); code != warden.CodeUnavailable && code != warden.CodeTimeout {
			return a.value, a.err
		}
	}
	return none, warden.Errorf(warden.CodeUnavailable, "", "no manager can reach the node")
}

func (e *Execs) through(ctx context.Context, holder, nodeID string, start *api.ExecStart) (*api.ExecCall, error) {
	if holder == e.Peers.self.NodeID {
		return e.Own(ctx, nodeID, start)
	}
	client, err := e.Peers.Client(holder)
	if err != nil {
		return nil, err
	}
	call, err := api.OpenExec(ctx, client.RelayExec, start, execPatience)
	return call, api.FromError(err)
}

// RelayExec runs a command in a task whose node has its session with this manager. The calling
// manager vouches for the operator, and its own ID is recorded in Actor.Via.
func (s *Server) RelayExec(from grpc.BidiStreamingServer[api.ExecInput, api.ExecOutput]) error {
	call, err := s.openExec(from)
	if err == nil {
		_, err = call.Relay(from)
	}
	return api.Error(err)
}

func (s *Server) openExec(from grpc.BidiStreamingServer[api.ExecInput, api.ExecOutput]) (*api.ExecCall, error) {
	ctx := from.Context()
	id, err := s.caller(ctx)
	if err != nil {
		return nil, err
	}
	first, err := from.Recv()
	if err != nil {
		return nil, err
	}
	start := first.GetStart()
	switch {
	case s.cfg.Exec == nil:
		return nil, warden.Errorf(warden.CodeUnavailable, "relaying a command", "this manager relays no commands")
	case start.GetCaller() == nil:
		return nil, warden.Errorf(warden.CodeInvalid, "relaying a command", "no caller named")
	}
	start.Caller.Via = id.NodeID
	if err := s.cfg.Store.WaitApplied(ctx, start.GetIndex()); err != nil {
		return nil, warden.Recode(warden.CodeUnavailable, "relaying a command", err)
	}
	t := s.cfg.Store.View().Task(start.GetReference())
	if t == nil {
		return nil, warden.Errorf(warden.CodeNotFound, "", "the task was removed")
	}
	return s.cfg.Exec(ctx, t.GetNodeId(), start)
}
