package peers

import (
	"context"

	"warden"
	"warden/api"
)

// Transfers makes nodes send and receive the data of volumes. It reaches each node through the
// manager that has its session.
type Transfers struct {
	Peers *Peers
	// Own opens a transfer on a node that has its session with this manager.
	Own func(ctx context.Context, start *api.TransferStart) (*api.TransferCall, error)
}

// Open returns the call once the node is ready. The caller must close it. Open returns
// CodeUnavailable if no reachable manager has the node's session, or an error of the node.
func (t *Transfers) Open(ctx context.Context, start *api.TransferStart) (opened *api.TransferCall, err error) {
	err = t.Peers.search(ctx, "", false, func(_ context.Context, manager string, win func() bool) error {
		call, err := t.through(ctx, manager, start) // The call outlasts the search.
		if err == nil && win() {
			opened = call
		} else if err == nil {
			call.Close()
		}
		return err
	})
	return opened, unreached(err)
}

func (t *Transfers) through(ctx context.Context, holder string, start *api.TransferStart) (*api.TransferCall, error) {
	if holder == t.Peers.self.NodeID {
		return t.Own(ctx, start)
	}
	// On the main connection, the data would delay changes and reports.
	client, done, err := t.Peers.logClient(holder)
	if err != nil {
		return nil, err
	}
	call, err := api.OpenTransfer(ctx, start, client.RelayTransfer)
	if err != nil {
		done()
		return nil, err
	}
	go func() { // ends with the call
		<-call.Done()
		done()
	}()
	return call, nil
}

// RelayTransfer opens a transfer on a node that has its session with this manager. The calling
// manager has checked the request.
func (s *Server) RelayTransfer(from api.TransferStream) error {
	if _, err := s.caller(from.Context()); err != nil {
		return api.Error(err)
	}
	first, err := from.Recv()
	if err != nil {
		return err
	}
	if s.cfg.Transfer == nil {
		return api.Error(warden.Errorf(warden.CodeUnavailable, "relaying a transfer", "this manager relays no transfers"))
	}
	call, err := s.cfg.Transfer(from.Context(), first.GetStart())
	if err == nil {
		err = call.Relay(from)
	}
	return api.Error(err)
}
