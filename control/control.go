// Package control implements the operator's API, which every manager serves. A front end, such as
// the Unix socket, authenticates the caller and then uses Server.As. The policy authorises each
// call before it runs. A change is one command that carries its author (I12).
//
// Changes and reads run on the leader. Any other manager forwards the call there on behalf of the
// caller that it authenticated (Server.Run). List with local set, Status, Logs and Events answer
// from the local replica. Keys, token secrets and secret values are removed from every record
// before it is returned. The package holds no state of its own, and asks Config.Cluster about
// quorum and liveness. Its checks exist to give good messages; the store checks again when it
// applies the command.
//
// A call that is repeated with the same request ID takes effect once (request.go). The package
// trusts the actor that it is given, and the managers that forward calls.
package control

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/internal/callrule"
	"warden/internal/sensitive"
	"warden/store"
)

// Cluster provides the information and operations that need a running manager.
type Cluster interface {
	NodeStates(ids []string) []*api.NodeState
	AwaitManagers(ctx context.Context, index uint64) (silent []string)
	CanRemoveManager(id string) error
	StepDown(ctx context.Context) error
	RoleLost() <-chan struct{} // closed when this manager stops because its node was demoted
	Keys
	Managers() *api.ManagerList
	// CheckNetwork asks a node to check its network.
	CheckNetwork(ctx context.Context, nodeID string, req *api.CheckNetworkRequest) (*api.CheckNetworkReply, error)
	// DeleteVolume asks a node to delete the data of a volume that is being removed.
	DeleteVolume(ctx context.Context, nodeID, name string) error
	// NodeImages asks a node to list or remove its images.
	NodeImages(ctx context.Context, nodeID string, req *api.ImagesRequest) (*api.ImagesReply, error)
	RelayLogs(ctx context.Context, nodeID string, req *api.LogsRequest, send func(*api.LogChunk) error) error
}

// Config configures a Server. A field is required unless its comment allows nil.
type Config struct {
	NodeID, ClusterID string
	Store             *store.Store
	// Forward sends a call to the leader.
	Forward func(ctx context.Context, req *api.ForwardRequest) (*api.ForwardReply, error)
	// Propose commits a command through the leader. If it is nil, only a leader can commit notes.
	Propose func(ctx context.Context, cmd *api.Command) (*api.Result, error)
	Cluster Cluster
	// Address completes an advertised address.
	Address func(advertise, seen string) (string, error)
	// Facts returns this daemon's facts for Status. It may be nil.
	Facts func() *api.Facts
	// Resolve asks the image's registry for its digest. If it is nil, no registry is asked.
	Resolve func(ctx context.Context, image string, c sensitive.Login) (pinned string, platforms []string, err error)
	// LogIn checks a login with the registry. If it is nil, no registry is asked.
	LogIn func(ctx context.Context, registry string, c sensitive.Login) error
	// Explain reports which nodes would accept a task of the service. It may be nil.
	Explain func(v *store.View, liveness func(nodeID string) api.Liveness, s *api.Service) []*api.NodeVerdict
	// Forecast reports what the end of the hold would do to the tasks, and which ready nodes have
	// not listed their tasks. If the field is nil, Resume reports no effects.
	Forecast func(ctx context.Context, v *store.View) (effects *api.ResumeReply, silent []*api.Node)
	// Reconcile brings the records of the tasks up to date once, while the cluster is held. The
	// field may be nil.
	Reconcile func(context.Context) error
	// CommonVersion returns the newest apply version that all managers support. It may be nil.
	CommonVersion func() uint32
	Logger        *slog.Logger

	// Obstacle returns the reason, if known, why this manager can neither lead nor follow. The
	// field may be nil.
	Obstacle func() error
	// WithholdVote makes sure that raft's majority does not depend on a manager that is about to be
	// demoted or evicted. If it removes the manager's vote, the vote stays away until ctx ends. The
	// field may be nil.
	WithholdVote func(ctx context.Context, nodeID string) error
	// KeepsHistory refuses the demotion of a manager that has the only copy of some audit records.
	// The field may be nil.
	KeepsHistory func(ctx context.Context, nodeID string) error
	// OpenExec offers a node a command or a request to attach, and returns the call once the node
	// has accepted it. If the field is nil, Exec and Attach are refused.
	OpenExec func(ctx context.Context, nodeID string, start *api.ExecStart) (*api.ExecCall, error)
	// Signal has a node send a signal to a task. If the field is nil, SignalTask is refused.
	Signal func(ctx context.Context, nodeID string, req *api.SignalRequest) error
	// Attest asks a guarded node for its statement. If the field is nil, VerifyZone is refused.
	Attest func(ctx context.Context, nodeID string, req *api.AttestRequest) (*api.SignedStatement, error)
	// DockerPort returns where this manager serves Docker's API over TLS, or "". anchor is the
	// user's own CA that has signed the port's certificate, in DER, or nil. The field may be nil.
	DockerPort func() (address string, anchor []byte)
	// TendWorkloadCA starts the rotation of the workload CA that a removed node calls for. The
	// field may be nil.
	TendWorkloadCA func(context.Context) error
	// Audit may be left empty.
	Audit AuditConfig
}

