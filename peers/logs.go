package peers

import (
	"context"
	"errors"
	"io"

	"warden"
	"warden/api"
)

// Logs streams the logs of tasks. It reaches each node through the manager that has its session.
type Logs struct {
	Peers *Peers
	// Own streams a log from a node that has its session with this manager.
	Own func(ctx context.Context, nodeID string, req *api.LogsRequest, send func(*api.LogChunk) error) error
	// Claim returns the ID of the manager that has the node's session, or "" if this manager does
	// not know.
	Claim func(nodeID string) (manager string)
}

// RelayLogs streams the log of a task through the manager that has the node's session. If the
// session ends, RelayLogs returns CodeUnavailable.
func (l *Logs) RelayLogs(ctx context.Context, nodeID string, req *api.LogsRequest, send func(*api.LogChunk) error) error {
	req = api.Clone(req) // An attempt that has lost may still read it.
	// A quiet log looks like a manager that hangs, and a followed log has no deadline, so the
	// search asks again.
	return l.Peers.search(ctx, l.Claim(nodeID), true, func(ctx context.Context, manager string, win func() bool) error {
		won := false
		err := l.from(ctx, manager, nodeID, req, func(c *api.LogChunk) error {
			if won = win(); !won {
				return context.Canceled
			}
			return send(c)
		})
		// Another manager cannot tell a removed task from one that its replica still lacks, so this
		// replica decides.
		isInDoubt := !won && manager != l.Peers.self.NodeID && !isAnswer(err)
		if isInDoubt && l.Peers.store.View().Task(req.GetTaskId()) == nil {
			return doubtful{warden.Errorf(warden.CodeNotFound, "relaying logs", "no task %s", req.GetTaskId())}
		}
		return err
	})
}

func (l *Logs) from(ctx context.Context, holder, nodeID string, req *api.LogsRequest, send func(*api.LogChunk) error) error {
	if holder == l.Peers.self.NodeID {
		return l.Own(ctx, nodeID, req, send)
	}
	client, done, err := l.Peers.logClient(holder)
	if err != nil {
		return doubtful{err}
	}
	defer done()
	ctx, cancel := context.WithCancel(ctx) // ends the stream before done frees its place
	defer cancel()
	stream, err := client.Relay(ctx, req)
	if err != nil {
		return err
	}
	for {
		chunk, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if err := send(chunk); err != nil {
			return err
		}
	}
}
