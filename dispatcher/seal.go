package dispatcher

import (
	"time"

	"warden"
	"warden/api"
	"warden/internal/chans"
)

// Each renewal writes to the log, and any node can say that its key was stored in clear. A manager
// therefore renews a node's leaf for that reason only clearKeyBurst times in a row, and then once
// in each clearKeyPeriod.
const (
	clearKeyBurst  = 4
	clearKeyPeriod = time.Hour
)

// checkClearKey starts a renewal if the node says that its key was stored in clear. It reads the
// session's description, because the record may still describe the previous key. It runs after each
// heartbeat, so a node that has used up its allowance is served later.
func (s *session) checkClearKey() {
	s.mu.Lock()
	wasClear := s.description.GetSeal().GetKeyWasClear()
	s.mu.Unlock()
	if !wasClear || s.replacesKey.Load() {
		return
	}
	isAllowed, isNews := s.d.clearKeys.Spend(s.peer.NodeID, s.id, time.Now())
	if isNews {
		s.d.cfg.Logger.Warn("delayed renewal of leaf: the node has too often reported a key in clear", "node_id", s.peer.NodeID)
	}
	if isAllowed {
		s.replacesKey.Store(true)
		s.checkRenewal()
		chans.Notify(s.renewKick)
	}
}

// renewAt is like RenewAt, but also knows the result of checkClearKey.
func (s *session) renewAt(node *api.Node, cluster *api.Cluster, now time.Time) (time.Time, warden.Reason) {
	at, reason := RenewAt(node, cluster, s.peer, now)
	if at.After(now) && s.replacesKey.Load() {
		return now, warden.Reason{Class: "sealed", Text: "the key was stored in clear before it was sealed"}
	}
	return at, reason
}
