package dispatcher

import (
	"context"
	"slices"
	"time"

	"warden"
	"warden/api"
)

// wipeTimeout is how long a node may take to answer that it is wiped, before it is asked again.
const wipeTimeout = 30 * time.Second

// leaving returns the node's record where the node is to move to another zone and none of its tasks is left; else nil.
func leaving(v view, nodeID string) *api.Node {
	if n := v.Node(nodeID); n.Leaves() && !slices.ContainsFunc(v.TasksByNode(nodeID), (*api.Task).Holds) {
		return n
	}
	return nil
}

// checkMove has the node wiped, in a goroutine of its own, where that is what its move to another zone waits for. The node was told that it has no tasks.
func (s *session) checkMove(v view) {
	if leaving(v, s.peer.NodeID) == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.wiping {
		return
	}
	s.wiping = true
	s.spawn(s.wipe)
}

// wipe waits until nothing of its zone is left on the node, and has its record say that it is in the next one. From then on renew does the rest. It
// ends, too, if the move is taken back.
func (s *session) wipe(ctx context.Context) error {
	defer func() {
		s.mu.Lock()
		s.wiping = false
		s.mu.Unlock()
		s.push() // which starts it again where the node is to leave since
	}()
	for backoff := renewBackoffMin; ; backoff = min(2*backoff, renewBackoffMax) {
		s.hold(ctx)
		node := leaving(s.d.cfg.Store.View(), s.peer.NodeID)
		if ctx.Err() != nil || node == nil {
			return nil
		}
		err := s.wipeOnce(ctx, node)
		if err == nil {
			s.d.cfg.Logger.Info("node left its zone", "node_id", s.peer.NodeID, "zone", node.GetZone(), "next_zone", node.GetNextZone())
			return nil
		}
		if ctx.Err() == nil && warden.CodeOf(err) != warden.CodeConflict { // its record has changed meanwhile
			s.d.cfg.Logger.Warn("node has yet to leave its zone", "node_id", s.peer.NodeID, "zone", node.GetZone(), "next_zone", node.GetNextZone(), "error", err)
		}
		warden.Sleep(ctx, backoff)
	}
}

// wipeOnce asks the node whose record this is. A node of an older version cannot tell: it began to remove what its tasks had when they ended.
func (s *session) wipeOnce(ctx context.Context, node *api.Node) error {
	ask, cancel := context.WithTimeout(ctx, wipeTimeout)
	defer cancel()
	_, err := s.client.Wipe(ask, &api.WipeRequest{}, recvMax(ackMessageMax))
	if err = api.FromError(err); err != nil && warden.CodeOf(err) != warden.CodeUnsupported {
		return warden.Wrap("wiping the node", err)
	}
	return s.d.cfg.Move(ctx, node)
}
