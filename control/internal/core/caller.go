package core

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"warden/api"
)

// Caller is an authenticated caller. It reaches a handler only through Answer, Stream, Converse and
// Serve, which authorise the call first.
type Caller struct {
	server    *Server
	actor     *api.Actor
	forwarded Request // set where another manager forwards the call to this leader
}

// As returns the caller for an actor that a front end has authenticated.
func (s *Server) As(actor *api.Actor) Caller { return Caller{server: s, actor: actor} }

// ForwardedAs returns the caller of a call that another manager has forwarded with the request ID.
func (s *Server) ForwardedAs(actor *api.Actor, id string) (Caller, error) {
	forwarded, err := parseRequest(id)
	return Caller{s, actor, forwarded}, err
}

// Check authorises a call without making it.
func (c Caller) Check(method string, req any) error {
	_, err := c.server.decide(c.actor, method, req)
	return err
}

// Answer authorises a call with one reply, and runs it here or on the leader.
func Answer[Q, R proto.Message](ctx context.Context, c Caller, method string, r Q, do func(context.Context, *Call, Q) (R, error)) (R, error) {
	var none R
	reply, err := c.answer(ctx, method, r, none.ProtoReflect().New().Interface(),
		func(ctx context.Context, s *Call, r proto.Message) (proto.Message, error) {
			return do(ctx, s, r.(Q))
		})
	if err != nil {
		return none, api.Error(err)
	}
	return reply.(R), nil
}

// Stream authorises a streaming call and runs it on this manager.
func Stream[Q proto.Message, R any](c Caller, method string, r Q, to grpc.ServerStreamingServer[R],
	do func(context.Context, *Call, Q, func(*R) error) error) error {
	return c.run(method, r, func(s *Call) error { return do(to.Context(), s, r, to.Send) })
}

// ExecStream is the manager's end of a call of Exec or Attach.
type ExecStream = grpc.BidiStreamingServer[api.ExecInput, api.ExecOutput]

// Converse authorises a call by the field start of its first message, and runs it on this manager.
func Converse[In, Out, Start any, First interface {
	*In
	GetStart() Start
}](c Caller, method string, from grpc.BidiStreamingServer[In, Out], do func(*Call, grpc.BidiStreamingServer[In, Out], Start) error) error {
	first, err := from.Recv()
	if err != nil {
		return api.Error(err)
	}
	start := First(first).GetStart()
	return c.run(method, start, func(s *Call) error { return do(s, from, start) })
}

// Serve authorises a call with a stream in both directions before it reads a message, and runs it
// on this manager.
func Serve[S grpc.ServerStream](c Caller, method string, client S, do func(*Call, S) error) error {
	return c.run(method, nil, func(s *Call) error { return do(s, client) })
}

func (c Caller) run(method string, req any, do func(*Call) error) error {
	s, err := c.server.decide(c.actor, method, req)
	if err == nil {
		err = s.recordDenial(req, do(s))
	}
	return api.Error(err)
}

// PieceBytes is the size at which a message of a streamed list ends.
const PieceBytes = 256 << 10
