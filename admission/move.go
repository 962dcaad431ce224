package admission

import (
	"context"

	"warden"
	"warden/api"
	"warden/store"
)

// Move is the dispatcher's Config.Move: it commits that the node is in its next zone. n is its record from before the node was asked whether anything of
// its zone is left. Errors: CodeConflict if the record has changed since: it may have got tasks.
func (r *Registrar) Move(ctx context.Context, n *api.Node) error {
	next := api.Clone(n)
	next.Zone = n.NextZone
	res, err := r.cfg.Propose(ctx, r.command(store.Put(next, n.Meta.Version)))
	if err != nil && warden.CodeOf(err) != warden.CodeConflict {
		return warden.Wrap("moving node "+n.Id+" to zone "+n.NextZone, err)
	}
	if serr := r.Seen(ctx, res); serr != nil {
		return serr
	}
	return err
}