// Server answers calls. Safe for concurrent use.
type Server struct {
	// With this field and the methods in deprecated.go, a Server is itself an api.ControlServer.
	api.UnimplementedControlServer

	cfg Config
	// managers is held from the check that a manager may be removed until the commit, because two
	// concurrent checks would both pass.
	managers sync.Mutex
	resuming sync.Mutex // held across endHold, so that only one orchestrator runs at a time
	issuing  sync.Mutex // held across issueIdentity, whose concurrent calls would all conflict

	shares   *shares
	silent   silent
	notes    notes
	attaches atomic.Int64 // number of calls of Attach in progress

	statePolls statePolls
	charters   charters
}

// New returns a Server.
func New(cfg Config) *Server {
	return &Server{cfg: cfg, shares: newShares(), notes: notes{wake: make(chan struct{}, 1)}}
}

// forwardFor is how long a call waits for a leader.
const forwardFor = 10 * time.Second

// call is an authorised call. Only decide creates one, and every operation of the API is a method
// of call.
type call struct {
	*Server
	actor   *api.Actor
	rule    *callrule.Rule
	request request // empty where the call changes nothing and is answered here
	// grants are the operator's grants when the call was authorised. They are nil at the local
	// socket, but also for an operator who has none: ask limited first.
	grants []*api.Grant
	// trial is set while checkPlan makes the call. The call then reads and changes only this copy
	// of the state.
	trial *store.Trial
}

// here reports whether the manager that receives the call answers it, even if it is not the leader.
func (s *call) here(req any) bool {
	if l, ok := req.(*api.ListRequest); ok {
		return l.Local
	}
	return s.rule.Here
}

// wipe clears the value of a secret in a request.
func wipe(req any) {
	if r, ok := req.(interface{ GetData() []byte }); ok {
		clear(r.GetData())
	}
}

// unary is a method of a call that has one reply.
type unary func(s *call, ctx context.Context, req proto.Message) (proto.Message, error)

// answer authorises a call and runs it here or on the leader. reply is an empty message of the
// method's reply type. answer wipes any secret value in req.
func (c caller) answer(ctx context.Context, method string, req, reply proto.Message, do unary) (proto.Message, error) {
	defer wipe(req)
	s, err := c.server.decide(c.actor, method, req)
	if err != nil {
		return nil, err
	}
	run := do
	do = func(s *call, ctx context.Context, req proto.Message) (proto.Message, error) {
		reply, err := run(s, ctx, req)
		return reply, s.recordDenial(method, req, err)
	}
	if s.request = c.forwarded; s.request != "" || s.here(req) {
		return do(s, ctx, req)
	}
	if s.request, err = requestOf(ctx, c.actor); err != nil {
		return nil, err
	}
	return s.onLeader(ctx, method, req, reply, do)
}

