package peers

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/stats"
	"google.golang.org/grpc/status"

	"warden"
	"warden/api"
	"warden/ca"
	"warden/door"
	"warden/store"
)

// ServerConfig is what a Server hands calls to. All fields are required.
type ServerConfig struct {
	Store   *store.Store
	Judge   func(ca.Identity) error // whether the caller is still a manager: the cut of its connection may be a moment behind the commit that said otherwise
	Refused func(error)             // counts what was refused
	Run     func(ctx context.Context, method string, request []byte, caller *api.Actor, requestID string) ([]byte, error)
	Report  func(ctx context.Context, from string, req *api.ReportRequest) (*api.ReportReply, error)
	Lock    func() *api.LockState // how a manager's keys are to be sealed, as far as this one knows
	Logs    func(ctx context.Context, nodeID string, req *api.LogsRequest, send func(*api.LogChunk) error) error
	Check   func(ctx context.Context, nodeID string, req *api.CheckNetworkRequest) (*api.CheckNetworkReply, error)
	Images  func(ctx context.Context, nodeID string, req *api.ImagesRequest) (*api.ImagesReply, error)
	Delete  func(ctx context.Context, nodeID, name string) error // a volume of a node that has its session here
}

// Server is what a manager does for other managers: the service of the peer door.
type Server struct {
	api.UnimplementedPeerServer
	cfg ServerConfig
}

// NewServer returns a gRPC server with the service, for connections that passed the peer door.
func NewServer(cfg ServerConfig) *grpc.Server {
	s := grpc.NewServer(grpc.Creds(door.Credentials()), grpc.MaxRecvMsgSize(warden.MessageMax), grpc.MaxSendMsgSize(warden.MessageMax),
		grpc.MaxConcurrentStreams(callsMax), grpc.MaxHeaderListSize(8<<10), grpc.ConnectionTimeout(warden.HandshakeTimeout), grpc.StatsHandler(refusals{cfg.Refused}))
	api.RegisterPeerServer(s, &Server{cfg: cfg})
	return s
}

// caller returns who calls, if it is still a manager. Errors: CodeDenied; CodeUnavailable, since a manager that only has a new key comes back at once.
func (s *Server) caller(ctx context.Context) (ca.Identity, error) {
	id, err := door.CallerOf(ctx)
	if err != nil {
		return id, err
	}
	err = s.cfg.Judge(id)
	s.cfg.Refused(err)
	return id, warden.Recode(warden.CodeUnavailable, "", err)
}

// callsMax bounds the calls of a manager at once. Calls beyond it wait; logs that are followed hold one each.
const callsMax = 4096

// refusals counts the calls that gRPC refuses before a method has them: too large, or not to be read.
type refusals struct{ count func(error) }

func (refusals) TagRPC(ctx context.Context, _ *stats.RPCTagInfo) context.Context   { return ctx }
func (refusals) TagConn(ctx context.Context, _ *stats.ConnTagInfo) context.Context { return ctx }
func (refusals) HandleConn(context.Context, stats.ConnStats)                       {}
func (r refusals) HandleRPC(_ context.Context, s stats.RPCStats) {
	end, ok := s.(*stats.End)
	if !ok || end.Error == nil {
		return
	}
	switch st, _ := status.FromError(end.Error); {
	case len(st.Details()) > 0: // a method's own word
	case st.Code() == codes.ResourceExhausted:
		r.count(warden.Errorf(warden.CodeTooLarge, "", ""))
	case st.Code() == codes.Internal:
		r.count(warden.Errorf(warden.CodeInvalid, "", ""))
	}
}

// Forward runs a call here. The calling manager vouches for the caller, whom it names; it is on record as the way.
func (s *Server) Forward(ctx context.Context, req *api.ForwardRequest) (*api.ForwardReply, error) {
	id, err := s.caller(ctx)
	if err != nil {
		return nil, api.Error(err)
	}
	caller := req.GetCaller()
	if caller == nil {
		return nil, api.Error(warden.Errorf(warden.CodeInvalid, "forwarding", "no caller named"))
	}
	caller.Via = id.NodeID
	reply, err := s.cfg.Run(ctx, req.Method, req.Request, caller, req.RequestId)
	if err != nil {
		return nil, api.Error(err)
	}
	return &api.ForwardReply{Reply: reply}, nil
}

func (s *Server) Report(ctx context.Context, req *api.ReportRequest) (*api.ReportReply, error) {
	id, err := s.caller(ctx)
	if err != nil {
		return nil, api.Error(err)
	}
	reply, err := s.cfg.Report(ctx, id.NodeID, req)
	return reply, api.Error(err)
}

func (s *Server) Propose(ctx context.Context, cmd *api.Command) (*api.Result, error) {
	id, err := s.caller(ctx)
	if err != nil {
		return nil, api.Error(err)
	}
	if cmd.GetActor() == nil {
		return nil, api.Error(warden.Errorf(warden.CodeInvalid, "proposing", "no actor named"))
	}
	cmd.Actor.Via = id.NodeID
	res, err := s.cfg.Store.Propose(ctx, cmd)
	return res, api.Error(err)
}

// Recipient says how a manager's keys are to be sealed, as far as this one knows.
func (s *Server) Recipient(ctx context.Context, _ *api.RecipientRequest) (*api.LockState, error) {
	if _, err := s.caller(ctx); err != nil {
		return nil, api.Error(err)
	}
	return s.cfg.Lock(), nil // there is one: the door is shut until this replica has caught up
}

// RelayCheck has a node look at its network.
func (s *Server) RelayCheck(ctx context.Context, req *api.RelayCheckRequest) (*api.CheckNetworkReply, error) {
	if _, err := s.caller(ctx); err != nil {
		return nil, api.Error(err)
	}
	reply, err := s.cfg.Check(ctx, req.GetNodeId(), req.GetRequest())
	return reply, api.Error(err)
}

// RelayImages has a node list or remove its images.
func (s *Server) RelayImages(ctx context.Context, req *api.RelayImagesRequest) (*api.ImagesReply, error) {
	if _, err := s.caller(ctx); err != nil {
		return nil, api.Error(err)
	}
	reply, err := s.cfg.Images(ctx, req.GetNodeId(), req.GetRequest())
	return reply, api.Error(err)
}

// RelayDelete has a node delete a volume, once this replica knows that it is being removed.
func (s *Server) RelayDelete(ctx context.Context, req *api.RelayDeleteRequest) (*api.DeleteVolumeReply, error) {
	if _, err := s.caller(ctx); err != nil {
		return nil, api.Error(err)
	}
	err := s.cfg.Store.WaitApplied(ctx, req.GetIndex())
	if err == nil {
		err = s.cfg.Delete(ctx, req.GetNodeId(), req.GetName())
	}
	return &api.DeleteVolumeReply{}, api.Error(err)
}

func (s *Server) Relay(req *api.LogsRequest, stream grpc.ServerStreamingServer[api.LogChunk]) error {
	if _, err := s.caller(stream.Context()); err != nil {
		return api.Error(err)
	}
	t := s.cfg.Store.View().Task(req.GetTaskId())
	if t == nil {
		return api.Error(warden.Errorf(warden.CodeNotFound, "relaying logs", "no task %s", req.GetTaskId()))
	}
	return api.Error(s.cfg.Logs(stream.Context(), t.NodeId, req, stream.Send))
}
