package dispatcher

import (
	"context"

	"warden"
	"warden/api"
)

// askNode makes one call in a node's session, for checkTime at most. It returns CodeUnavailable if
// the node has no session with this manager.
func askNode[R any](ctx context.Context, d *Dispatcher, nodeID string, call func(context.Context, *session) (*R, error)) (*R, error) {
	s, err := d.serving(nodeID)
	if err != nil {
		return nil, warden.Errorf(warden.CodeUnavailable, "", "it has no session with this manager")
	}
	ctx, cancel := context.WithTimeout(s.link.with(ctx), checkTime)
	defer cancel()
	defer context.AfterFunc(s.ctx, cancel)()
	reply, err := call(ctx, s)
	if err != nil {
		if s.ctx.Err() != nil {
			return nil, warden.Errorf(warden.CodeUnavailable, "", "the session has ended")
		}
		return nil, api.FromError(err)
	}
	return reply, nil
}
