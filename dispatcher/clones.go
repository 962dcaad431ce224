package dispatcher

import (
	"context"
	"time"

	"warden/api"
)

// A daemon opens a session only after it has closed its last one, or in order to renew its key. So
// if two sessions with one key both answer after both were opened, two daemons have that key. A
// node that restarts, loses its connection or changes its address never has two sessions that
// answer. The proof relies on nothing that a node says about itself.

// lastWordTimeout is how long a replaced session stays open to find out whether its daemon still
// answers.
const lastWordTimeout = time.Second

// retire ends a session that a newer session has replaced. If the node still answers on the old
// session, retire first calls outlived. It does not block.
func (s *session) retire(why error, outlived func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.renewing { // After a renewal, the node answers here until its next session is up.
		s.end(why)
		return
	}
	s.spawn(func(context.Context) error {
		if s.answers() {
			outlived()
		}
		return why
	})
}

// answers reports whether a daemon answers on this session now.
func (s *session) answers() bool {
	ctx, cancel := context.WithTimeout(s.ctx, lastWordTimeout)
	defer cancel()
	_, err := s.client.Describe(ctx, &api.DescribeRequest{TimeNs: time.Now().UnixNano(), NeedsApproval: s.needsApproval()}, recvMax(describeMessageMax))
	return err == nil
}

// compare is called when the old session has answered. It reports a clone if the newer session has
// the same key and also answers. It does not block, so the old session can end meanwhile.
func (d *Dispatcher) compare(old, newer *session) {
	if d.cfg.Cloned == nil || old.peer.KeyHash != newer.peer.KeyHash {
		return
	}
	newer.mu.Lock()
	defer newer.mu.Unlock()
	newer.spawn(func(context.Context) error {
		if newer.answers() {
			d.cfg.Cloned(old.peer.NodeID, old.peer.IP, newer.peer.IP)
		}
		return nil
	})
}

// noteOutlived records that a session still answered after the leader had ordered it closed. The
// next report tells the leader, because only the leader knows the newer session at another manager.
func (d *Dispatcher) noteOutlived(s *session) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.outlived = append(d.outlived, s.id)
}

// Outlived returns the IDs of the sessions that still answered after Close, each only once.
func (d *Dispatcher) Outlived() []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	ids := d.outlived
	d.outlived = nil
	return ids
}
