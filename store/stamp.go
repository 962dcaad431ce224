package store

import (
	"context"
	"slices"

	"warden"
	"warden/api"
)

// stamp returns the time for the next command. This is the current time, raised to the time of the
// state if the state is ahead. A command that resets the time always gets the current time.
func (s *Store) stamp(ctx context.Context, cmd *api.Command) (int64, error) {
	now, err := s.now(), error(nil)
	if s.cfg.CommandTime != nil {
		if now, err = s.cfg.CommandTime(ctx); err != nil {
			return 0, warden.Wrap("proposing a command", err)
		}
	}
	if slices.ContainsFunc(cmd.GetOperations(), func(o *api.Operation) bool { return o.GetResetTime() != nil }) {
		return now.UnixNano(), nil
	}
	v := s.View()
	// A paused cluster accepts no reset of the time, so its raise must not wait for one.
	if raises(v, cmd) {
		return max(now.UnixNano(), v.Time()), nil
	}
	return max(now.UnixNano(), v.Time()), warden.Wrap("proposing a command", v.CheckTime(now))
}
