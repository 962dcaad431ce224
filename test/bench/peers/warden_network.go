package main

import (
	"context"
	"crypto/rand"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/runtime/protoiface"
	"google.golang.org/protobuf/types/known/emptypb"

	"warden/api"
)

// wardenNetwork is the network process of a simulated node. It acknowledges what managers send,
// but decodes and keeps none of it, because all nodes share the processors. Each task is ready at
// once.
type wardenNetwork struct{ ready chan string }

func newWardenNetwork() wardenNetwork { return wardenNetwork{make(chan string, tasksPerNode)} }

func (wardenNetwork) Feed(manager grpc.BidiStreamingServer[api.NetworkSet, api.NetworkAck]) error {
	for ack := (&api.NetworkAck{}); ; {
		if err := manager.Send(ack); err != nil {
			return err
		}
		set := &indexOnly{Message: new(emptypb.Empty).ProtoReflect()}
		if err := manager.RecvMsg(set); err != nil {
			return err
		}
		ack = &api.NetworkAck{Index: set.index}
	}
}

// indexOnly takes the place of an api.NetworkSet in RecvMsg. It decodes only the index.
type indexOnly struct {
	protoreflect.Message
	index uint64
}

func (m *indexOnly) ProtoReflect() protoreflect.Message { return m }

func (m *indexOnly) ProtoMethods() *protoiface.Methods {
	return &protoiface.Methods{Unmarshal: func(in protoiface.UnmarshalInput) (protoiface.UnmarshalOutput, error) {
		m.index = setIndex(in.Buf)
		return protoiface.UnmarshalOutput{Flags: protoiface.UnmarshalInitialized}, nil
	}}
}

var indexField = new(api.NetworkSet).ProtoReflect().Descriptor().Fields().ByName("index").Number()

// setIndex returns the index in a well-formed api.NetworkSet.
func setIndex(set []byte) (index uint64) {
	for len(set) > 0 {
		number, _, n := protowire.ConsumeField(set)
		if number == indexField {
			index, _ = protowire.ConsumeVarint(set[protowire.SizeTag(number):])
		}
		set = set[n:]
	}
	return index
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
