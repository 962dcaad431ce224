package plane

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"warden"
	"warden/api"
	"warden/internal/chans"
)

// server implements the gRPC service that the daemon calls.
type server struct {
	api.UnimplementedPlaneServer
	reconciler *reconciler
	end        chan struct{} // closed to make the process exit
	once       sync.Once     // closes end
}

func newServer(rc *reconciler) *server { return &server{reconciler: rc, end: make(chan struct{})} }

// endTime is the grace period for running calls when the process exits.
const endTime = time.Second

// serve handles calls until ctx ends, a call ends the process, or the reconciler is idle and no
// daemon is connected.
func (s *server) serve(ctx context.Context, l net.Listener) error {
	largest := warden.MessageMax
	if s.reconciler.guarded != nil {
		largest = charterBytesMax
	}
	g := grpc.NewServer(grpc.MaxRecvMsgSize(largest), grpc.MaxSendMsgSize(warden.MessageMax))
	api.RegisterPlaneServer(g, s)
	callers := &callers{Listener: l, gone: make(chan struct{}, 1)}
	served := make(chan error, 1)
	go func() { served <- g.Serve(callers) }() // ends when g is stopped
	first := time.NewTimer(firstCall)
	defer first.Stop()
	for {
		select {
		case <-first.C:
			if callers.open.Load() > 0 {
				continue
			}
		case <-callers.gone:
		case <-ctx.Done():
			s.stop()
		case <-s.end:
			force := time.AfterFunc(endTime, g.Stop)
			g.GracefulStop()
			force.Stop()
			return nil
		case err := <-served:
			return err
		}
		if callers.open.Load() == 0 && s.reconciler.idle() {
			s.stop()
		}
	}
}

func (s *server) stop() { s.once.Do(func() { close(s.end) }) }

// callers is a listener that counts its open connections.
type callers struct {
	net.Listener
	gone chan struct{} // signals that a connection was closed
	open atomic.Int64
}

func (c *callers) Accept() (net.Conn, error) {
	conn, err := c.Listener.Accept()
	if err != nil {
		return nil, err
	}
	c.open.Add(1)
	return &caller{Conn: conn, end: sync.OnceFunc(func() {
		c.open.Add(-1)
		chans.Notify(c.gone)
	})}, nil
}

type caller struct {
	net.Conn
	end func()
}

func (c *caller) Close() error {
	defer c.end()
	return c.Conn.Close()
}

func (s *server) Hello(context.Context, *api.PlaneHello) (*api.PlaneStatus, error) {
	status, _ := s.reconciler.status.since(&view{})
	status.Have, status.Guarded, status.Lag = s.reconciler.have(), s.reconciler.guarded != nil, s.reconciler.lag()
	return status, nil
}

func (s *server) Update(stream grpc.BidiStreamingServer[api.NetworkSet, api.NetworkAck]) error {
	greeting, take := s.reconciler.begin()
	if err := stream.Send(greeting); err != nil {
		return err
	}
	for {
		set, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if err := take(set); err != nil {
			return api.Error(err)
		}
		if err := stream.Send(&api.NetworkAck{Index: set.GetIndex()}); err != nil {
			return err
		}
	}
}

func (s *server) Guard(ctx context.Context, c *api.PlaneCharter) (*api.DetachReply, error) {
	return &api.DetachReply{}, api.Error(s.reconciler.setCharter(ctx, c))
}

func (s *server) Attach(ctx context.Context, r *api.AttachRequest) (*api.AttachReply, error) {
	return &api.AttachReply{}, api.Error(s.reconciler.attach(ctx, r.GetTask(), r.GetNetns()))
}

func (s *server) Detach(_ context.Context, r *api.DetachRequest) (*api.DetachReply, error) {
	return &api.DetachReply{}, api.Error(s.reconciler.detach(r.GetTaskId()))
}

func (s *server) Drain(ctx context.Context, r *api.DetachRequest) (*api.DetachReply, error) {
	return &api.DetachReply{}, api.Error(s.reconciler.drain(ctx, r.GetTaskId()))
}

func (s *server) Watch(_ *api.PlaneHello, stream grpc.ServerStreamingServer[api.PlaneStatus]) error {
	var told view
	for first := true; ; first = false {
		status, changed := s.reconciler.status.since(&told)
		if first {
			status.Have = s.reconciler.have()
		}
		if status != nil {
			if err := stream.Send(status); err != nil {
				return err
			}
		}
		select {
		case <-changed:
		case <-stream.Context().Done():
			return nil
		case <-s.end:
			return nil
		}
	}
}

func (s *server) Check(ctx context.Context, r *api.CheckNetworkRequest) (*api.CheckNetworkReply, error) {
	reply := &api.CheckNetworkReply{Findings: s.reconciler.check(ctx, r.GetTaskId(), r.GetAddress())}
	if r.GetTaskId() == "" && r.GetAddress() == "" {
		reply.Notes = s.reconciler.notes()
	}
	return reply, nil
}

func (s *server) State(_ *api.PlaneHello, stream grpc.ServerStreamingServer[api.NetworkSet]) error {
	return s.reconciler.tell(stream.Send)
}

func (s *server) End(context.Context, *api.PlaneHello) (*api.DetachReply, error) {
	s.stop()
	return &api.DetachReply{}, nil
}

func (s *server) Remove(context.Context, *api.PlaneHello) (*api.DetachReply, error) {
	if err := s.reconciler.remove(); err != nil {
		return nil, api.Error(err)
	}
	s.stop()
	return &api.DetachReply{}, nil
}
