package inproc

import (
	"context"
	"io"
	"sync"

	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// clientStream is the client's end of a call with one request and many replies.
type clientStream struct {
	method method
	server serverStream
	err    error // the handler's result; valid once server.replies is closed
}

// SendMsg starts the handler with the request.
func (s *clientStream) SendMsg(request any) error {
	s.server.request = request
	go func() {
		s.err = s.method.stream(s.method.service, &s.server)
		s.server.start()
		close(s.server.replies)
	}()
	return nil
}

func (s *clientStream) RecvMsg(into any) error {
	select {
	case reply, ok := <-s.server.replies:
		switch {
		case ok:
			share(into, reply)
			return nil
		case s.err != nil:
			return s.err
		case s.server.ctx.Err() == nil:
			return io.EOF
		}
	case <-s.server.ctx.Done():
	}
	return status.FromContextError(s.server.ctx.Err()).Err()
}

// Header waits until the handler has sent its header or its first reply, or has returned.
func (s *clientStream) Header() (metadata.MD, error) {
	select {
	case <-s.server.started:
		return metadata.MD{}, nil
	case <-s.server.ctx.Done():
		return nil, status.FromContextError(s.server.ctx.Err()).Err()
	}
}

func (s *clientStream) Trailer() metadata.MD     { return nil }
func (s *clientStream) CloseSend() error         { return nil }
func (s *clientStream) Context() context.Context { return s.server.ctx }

// serverStream is the handler's end of a clientStream.
type serverStream struct {
	ctx     context.Context
	request any
	replies chan any
	started chan struct{}
	once    sync.Once
}

func (s *serverStream) start() { s.once.Do(func() { close(s.started) }) }

func (s *serverStream) RecvMsg(into any) error {
	request := s.request
	if s.request = nil; request == nil {
		return io.EOF
	}
	return transfer(into, request)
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
