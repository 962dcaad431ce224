package dispatcher

import (
	"context"

	"warden"
	"warden/api"
)

// Collect returns the values that a maker's task has written. The caller wipes them. Errors:
// CodeUnavailable if the node has no session with this manager, CodeTooLarge, or an error of the
// node.
func (d *Dispatcher) Collect(ctx context.Context, nodeID string, req *api.CollectRequest) (*api.CollectReply, error) {
	const framing = 16 << 10
	return askNode(ctx, d, nodeID, func(ctx context.Context, s *session) (*api.CollectReply, error) {
		return s.client.Collect(ctx, req, recvMax(warden.MadeBytesMax+framing))
	})
}
