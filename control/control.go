// Package control is the operator's API as every manager serves it. Whoever lets callers in, on a socket or any other way,
// authenticates them and calls Server.As: each call of what it returns is first decided by the policy. A change is one
// command that carries its author (I12).
//
// Changes and reads run on the leader. Another manager forwards the call there for the caller that it authenticated
// (Server.Run); List with local, Status, Logs and Events answer from the replica that was asked. Nothing secret leaves: keys,
// token secrets and secret values are cut out of every record before it goes. The package holds no state of its own; quorum
// and liveness are asked of Config.Cluster. What it checks here for a good message, the apply checks again.
//
// A call that is made again with the same request ID has its effect once (request.go). The package trusts the actor that it
// is given, and the managers that forward.
package control

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/internal/sensitive"
	"warden/policy"
	"warden/store"
)

// Cluster is what only the running manager knows or can do.
type Cluster interface {
	NodeStates(ids []string) []*api.NodeState
	AwaitManagers(ctx context.Context, index uint64) (silent []string)
	CanRemoveManager(id string) error
	StepDown(ctx context.Context) error
	RoleLost() <-chan struct{} // closed when this manager ends because its node is a worker now
	Keys
	Managers() *api.ManagerList
	CheckNetwork(ctx context.Context, nodeID string, req *api.CheckNetworkRequest) (*api.CheckNetworkReply, error) // the node looks at its network
	DeleteVolume(ctx context.Context, nodeID, name string) error                                                   // the node deletes the data of a volume that is being removed
	NodeImages(ctx context.Context, nodeID string, req *api.ImagesRequest) (*api.ImagesReply, error)               // the node lists or removes its images
	RelayLogs(ctx context.Context, nodeID string, req *api.LogsRequest, send func(*api.LogChunk) error) error
}

// Config is what a Server needs. All fields are required.
type Config struct {
	NodeID, ClusterID string
	Store             *store.Store
	Forward           func(ctx context.Context, req *api.ForwardRequest) (*api.ForwardReply, error) // to the leader
	Cluster           Cluster
	Address           func(advertise, seen string) (string, error)                                                              // completes an advertised address
	Facts             func() *api.Facts                                                                                         // of this daemon, for Status; nil: none
	Resolve           func(ctx context.Context, image string, c sensitive.Login) (pinned string, platforms []string, err error) // asks the image's registry; nil: none can be asked
	LogIn             func(ctx context.Context, registry string, c sensitive.Login) error                                       // asks the registry; nil: none can be asked
	Explain           func(v *store.View, liveness func(nodeID string) api.Liveness, s *api.Service) []*api.NodeVerdict         // which nodes would take a task; nil: unknown
	CommonVersion     func() uint32                                                                                             // the newest apply version that all managers know; nil: unknown
	Logger            *slog.Logger

	// Obstacle returns what keeps this manager from leading or following, if the node knows; nil: it never does.
	Obstacle func() error
}

// Server answers calls. Safe for concurrent use.
type Server struct {
	cfg      Config
	managers sync.Mutex // held from the check that a manager can go to the commit: two checks at once would both pass

	resolving chan struct{} // has one for each call that asks a registry
	silent    silent
}

// New returns a Server.
func New(cfg Config) *Server {
	return &Server{cfg: cfg, resolving: make(chan struct{}, resolvesAtOnce)}
}

// forwardFor is how long a call waits for a leader.
const forwardFor = 10 * time.Second

// call is a call that the policy allows: only decide makes one, and all that a caller can ask for is a method of it.
type call struct {
	*Server
	actor   *api.Actor
	request request // empty where the call changes nothing and is answered here
}