// onLeader runs the call on the leader. While there is no leader, or one goes away during the call,
// it tries again for up to forwardFor after the first failure: the request ID makes that safe.
func (s *call) onLeader(ctx context.Context, method string, req, reply proto.Message, do unary) (proto.Message, error) {
	lost, patience := s.itself(req)
	var stop time.Time
	// The backoff is short, because a retry is cheap while there is no leader.
	for wait := 25 * time.Millisecond; ; wait = min(2*wait, 100*time.Millisecond) {
		reply, err := s.try(ctx, method, req, reply, do)
		switch warden.CodeOf(err) {
		case "":
			return reply, nil
		case warden.CodeNoLeader, warden.CodeNotLeader, warden.CodeUnavailable, warden.CodeTimeout:
		default:
			return nil, err
		}
		if stop.IsZero() {
			stop = time.Now().Add(patience)
		}
		if ctx.Err() != nil || time.Now().Add(wait).After(stop) {
			return nil, err
		}
		select {
		case <-ctx.Done():
		case <-lost:
			return &api.ChangeReply{Id: s.cfg.NodeID, Warnings: []string{"this node has become a worker, so the leader's answer could not reach it"}}, nil
		case <-time.After(wait):
		}
	}
}

// itself checks whether the call demotes this manager. The demotion cuts off the leader's reply, so
// the closing of lost serves as the reply. patience is how long to retry.
func (s *call) itself(req any) (lost <-chan struct{}, patience time.Duration) {
	r, ok := req.(*api.UpdateNodeRequest)
	if !ok || r.Role != api.Role_ROLE_WORKER {
		return nil, forwardFor
	}
	if id, err := s.view().Resolve(api.Kind_KIND_NODE, r.Reference); err != nil || id != s.cfg.NodeID {
		return nil, forwardFor
	}
	return s.cfg.Cluster.RoleLost(), forwardFor + warden.LeaseHold
}

// try runs the call once: here where this manager leads, and else through Config.Forward.
func (s *call) try(ctx context.Context, method string, req, reply proto.Message, do unary) (proto.Message, error) {
	if s.cfg.Store.IsLeader() {
		req := proto.Clone(req)
		defer wipe(req)
		reply, err := do(s, ctx, req)
		return reply, api.FromError(err)
	}
	raw, err := proto.Marshal(req)
	if err != nil {
		return nil, warden.Recode(warden.CodeInternal, "forwarding", err)
	}
	defer clear(raw) // it may hold a secret's value
	f, err := s.cfg.Forward(ctx, &api.ForwardRequest{Method: method, Request: raw, Caller: s.actor, RequestId: string(s.request)})
	if err != nil {
		return nil, api.FromError(err)
	}
	return reply, warden.Recode(warden.CodeCorrupt, "reading the leader's reply", proto.Unmarshal(f.Reply, reply))
}

// Run is the leader's side of Config.Forward. It authorises the call again for the actor that the
// other manager vouches for, runs the call, and wipes request. Errors: CodeNotLeader; CodeDenied
// without an actor or by policy; CodeUnsupported for an unknown method, for streams, and for
// Status, which each manager answers itself.
func (s *Server) Run(ctx context.Context, method string, request []byte, actor *api.Actor, id string) ([]byte, error) {
	const op = "running a forwarded call"
	defer clear(request)
	if !s.cfg.Store.IsLeader() {
		return nil, warden.Errorf(warden.CodeNotLeader, op, "another manager leads")
	}
	forwarded, err := parseRequest(id)
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	name, _ := strings.CutPrefix(method, "/"+api.Control_ServiceDesc.ServiceName+"/")
	k := slices.IndexFunc(api.Control_ServiceDesc.Methods, func(m grpc.MethodDesc) bool { return m.MethodName == name })
	if k < 0 || name == method || method == api.Control_Status_FullMethodName {
		return nil, warden.Errorf(warden.CodeUnsupported, op, "%q cannot be forwarded", warden.Clip(method))
	}
	reply, err := api.Control_ServiceDesc.Methods[k].Handler(caller{server: s, actor: actor, forwarded: forwarded}, ctx, func(into any) error {
		if err := proto.Unmarshal(request, into.(proto.Message)); err != nil {
			return warden.Errorf(warden.CodeInvalid, op, "the request cannot be parsed")
		}
		return nil
	}, nil)
	if err != nil {
		return nil, api.FromError(err)
	}
	raw, err := proto.Marshal(reply.(proto.Message))
	return raw, warden.Recode(warden.CodeInternal, op, err)
}
