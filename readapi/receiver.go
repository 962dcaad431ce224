package readapi

import (
	"context"

	"warden"
	"warden/api"
)

// Receiver takes the sets of one stream from a manager.
type Receiver struct {
	s     *Server
	zone  string
	begun bool // the stream has begun a full copy
	whole bool // the stream has completed the last full copy that it began
}

// Receive returns the receiver for a new stream of the view of the zone. It replaces the receiver
// of any earlier stream. The caller must close it. The error is that of Refuse.
func (s *Server) Receive(zone string) (*Receiver, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.refusal != nil {
		return nil, s.refusal
	}
	s.receiver = &Receiver{s: s, zone: zone}
	return s.receiver, nil
}

// Take applies a set, and stores it for the next daemon. Errors: CodeUnavailable if the receiver
// was replaced; CodeWrongZone, CodeInvalid.
func (r *Receiver) Take(set *api.ViewSet) error {
	const op = "taking the view of the zone"
	s := r.s
	defer s.awaitChild(context.Background()) // so that sets cannot pile up before a slow child
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.receiver != r:
		return warden.Errorf(warden.CodeUnavailable, op, "this node does not follow the stream any more")
	case !r.begun && !set.GetBegins():
		return warden.Errorf(warden.CodeInvalid, op, "the stream does not begin with a full copy")
	}
	if err := s.view.Apply(set, r.zone); err != nil {
		return err
	}
	r.begun, r.whole = true, set.GetCompletes() || r.whole && !set.GetBegins()
	if !r.whole {
		return nil
	}
	var err error
	news := []*api.ViewSet{set}
	switch {
	case set.GetCompletes(): // The child gets only whole copies, because it may start at any time.
		s.zone, news = r.zone, s.view.Sets(r.zone)
		news[len(news)-1].Index = set.GetIndex()
		err = s.journal.rewrite(news)
	case s.journal.isFull():
		err = s.journal.rewrite(s.view.Sets(r.zone))
	default:
		err = s.journal.add(set)
	}
	s.feed.saySets(news...)
	if err != nil {
		s.cfg.Logger.Warn("failed to store the view of the zone: after a restart of the daemon, the read-only API needs a manager", "error", err)
		s.journal.close()
		s.remove(journalFile) // The file lacks a change.
	}
	return nil
}

// Close ends the stream. The view stays as long as a task has a socket.
func (r *Receiver) Close() {
	s := r.s
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.receiver == r {
		s.receiver = nil
		s.tidy()
	}
}