// decide authorises one call. The action is the method. Denied calls are logged with the reason.
func (s *Server) decide(a *api.Actor, method string, req any) (*call, error) {
	if a == nil {
		return nil, warden.Errorf(warden.CodeDenied, "calling "+method, "the caller is not authenticated")
	}
	resource := resourceOf(req)
	d := policy.Decide(policy.Subject{Kind: a.Kind, Name: a.Name}, method, resource)
	if !d.Allow {
		s.cfg.Logger.Warn("denied a call", "subject", a.Kind+":"+a.Name, "via", a.Via, "action", method, "resource", resource, "reason", d.Reason)
		return nil, warden.Errorf(warden.CodeDenied, "calling "+method, "%s", d.Reason)
	}
	return &call{Server: s, actor: a}, nil
}

// resourceOf names what a request is about, for the decision and the log.
func resourceOf(req any) string {
	switch r := req.(type) {
	case interface{ GetReference() string }:
		return r.GetReference()
	case interface{ GetName() string }:
		return r.GetName()
	case *api.CreateServiceRequest:
		return r.GetSpec().GetName()
	case *api.ResolveImageRequest:
		return r.GetImage()
	}
	return ""
}

// here reports whether a call is answered by the manager that was asked, whoever leads.
func here(method string, req any) bool {
	if l, ok := req.(*api.ListRequest); ok {
		return l.Local
	}
	return method == api.Control_Status_FullMethodName || method == api.Control_DiagnoseNetwork_FullMethodName || method == api.Control_ResolveImage_FullMethodName ||
		method == api.Control_Images_FullMethodName || method == api.Control_ExplainPlacement_FullMethodName
}

// wipe clears the value of a secret in a request.
func wipe(req any) {
	if r, ok := req.(interface{ GetData() []byte }); ok {
		clear(r.GetData())
	}
}

// unary is a method of a call that has one reply.
type unary func(s *call, ctx context.Context, req proto.Message) (proto.Message, error)

// answer decides on a call and runs it where it belongs. reply is an empty message of the method's reply type. It wipes a
// secret's value in req.
func (c caller) answer(ctx context.Context, method string, req, reply proto.Message, do unary) (proto.Message, error) {
	defer wipe(req)
	s, err := c.server.decide(c.actor, method, req)
	if err != nil {
		return nil, err
	}
	if s.request = c.forwarded; s.request != "" || here(method, req) {
		return do(s, ctx, req)
	}
	if s.request, err = requestOf(ctx); err != nil {
		return nil, err
	}
	return s.onLeader(ctx, method, req, reply, do)
}

// onLeader runs the call on the leader. While there is no leader, or one goes away during the call, it tries again for up to
// forwardFor: the request ID makes that safe.
func (s *call) onLeader(ctx context.Context, method string, req, reply proto.Message, do unary) (proto.Message, error) {
	lost, stop := s.itself(req)
	for wait := 25 * time.Millisecond; ; wait = min(2*wait, 100*time.Millisecond) { // a try costs little while there is no leader
		reply, err := s.try(ctx, method, req, reply, do)
		switch warden.CodeOf(err) {
		case "":
			return reply, nil
		case warden.CodeNoLeader, warden.CodeNotLeader, warden.CodeUnavailable, warden.CodeTimeout:
		default:
			return nil, err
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

// itself looks whether a call ends this manager's own role, which cuts off the leader's answer: then the node's change of role,
// seen here, is the answer.
func (s *call) itself(req any) (lost <-chan struct{}, stop time.Time) {
	stop = time.Now().Add(forwardFor)
	r, ok := req.(*api.UpdateNodeRequest)
	if !ok || r.Role != api.Role_ROLE_WORKER {
		return nil, stop
	}
	if id, err := s.cfg.Store.View().Resolve(api.Kind_KIND_NODE, r.Reference); err != nil || id != s.cfg.NodeID {
		return nil, stop
	}
	return s.cfg.Cluster.RoleLost(), stop.Add(warden.LeaseHold)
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

// Run is the leader's side of Config.Forward: it decides again, for the caller that the other manager vouches for, and runs the
// call. It wipes request. Errors: CodeNotLeader where this manager does not lead, CodeDenied without a caller or by policy,
// CodeUnsupported for an unknown method, for streams, and for Status, which each manager answers for itself.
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
