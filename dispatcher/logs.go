package dispatcher

import (
	"context"
	"errors"
	"io"

	"warden"
	"warden/api"
)

const (
	// logsPerNode limits how many logs of one node are read concurrently. It is lower than the
	// node's limit of concurrent calls, so that assignments, renewals and the order to wipe never
	// wait for a log to end.
	logsPerNode = 512
	// An operator who is not an admin reads at most logsPerReader logs of one node, which is also
	// the limit of one call. All such operators together read at most logsOfReaders, so that the
	// rest stays free for admins.
	logsPerReader, logsOfReaders = 256, 384
)

// Logs streams the log of req's task from the node to send, until the log ends, ctx ends or send
// fails. The caller has checked that the task belongs to the node.
//
// It returns CodeUnavailable if the node has no session with this manager, CodeLimited if too many
// of the node's logs are being read already, or an error of the node.
func (d *Dispatcher) Logs(ctx context.Context, nodeID string, req *api.LogsRequest, send func(*api.LogChunk) error) error {
	op := "reading the log of task " + req.GetTaskId()
	s, err := d.serving(nodeID)
	if err != nil {
		return warden.Errorf(warden.CodeUnavailable, op, "node %s has no session with this manager", nodeID)
	}
	done, err := s.reserveLog(req.GetReader())
	if err != nil {
		return warden.Hint(warden.Wrap(op, err), "stop a command that follows logs")
	}
	defer done()
	req = api.Clone(req)
	req.Reader = ""
	ctx, unbind := s.bind(ctx)
	defer unbind()
	over := func(err error) error {
		if err != nil && s.ctx.Err() != nil {
			err = warden.Errorf(warden.CodeUnavailable, "", "the session with node %s has ended", nodeID)
		}
		return warden.Wrap(op, err)
	}
	stream, err := s.client.Logs(ctx, req, recvMax(lineMessageMax))
	if err != nil {
		return over(api.FromError(err))
	}
	for {
		chunk, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return over(api.FromError(err))
		}
		// The node is not trusted to set these.
		chunk.NodeId, chunk.TaskId = nodeID, req.GetTaskId()
		if err := send(chunk); err != nil {
			return err
		}
	}
}

// reserveLog counts one log against the node's limit and the reader's share, until done is called.
// An admin's reader is "", and has no share. Errors: CodeLimited.
func (s *session) reserveLog(reader string) (done func(), err error) {
	leave, room := func() {}, true
	if reader != "" {
		leave, room = s.readers.Try(reader, 1)
	}
	if !room {
		return nil, warden.Errorf(warden.CodeLimited, "", "too many logs of node %s are being read: an operator may read %d at a time, "+
			"and all operators except admins may together read %d", s.peer.NodeID, logsPerReader, logsOfReaders)
	}
	done = func() { s.logs.Add(-1); leave() }
	if s.logs.Add(1) > logsPerNode {
		done()
		return nil, warden.Errorf(warden.CodeLimited, "", "%d logs of node %s are being read already; that is the limit",
			logsPerNode, s.peer.NodeID)
	}
	return done, nil
}
