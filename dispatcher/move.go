package dispatcher

import (
	"context"
	"slices"
	"time"

	"warden"
	"warden/api"
)

// wipeTimeout is how long a node may take to confirm a wipe. After that, the request is repeated.
const wipeTimeout = 30 * time.Second

// leaving returns the node's record if the node is moving to another zone and has no tasks left.
// Otherwise it returns nil.
func leaving(v view, nodeID string) *api.Node {
	if n := v.Node(nodeID); n.Leaves() && !slices.ContainsFunc(v.TasksByNode(nodeID), (*api.Task).Holds) {
		return n
	}
	return nil
}

// checkMove starts a goroutine that wipes the node, if the wipe is the next step of the node's move
// to another zone. The caller has already sent the node an assignment without tasks.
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

// wipe asks the node to delete all data of its old zone, retries until the node confirms, and then
// commits the new zone to the node's record. renew completes the move with a new leaf. wipe also
// returns if the move is cancelled.
func (s *session) wipe(ctx context.Context) error {
	defer func() {
		s.mu.Lock()
		s.wiping = false
		s.mu.Unlock()
		s.push() // This starts wipe again if another move has begun meanwhile.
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
		// A conflict only means that the node's record has changed meanwhile.
		if ctx.Err() == nil && warden.CodeOf(err) != warden.CodeConflict {
			s.d.cfg.Logger.Warn("node has yet to leave its zone", "node_id", s.peer.NodeID, "zone", node.GetZone(), "next_zone", node.GetNextZone(), "error", err)
		}
		warden.Sleep(ctx, backoff)
	}
}

// wipeOnce asks the node to wipe itself, and then commits the move.
func (s *session) wipeOnce(ctx context.Context, node *api.Node) error {
	ask, cancel := context.WithTimeout(ctx, wipeTimeout)
	defer cancel()
	_, err := s.client.Wipe(ask, &api.WipeRequest{}, recvMax(ackMessageMax))
	if err != nil {
		return warden.Wrap("wiping the node", api.FromError(err))
	}
	return s.d.cfg.Move(ctx, node)
}
