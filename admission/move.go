package admission

import (
	"context"

	"warden"
	"warden/api"
	"warden/store"
)

// Move commits that the node is in its next zone. It implements dispatcher.Config.Move. n is the
// node's record from before the wipe. Move returns CodeConflict if the record has changed since,
// because the node may have received tasks meanwhile.
func (r *Registrar) Move(ctx context.Context, n *api.Node) error {
	next := api.Clone(n)
	next.Zone = n.NextZone
	res, err := r.cfg.Propose(ctx, r.command("finish move", store.Put(next, n.Meta.Version)))
	if err != nil && warden.CodeOf(err) != warden.CodeConflict {
		return warden.Wrap("moving node "+n.Id+" to zone "+n.NextZone, err)
	}
	if serr := r.Seen(ctx, res); serr != nil {
		return serr
	}
	return err
}
