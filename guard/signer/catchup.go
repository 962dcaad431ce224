package signer

import (
	"context"

	"warden/api"
	"warden/guard"
)

// CatchUp is like Push, for a command that has not asked for a push. It uploads nothing unless the
// managers name the pin of one of the folder's entries, so a charter reaches no cluster that lacks
// the chain.
func (z *Zone) CatchUp(ctx context.Context, control api.ControlClient) error {
	reply, err := control.ReadCharter(ctx, &api.ReadCharterRequest{Zone: z.Name(), After: z.charter.Length()})
	if isNotFound(err) {
		return nil
	}
	if err != nil || !z.charter.Contains(guard.HashOf(reply.GetProgress().GetPin())) {
		return err
	}
	return z.Push(ctx, control, false)
}
