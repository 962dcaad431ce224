package manager

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"warden"
	"warden/api"
	"warden/store"
)

// endGrantsRetry is the pause after a failed attempt to remove a grant.
const endGrantsRetry = 5 * time.Second

// endGrants removes each grant at its end, until ctx ends. The grant stops counting without this
// command, but the command writes the audit record and revokes the tokens that the grant has
// minted.
func endGrants(ctx context.Context, s *store.Store, actor *api.Actor, logger *slog.Logger) {
	w := s.Watch(api.Kind_KIND_OPERATOR)
	defer w.Close()
	for {
		now := time.Now()
		next := now.Add(time.Minute) // Timers do not follow a clock that is set.
		for _, o := range s.View().Operators() {
			left := o.At(now.UnixNano())
			if next = left.NextEnd(next); left == o {
				continue
			}
			_, err := s.Propose(ctx, store.NamedCommand("end grant", actor, store.Put(api.Clone(left), o.Meta.Version)))
			// A conflict comes from another change of the operator, which ends the wait below.
			if err != nil && warden.CodeOf(err) != warden.CodeConflict && ctx.Err() == nil {
				logger.Warn("failed to remove a grant that has ended", "operator", o.Name, "error", err)
				next = now.Add(min(next.Sub(now), endGrantsRetry))
			}
		}
		waiting, cancel := context.WithDeadline(ctx, next)
		_, err := w.Next(waiting)
		cancel()
		if ctx.Err() != nil || err != nil && !errors.Is(err, context.DeadlineExceeded) {
			return
		}
	}
}
