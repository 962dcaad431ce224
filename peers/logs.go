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

// RelayLogs streams the log of a task through the manager that has the node's session. The leader
// knows that manager from its claims. Any other manager tries each manager in turn. If the session
// ends, RelayLogs returns CodeUnavailable.
func (l *Logs) RelayLogs(ctx context.Context, nodeID string, req *api.LogsRequest, send func(*api.LogChunk) error) error {
	var err error
	sent := false
	for _, holder := range holders(l.Peers, l.Claim(nodeID)) {
		err = l.from(ctx, holder, nodeID, req, func(c *api.LogChunk) error { sent = true; return send(c) })
		if sent || warden.CodeOf(err) != warden.CodeUnavailable || ctx.Err() != nil {
			return err
		}
	}
	return err
}

func (l *Logs) from(ctx context.Context, holder, nodeID string, req *api.LogsRequest, send func(*api.LogChunk) error) error {
	if holder == l.Peers.self.NodeID {
		return l.Own(ctx, nodeID, req, send)
	}
	client, done, err := l.Peers.logClient(holder)
	if err != nil {
		return err
	}
	defer done()
	ctx, cancel := context.WithCancel(ctx) // ends the stream before done frees its place
	defer cancel()
	stream, err := client.Relay(ctx, req)
	if err != nil {
		return api.FromError(err)
	}
	for {
		chunk, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return api.FromError(err)
		}
		if err := send(chunk); err != nil {
			return err
		}
	}
}
