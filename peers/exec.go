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
// Open may reach the node through several managers. The command still
// runs at most once, because the node waits for a message on the call that Open returns.
func (e *Execs) Open(ctx context.Context, nodeID string, start *api.ExecStart) (*api.ExecCall, error) {
	// The call outlasts the search, so it uses the caller's context.
	call, err := nodeCall[*api.ExecCall]{
		own: func(_ context.Context) (*api.ExecCall, error) { return e.Own(ctx, nodeID, start) },
		relay: func(_ context.Context, client api.PeerClient) (*api.ExecCall, error) {
			return api.OpenExec(ctx, client.RelayExec, start, execPatience)
		},
		discard: (*api.ExecCall).Close,
	}.ask(ctx, e.Peers, "")
	return call, unreached(err)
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
