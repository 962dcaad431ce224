package dispatcher

import (
	"context"

	"warden"
	"warden/api"
)

// usageBytesMax bounds a node's answer. The figures of one task take less than 160 bytes.
const usageBytesMax = warden.AssignTasksMax * 160

// Usage asks the node what its tasks use. The caller checks the figures. Errors: CodeUnavailable if
// the node has no session with this manager, CodeUnsupported if it is too old, CodeTooLarge, or an
// error of the node.
func (d *Dispatcher) Usage(ctx context.Context, nodeID string) (*api.NodeUsage, error) {
	return askNode(ctx, d, nodeID, func(ctx context.Context, s *session) (*api.NodeUsage, error) {
		return s.client.Usage(ctx, &api.NodeUsageRequest{}, recvMax(usageBytesMax))
	})
}
