package dispatcher

import (
	"context"

	"warden/api"
)

// OpenTransfer asks a node to send or to receive the data of a volume, and returns the call once
// the node is ready. The call ends with ctx or with the session, and the caller must close it. The
// errors are those of OpenExec.
func (d *Dispatcher) OpenTransfer(ctx context.Context, start *api.TransferStart) (*api.TransferCall, error) {
	s, err := d.serving(start.GetNodeId())
	if err != nil {
		return nil, err
	}
	ctx, unbind := s.bind(ctx)
	var call *api.TransferCall
	// In a guarded zone, the charter decides about transfers, so --exec forbid does not apply.
	if err = s.awaitExec(ctx, d.cfg.Store.View().Zone(s.peer.Zone).GetGuard() == nil); err == nil {
		call, err = api.OpenTransfer(ctx, start, s.client.TransferVolume)
	}
	if err != nil {
		unbind()
		return nil, err
	}
	go func() { // ends with the call
		<-call.Done()
		unbind()
	}()
	return call, nil
}
