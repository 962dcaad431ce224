package inproc

import (
	"context"
	"io"
	"sync"

	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// clientStream is the client's end of a call with many replies.
type clientStream struct {
	ctx    context.Context // the client's
	server serverStream
	err    error // the handler's result; valid once server.ended is closed
	duplex bool
	closed sync.Once
}

// newStream starts the handler of a call. The handler's context ends when the handler returns.
func newStream(ctx context.Context, m method) *clientStream {
	handling, end := context.WithCancel(incoming(ctx))
	s := &clientStream{ctx: ctx, duplex: m.duplex, server: serverStream{ctx: handling, requests: make(chan []byte), replies: make(chan any),
		started: make(chan struct{}), ended: make(chan struct{})}}
	go func() { // ends with the handler
		defer end()
		s.err = m.stream(m.service, &s.server)
		s.server.start()
		close(s.server.ended)
	}()
	return s
}

// SendMsg waits until the handler takes the request. If the call has ended, SendMsg returns io.EOF
// for a stream of requests, as gRPC does, and RecvMsg gives the reason.
func (s *clientStream) SendMsg(request any) error {
	wire, err := encode(request)
	if err != nil {
		return err
	}
	select {
	case s.server.requests <- wire:
	case <-s.server.ctx.Done():
		if s.duplex {
			return io.EOF
		}
	}
	return nil
}

func (s *clientStream) CloseSend() error {
	s.closed.Do(func() { close(s.server.requests) })
	return nil
}

func (s *clientStream) RecvMsg(into any) error {
	select {
	case reply := <-s.server.replies:
		shallowCopy(into, reply)
		return nil
	case <-s.server.ended:
		if s.err != nil {
			return s.err
		} else if s.ctx.Err() == nil {
			return io.EOF
		}
	case <-s.ctx.Done():
	}
	return status.FromContextError(s.ctx.Err()).Err()
}

// Header waits until the handler has sent its header or its first reply, or has returned.
func (s *clientStream) Header() (metadata.MD, error) {
	select {
	case <-s.server.started:
		return metadata.MD{}, nil
	case <-s.ctx.Done():
		return nil, status.FromContextError(s.ctx.Err()).Err()
	}
}

func (s *clientStream) Trailer() metadata.MD     { return nil }
func (s *clientStream) Context() context.Context { return s.ctx }

// serverStream is the handler's end of a clientStream.
type serverStream struct {
	ctx      context.Context
	requests chan []byte // in their wire format
	replies  chan any
	started  chan struct{}
	ended    chan struct{} // closed when the handler has returned
	once     sync.Once
}

func (s *serverStream) start() { s.once.Do(func() { close(s.started) }) }

func (s *serverStream) RecvMsg(into any) error {
	select {
	case wire, ok := <-s.requests:
		if !ok {
			return io.EOF
		}
		return decode(into, wire)
	case <-s.ctx.Done():
		return status.FromContextError(s.ctx.Err()).Err()
	}
}

// SendMsg waits until the client takes the reply. The handler must not change the reply afterwards.
func (s *serverStream) SendMsg(reply any) error {
	s.start()
	select {
	case s.replies <- reply:
		return nil
	case <-s.ctx.Done():
		return status.FromContextError(s.ctx.Err()).Err()
	}
}

func (s *serverStream) SendHeader(metadata.MD) error { s.start(); return nil }
func (s *serverStream) SetHeader(metadata.MD) error  { return nil }
func (s *serverStream) SetTrailer(metadata.MD)       {}
func (s *serverStream) Context() context.Context     { return s.ctx }
