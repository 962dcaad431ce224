package agent

import (
	"context"

	"warden"
	"warden/api"
)

// Wipe returns when nothing is left of the tasks that this node had.
func (s *session) Wipe(ctx context.Context, _ *api.WipeRequest) (*api.WipeReply, error) {
	for {
		left, changed, err := s.remains()
		if err != nil {
			return nil, err
		}
		if left == 0 {
			// An image may have come with a login of the zone. An engine that is down does not hold up the move: `wardenctl image prune` does the same later.
			if _, err := s.Images(ctx, &api.ImagesRequest{Prune: true}); err != nil && warden.CodeOf(err) != warden.CodeUnsupported {
				s.a.cfg.Logger.Warn("could not remove the images of the zone that this node leaves", "error", err)
			}
			s.a.cfg.Logger.Info("wiped all tasks and secrets", "manager_id", s.manager, "zone", s.zone)
			return &api.WipeReply{}, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-s.over:
			return nil, warden.Errorf(warden.CodeUnavailable, "", "the session ends")
		}
	}
}

// remains returns how many tasks have yet to be removed, and what is closed when that changes. Without any, no value of a secret or config is left either.
func (s *session) remains() (left int, changed <-chan struct{}, err error) {
	s.a.mu.Lock()
	defer s.a.mu.Unlock()
	if s.a.session != s || !s.assigned.Complete || len(s.assigned.Tasks) > 0 {
		return 0, nil, warden.Errorf(warden.CodeConflict, "wiping this node", "it was not told to end all tasks")
	}
	if len(s.a.tasks) == 0 {
		s.a.secrets.keep(nil)
	}
	return len(s.a.tasks), s.a.changed, nil
}
