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

// Times of AskLock.
const (
	askMax   = 3 * time.Second        // for the first answer
	askGrace = 250 * time.Millisecond // for the others, once there is one
)

// AskLock asks the managers that the node knows of how its key file must be sealed by now, before its own manager starts (I9). It
// returns the newest answer, nil where nobody answered within 3 s. What a peer says counts until this node's replica has
// caught up, and no longer: one that was evicted meanwhile could answer anything. stale: the list is so old that its keys may have changed.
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
			return door.Dial(ctx, i.Address, warden.DoorPeer, self.Certificate(), want)
		}),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(4<<10)))
	if err != nil {
		return nil, err
	}
	defer cc.Close()
	state, err := api.NewPeerClient(cc).Recipient(ctx, &api.RecipientRequest{}) // fails at once where nothing listens
	return state, api.FromError(err)
}
