package remote

import (
	"context"
	"errors"
	"io"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"warden"
	"warden/api"
)

// callTries is the most connections over which a call is sent. With five managers, two can be cut
// off from a leader that still serves.
const callTries = 3

// failOver retires the link if err may be the fault of its manager. It reports whether the call
// should be sent again. The caller counts the tries.
func (c *Client) failOver(ctx context.Context, l *link, err error) bool {
	if err == nil || ctx.Err() != nil {
		return false
	}
	switch warden.CodeOf(api.FromError(err)) {
	case warden.CodeUnavailable:
		// The same manager may serve a new connection, as after a change of grants.
		c.retire(l)
		return true
	case warden.CodeNoLeader:
		return c.retire(l)
	}
	return false
}

// Invoke implements grpc.ClientConnInterface. If the manager goes away or has no leader, Invoke
// repeats the call at another manager. All attempts have the same request ID, so a change is made
// once. Invoke chooses that ID unless ctx has one.
func (c *Client) Invoke(ctx context.Context, method string, request, reply any, opts ...grpc.CallOption) error {
	if md, _ := metadata.FromOutgoingContext(ctx); len(md.Get(api.RequestIDKey)) == 0 {
		ctx = metadata.AppendToOutgoingContext(ctx, api.RequestIDKey, warden.NewID())
	}
	for try := 1; ; try++ {
		l, done, err := c.use(ctx)
		if err != nil {
			return err
		}
		err = l.Invoke(ctx, method, request, reply, opts...)
		done()
		if !c.failOver(ctx, l, err) || try == callTries {
			return err
		}
	}
}

// NewStream implements grpc.ClientConnInterface. A stream with one request moves to another manager
// if it fails before its first answer. A stream of events or of followed logs never moves, because
// the caller would miss events or lines without notice.
func (c *Client) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	s := &stream{client: c, ctx: ctx, desc: desc, method: method, opts: opts, bound: desc.ClientStreams || method == api.Control_Events_FullMethodName}
	if err := s.open(); err != nil {
		return nil, err
	}
	return s, nil
}

// stream is a streaming call that can be opened again.
type stream struct {
	grpc.ClientStream
	client *Client
	ctx    context.Context
	desc   *grpc.StreamDesc
	method string
	opts   []grpc.CallOption

	link    *link
	tries   int
	request any  // the only request, unless the client streams
	bound   bool // the stream cannot move to another manager
}

func (s *stream) open() error {
	for {
		s.tries++
		l, done, err := s.client.use(s.ctx)
		if err != nil {
			return err
		}
		opened, err := l.NewStream(s.ctx, s.desc, s.method, append([]grpc.CallOption{grpc.OnFinish(func(error) { done() })}, s.opts...)...)
		if err == nil {
			s.ClientStream, s.link = opened, l
			return nil
		}
		done()
		if !s.client.failOver(s.ctx, l, err) || s.tries >= callTries {
			return err
		}
	}
}

// SendMsg implements grpc.ClientStream.
func (s *stream) SendMsg(m any) error {
	if !s.desc.ClientStreams {
		s.request = m
	}
	if logs, ok := m.(*api.ControlLogsRequest); ok && logs.GetFollow() {
		s.bound = true
	}
	return s.ClientStream.SendMsg(m)
}

// RecvMsg implements grpc.ClientStream.
func (s *stream) RecvMsg(m any) error {
	for {
		err := s.ClientStream.RecvMsg(m)
		if err == nil || errors.Is(err, io.EOF) || !s.client.failOver(s.ctx, s.link, err) || s.bound || s.tries >= callTries {
			s.bound = true
			return err
		}
		if err := s.open(); err != nil {
			return err
		}
		if err := errors.Join(s.ClientStream.SendMsg(s.request), s.ClientStream.CloseSend()); err != nil {
			return err
		}
	}
}
