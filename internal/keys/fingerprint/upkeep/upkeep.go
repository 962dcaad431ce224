// Package upkeep commits the fingerprints that are due. It is apart from package fingerprint,
// which wardenctl uses to check a backup, and which therefore must not import raft.
package upkeep

import (
	"context"

	"warden"
	"warden/api"
	"warden/internal/keys/fingerprint"
	"warden/store"
)

// Run commits the operations of fingerprint.Due. Call it only on the leader. It starts again if the
// keyset is replaced meanwhile.
func Run(ctx context.Context, s *store.Store, actor *api.Actor) error {
	for {
		err := commitDue(ctx, s, actor)
		if warden.CodeOf(err) != warden.CodeConflict {
			return err
		}
	}
}

func commitDue(ctx context.Context, s *store.Store, actor *api.Actor) error {
	ops, err := fingerprint.Due(s.View())
	if err != nil {
		return err
	}
	for _, some := range store.Batches(ops) {
		if _, err := s.Propose(ctx, store.NamedCommand("recognise stolen values", actor, some...)); err != nil {
			return warden.Wrap("storing the fingerprints of stolen values", err)
		}
	}
	return nil
}
