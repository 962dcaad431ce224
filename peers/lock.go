package peers

import (
	"context"
	"log/slog"
	"net"
	"sync"
	"time"

	"google.golang.org/grpc"

	"warden"
	"warden/api"
	"warden/door"
)

// Timeouts of AskLock.
const (
	askMax   = 3 * time.Second        // for the first answer
	askGrace = 250 * time.Millisecond // for further answers after the first
)

// AskLock asks the known managers how this node's key file must be sealed (I9). It is called before
// the node's own manager starts. It returns the newest answer, or nil if nobody answers within
// askMax. stale means that the list of managers is so old that their keys may have changed.
//
// The answer holds only until this node's replica has caught up, because a manager that was evicted
// meanwhile could answer anything.
func AskLock(ctx context.Context, self Self, stale bool, logger *slog.Logger) *api.LockState {
	ctx, cancel := context.WithTimeout(ctx, askMax)
	defer cancel()
	known := self.Known()
	answers := make(chan *api.LockState)
	var asking sync.WaitGroup
	for _, i := range known.GetManagers() {
		if i.NodeId == self.NodeID {
			continue
		}
		asking.Go(func() { // ends with ctx
			state, err := askLock(ctx, self, i, Expect(Trust(self.ClusterID, self.Root(), known), i, stale))
			if err != nil {
				logger.Debug("a manager did not say how to seal the key file", "node_id", i.NodeId, "error", err)
				return
			}
			select {
			case answers <- state:
			case <-ctx.Done():
			}
		})
	}
	go func() { asking.Wait(); close(answers) }()
	var newest *api.LockState
	for {
		select {
		case state, more := <-answers:
			if !more {
				return newest
			}
			if newest == nil {
				time.AfterFunc(askGrace, cancel)
			}
			if newest == nil || state.Generation > newest.Generation || state.Generation == newest.Generation && state.DekGeneration > newest.DekGeneration {
				newest = state
			}
		case <-ctx.Done():
			return newest
		}
	}
}

func askLock(ctx context.Context, self Self, i *api.ManagerInfo, want door.Expect) (*api.LockState, error) {
	cc, err := grpc.NewClient("passthrough:///"+i.NodeId, grpc.WithTransportCredentials(door.Credentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			return door.DialCurrent(ctx, i.Address, warden.DoorPeer, self.Certificate, want)
		}),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(4<<10)))
	if err != nil {
		return nil, err
	}
	defer cc.Close()
	// This call fails at once if nothing listens at the address.
	state, err := api.NewPeerClient(cc).Recipient(ctx, &api.RecipientRequest{})
	return state, api.FromError(err)
}
