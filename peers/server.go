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

// ServerConfig holds the functions that a Server passes calls to. All fields are required.
type ServerConfig struct {
	Store *store.Store
	// Judge checks that the caller is still a manager. Each call is checked, because the connection
	// is closed only a moment after the commit that removes a manager.
	Judge   func(ca.Identity) error
	Refused func(error) // counts a refused call
	Run     func(ctx context.Context, method string, request []byte, caller *api.Actor, requestID string) ([]byte, error)
	Report  func(ctx context.Context, from string, req *api.ReportRequest) (*api.ReportReply, error)
	Lock    func() *api.LockState // returns the cluster's lock state according to this replica
	Logs    func(ctx context.Context, nodeID string, req *api.LogsRequest, send func(*api.LogChunk) error) error
	Check   func(ctx context.Context, nodeID string, req *api.CheckNetworkRequest) (*api.CheckNetworkReply, error)
	Attest  func(ctx context.Context, nodeID string, req *api.AttestRequest) (*api.SignedStatement, error)
	Images  func(ctx context.Context, nodeID string, req *api.ImagesRequest) (*api.ImagesReply, error)
	Usage   func(ctx context.Context, nodeID string) (*api.NodeUsage, error)
	// Delete deletes a volume on a node that has its session with this manager.
	Delete func(ctx context.Context, nodeID, name string) error
	// Transfer opens the transfer of a volume on a node that has its session with this manager.
	Transfer func(ctx context.Context, start *api.TransferStart) (*api.TransferCall, error)
	// Exec offers a command to a node that has its session with this manager.
	Exec func(ctx context.Context, nodeID string, start *api.ExecStart) (*api.ExecCall, error)
	// Collect returns the values of a task on a node that has its session with this manager.
	Collect func(ctx context.Context, nodeID string, req *api.CollectRequest) (*api.CollectReply, error)
	// Signal sends a signal to a task on a node that has its session with this manager.
	Signal func(ctx context.Context, nodeID string, req *api.SignalRequest) error
}

// Server answers the calls of other managers at the peer door.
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

// caller returns the identity of the caller, and checks that the caller is still a manager. It
// returns CodeDenied if the caller has no identity. A failed check becomes CodeUnavailable, because
// a manager that has only changed its key reconnects at once and can retry.
func (s *Server) caller(ctx context.Context) (ca.Identity, error) {
	id, err := door.CallerOf(ctx)
	if err != nil {
		return id, err
	}
	err = s.cfg.Judge(id)
	s.cfg.Refused(err)
	return id, warden.Recode(warden.CodeUnavailable, "", err)
}

// callsMax limits the concurrent calls on one connection. Further calls wait. Each log and each
// command in a task occupies one call.
const callsMax = 4096

// refusals counts the calls that gRPC rejects before they reach a method, because they are too
// large or malformed.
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
	case len(st.Details()) > 0: // The error comes from a method, not from gRPC.
	case st.Code() == codes.ResourceExhausted:
		r.count(warden.Errorf(warden.CodeTooLarge, "", ""))
	case st.Code() == codes.Internal:
		r.count(warden.Errorf(warden.CodeInvalid, "", ""))
	}
}

// Forward runs a control call on this manager. The calling manager vouches for the original caller,
// and its own ID is recorded in Actor.Via.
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

// Recipient returns the cluster's lock state according to this replica, which tells a manager how
// to seal its keys.
func (s *Server) Recipient(ctx context.Context, _ *api.RecipientRequest) (*api.LockState, error) {
	if _, err := s.caller(ctx); err != nil {
		return nil, api.Error(err)
	}
	// The lock state exists, because the peer door stays shut until this replica has caught up.
	return s.cfg.Lock(), nil
}

// RelayCheck asks a node to check its network.
func (s *Server) RelayCheck(ctx context.Context, req *api.RelayCheckRequest) (*api.CheckNetworkReply, error) {
	if _, err := s.caller(ctx); err != nil {
		return nil, api.Error(err)
	}
	reply, err := s.cfg.Check(ctx, req.GetNodeId(), req.GetRequest())
	return reply, api.Error(err)
}

// RelayImages asks a node to list or remove its images.
func (s *Server) RelayImages(ctx context.Context, req *api.RelayImagesRequest) (*api.ImagesReply, error) {
	if _, err := s.caller(ctx); err != nil {
		return nil, api.Error(err)
	}
	reply, err := s.cfg.Images(ctx, req.GetNodeId(), req.GetRequest())
	return reply, api.Error(err)
}

// RelayDelete asks a node to delete a volume. It first waits until this replica has applied the
// change that marks the volume as being removed.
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
	if t == nil { // This replica may be behind, and the answer of the node's manager must count.
		return api.Error(warden.Errorf(warden.CodeUnavailable, "relaying logs", "no task %s", req.GetTaskId()))
	}
	return api.Error(s.cfg.Logs(stream.Context(), t.NodeId, req, stream.Send))
}
