package main

import (
	"context"
	"crypto/rand"

	"google.golang.org/grpc"

	"warden/api"
)

// wardenNetwork is the network process of a simulated node. It decodes and acknowledges what
// managers send, and configures nothing. Each task is ready at once.
type wardenNetwork struct{ ready chan string }

func newWardenNetwork() wardenNetwork { return wardenNetwork{make(chan string, tasksPerNode)} }

func (wardenNetwork) Feed(manager grpc.BidiStreamingServer[api.NetworkSet, api.NetworkAck]) error {
	for ack := (&api.NetworkAck{}); ; {
		if err := manager.Send(ack); err != nil {
			return err
		}
		set, err := manager.Recv()
		if err != nil {
			return err
		}
		ack = &api.NetworkAck{Index: set.Index}
	}
}

func (n wardenNetwork) Attach(ctx context.Context, t *api.Task, _ string) error {
	select {
	case n.ready <- t.Id:
	case <-ctx.Done():
	}
	return ctx.Err()
}

func (n wardenNetwork) Watch(ctx context.Context, f func(*api.PlaneStatus)) {
	key := make([]byte, 32)
	rand.Read(key)
	f(&api.PlaneStatus{Version: "peers", Report: &api.NetworkReport{Keys: []*api.TunnelKey{{PublicKey: key, Port: 51820}}}})
	for {
		select {
		case id := <-n.ready:
			f(&api.PlaneStatus{Version: "peers", Tasks: []*api.TaskReady{{TaskId: id, Ready: true}}})
		case <-ctx.Done():
			return
		}
	}
}

func (wardenNetwork) Detach(context.Context, string) error { return nil }
func (wardenNetwork) Drain(context.Context, string) error  { return nil }
func (wardenNetwork) Check(context.Context, *api.CheckNetworkRequest) (*api.CheckNetworkReply, error) {
	return &api.CheckNetworkReply{}, nil
}
