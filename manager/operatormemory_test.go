package manager

import (
	"context"
	"errors"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/door"
	"warden/internal/fairshare"
)

func TestAnOperatorHasAShareOfMemory(t *testing.T) {
	c := newCluster(t)
	key, other := c.login(c.invite("vic", "viewer")), c.login(c.invite("gus", "viewer"))
	id := must[*api.WhoAmIReply](t)(c.whoAmI(c.first, key)).OperatorId
	memory := c.first.m.callMemory
	free := func(n int64) bool {
		release, ok := memory.requests.Try(id, n)
		if ok {
			release()
		}
		return ok
	}
	client := api.NewControlClient(c.connect(c.first, key))

	// Two bytes on the wire would become a struct each.
	bomb := &api.BrowseRequest{Kind: api.Kind_KIND_NODE, Filters: make([]*api.Filter, 600_000)}
	_, err := must[grpc.ServerStreamingClient[api.BrowseReply]](t)(client.Browse(t.Context(), bomb)).Recv()
	wantRefusal(t, "a request with very many fields", api.FromError(err), warden.CodeTooLarge, "MiB of memory")

	// Streams keep their requests, until the share is used up. Then the next one waits.
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	large := &api.EventsRequest{}
	large.ProtoReflect().SetUnknown([]byte("\xfa\x7f\x80\x80\xc0\x01" + strings.Repeat("x", 3<<20)))
	for range requestBytesMax/(3<<20) + 1 {
		must[grpc.ServerStreamingClient[api.Event]](t)(client.Events(ctx, large))
	}
	await(t, "a request waits for the share", func() bool { return !free(1) })
	must[*api.WhoAmIReply](t)(client.WhoAmI(t.Context(), &api.WhoAmIRequest{}))
	must[*api.ListReply](t)(api.NewControlClient(c.connect(c.first, other)).List(t.Context(), &api.ListRequest{Kind: api.Kind_KIND_NODE, Local: true}))
	cancel()
	await(t, "the share is free again", func() bool { return free(requestBytesMax) })
}

// droppingStream is a call that its client cancels just before gRPC has queued a reply. gRPC then
// reports no error, and never frees the reply.
type droppingStream struct {
	grpc.ServerStream
	ctx    context.Context
	cancel func()
}

func (s droppingStream) Context() context.Context { return s.ctx }
func (s droppingStream) SendMsg(any) error        { s.cancel(); return nil }

func TestADroppedReplyFreesTheShare(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	s := &meteredStream{ServerStream: droppingStream{ctx: ctx, cancel: cancel}, memory: newCallMemory(), conn: t.Context()}
	must[int](t)(0, s.SendMsg(&api.LogChunk{Data: make([]byte, 2*smallBytes)}))
	if _, free := s.memory.replies.Try(s.who.ID, replyBytesMax); !free {
		t.Error("the reply of a cancelled call still counts against the share")
	}
}

// heldStream is a call whose client sends one request and reads no reply.
type heldStream struct {
	grpc.ServerStream
	ctx     context.Context
	request []byte
}

func (s heldStream) Context() context.Context { return s.ctx }
func (s heldStream) SendMsg(any) error        { return nil }
func (s heldStream) RecvMsg(m any) error      { *m.(*[]byte) = s.request; return nil }

func TestKeysFromIDTokensLeaveTheOperatorsMemoryFree(t *testing.T) {
	large := &api.LogChunk{Data: make([]byte, 2*smallBytes)}
	job := door.Operator{ID: "ci", Person: "repo:shop"}
	s := &meteredStream{ServerStream: heldStream{ctx: t.Context(), request: must[[]byte](t)(proto.Marshal(large))},
		memory: newCallMemory(), who: job, conn: t.Context(), running: t.Context()}
	must[int](t)(0, errors.Join(s.RecvMsg(&api.LogChunk{}), s.SendMsg(large)))
	for name, share := range map[string]*fairshare.Limit{"requests": &s.memory.requests, "replies": &s.memory.replies} {
		_, otherJob := share.Try(job.Share(), share.Each)
		_, invited := share.Try(door.Operator{ID: "ci"}.Share(), share.Each)
		if otherJob || !invited {
			t.Errorf("the share of %s is free for another job: %t, and for an invited key: %t; want false, true", name, otherJob, invited)
		}
	}
}

func TestUnreadRepliesCountAgainstTheShare(t *testing.T) {
	c := newCluster(t)
	key := c.login(c.invite("ada", "admin"))
	id := must[*api.WhoAmIReply](t)(c.whoAmI(c.first, key)).OperatorId
	config := must[*api.ChangeReply](t)(c.asRoot().CreateConfig(t.Context(), &api.CreateSecretRequest{Name: "big", Data: make([]byte, 900<<10)}))
	free := func() bool {
		release, ok := c.first.m.callMemory.replies.Try(id, replyBytesMax)
		if ok {
			release()
		}
		return ok
	}
	for _, end := range []string{"read", "cancelled", "disconnected"} {
		cc := c.connect(c.first, key, grpc.WithStaticStreamWindowSize(64<<10))
		ctx, cancel := context.WithCancel(t.Context())
		call := must[grpc.ClientStream](t)(cc.NewStream(ctx, &grpc.StreamDesc{}, api.Control_List_FullMethodName))
		must[int](t)(0, call.SendMsg(&api.ListRequest{Kind: api.Kind_KIND_CONFIG_VERSION, References: []string{config.Id}}))
		await(t, "the reply is counted", func() bool { return !free() })
		switch end {
		case "read":
			must[int](t)(0, call.RecvMsg(&api.ListReply{}))
		case "cancelled":
			cancel()
		case "disconnected":
			cc.Close()
		}
		await(t, "the share is free once the call is "+end, free)
		cancel()
	}
}
