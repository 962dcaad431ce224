package agent

import (
	"context"

	"warden"
	"warden/agent/internal/logforward"
	"warden/api"
)

// Wipe waits until all tasks and secrets of this node are gone, and then removes its images.
func (s *session) Wipe(ctx context.Context, _ *api.WipeRequest) (*api.WipeReply, error) {
	defer s.a.logs.Hurry(logforward.LastWait)()
	for {
		left, changed, err := s.remains()
		if err != nil {
			return nil, err
		}
		if left == 0 {
			s.a.ruleView()
			s.a.logs.Wipe()
			// Images are removed because they may have been pulled with a login of the old zone. An
			// engine that is down does not block the move, because `wardenctl image prune` can
			// remove them later.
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
			return nil, warden.Errorf(warden.CodeUnavailable, "", "the session has ended")
		}
	}
}

// remains returns how many tasks have yet to be removed, and a channel that is closed when that
// number may have changed. If no task remains, it also wipes all secrets and configs, and
// withdraws the view of the zone.
func (s *session) remains() (left int, changed <-chan struct{}, err error) {
	s.a.mu.Lock()
	defer s.a.mu.Unlock()
	if s.a.session != s || !s.assigned.Complete || len(s.assigned.Tasks) > 0 {
		return 0, nil, warden.Errorf(warden.CodeConflict, "wiping this node", "this session has not removed all tasks from the node")
	}
	if len(s.a.tasks) == 0 {
		s.a.secrets.keep(nil)
		s.a.viewRefusal = errViewGone
	}
	return len(s.a.tasks), s.a.changed, nil
}
