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
// A call that is repeated with the same request ID takes effect once. The package trusts the actor
// that it is given, and the managers that forward calls.
//
// The rule of a call stands beside the call in api/control.proto. Its handler is the function of
// the same name in one of the packages below internal, which are named after what they manage.
// Package core authorises the call and commits its changes. `make generate` connects the three in
// calls.go.
package control

import (
	"context"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/control/internal/core"
	"warden/control/internal/renewal"
	"warden/control/internal/services"
	"warden/control/internal/status"
	"warden/control/internal/transfers"
	"warden/store"
)

type (
	// Config configures a Server. A field is required unless its comment allows nil.
	Config = core.Config
	// AuditConfig is the part of Config for the calls that read the audit log.
	AuditConfig = core.AuditConfig
	// Cluster provides the information and operations that need a running manager.
	Cluster = core.Cluster
	// Keys is the part of Cluster that needs the cluster's keys.
	Keys = core.Keys
)

// Server answers calls. Safe for concurrent use.
type Server struct {
	core *core.Server
}

// New returns a Server.
func New(cfg Config) *Server { return &Server{core: core.New(cfg)} }

// caller is the API for one actor. Its methods are generated, in calls.go.
type caller struct {
	api.UnsafeControlServer // so that a call without a method does not compile
	core.Caller
}

// As returns the API for one authenticated caller. It is the only way to the calls of this package,
// and each one is decided by the policy before anything else happens; nil is denied everything.
// Errors are gRPC's (api.FromError).
//
// To be able to repeat a call safely, send a request ID in the context's incoming gRPC metadata
// (api.RequestIDKey).
func (s *Server) As(actor *api.Actor) api.ControlServer { return caller{Caller: s.core.As(actor)} }

// Run is the leader's side of Config.Forward. It authorises the call again for the actor that the
// other manager vouches for, runs the call, and wipes request. Errors: CodeNotLeader; CodeDenied
// without an actor or by policy; CodeUnsupported for an unknown method, for streams, and for
// Status, which each manager answers itself.
func (s *Server) Run(ctx context.Context, method string, request []byte, actor *api.Actor, id string) ([]byte, error) {
	const op = "running a forwarded call"
	defer clear(request)
	if !s.core.Store.IsLeader() {
		return nil, warden.Errorf(warden.CodeNotLeader, op, "another manager leads")
	}
	forwarded, err := s.core.ForwardedAs(actor, id)
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	name, _ := strings.CutPrefix(method, "/"+api.Control_ServiceDesc.ServiceName+"/")
	k := slices.IndexFunc(api.Control_ServiceDesc.Methods, func(m grpc.MethodDesc) bool { return m.MethodName == name })
	if k < 0 || name == method || method == api.Control_Status_FullMethodName {
		return nil, warden.Errorf(warden.CodeUnsupported, op, "%q cannot be forwarded", warden.Clip(method))
	}
	reply, err := api.Control_ServiceDesc.Methods[k].Handler(caller{Caller: forwarded}, ctx, func(into any) error {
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

// Renew runs the rounds of jobs and rotates the secrets that have a period, until ctx ends. Call it
// only while this manager leads and the cluster is not held. collect asks a node for the values
// that a maker's task has written.
func (s *Server) Renew(ctx context.Context, collect func(context.Context, string, *api.CollectRequest) (*api.CollectReply, error)) {
	renewal.Run(ctx, s.core, collect)
}

// ExpireHolds releases the volumes whose backup, restore or move has lost its manager, until ctx
// ends. Call it only while this manager leads.
func (s *Server) ExpireHolds(ctx context.Context) { transfers.ExpireHolds(ctx, s.core) }

// Note queues a note about the actor for the audit log and returns at once. SendNotes commits the
// note, usually within a second. Equal notes are counted, and the notes about one actor have a
// budget, so a flood costs a bounded amount of memory and disk. The caller must have authenticated
// the actor. Queued notes are lost if the daemon is killed, or stops without a leader.
func (s *Server) Note(actor *api.Actor, n *api.AuditNote) { s.core.Note(actor, n) }

// NoteRefusal queues the note that the actor was refused with err. See Note.
func (s *Server) NoteRefusal(actor *api.Actor, action string, err error, objects ...*api.AuditObject) {
	s.core.NoteRefusal(actor, action, err, objects...)
}

// SendNotes commits the queued notes, in at most one command a second. When ctx ends, it spends up
// to a second on the notes that are left, and returns nil.
func (s *Server) SendNotes(ctx context.Context) error { return s.core.SendNotes(ctx) }

// ClusterFacts returns the cluster's statistics from a view. They name no task, service or secret.
func ClusterFacts(v *store.View, now time.Time) *api.ClusterFacts { return status.ClusterFacts(v, now) }

// DownWithSecrets counts the nodes that are down, and have a secret value that is still in use.
func DownWithSecrets(v *store.View, statesOf func(ids []string) []*api.NodeState) (nodes uint64) {
	return status.DownWithSecrets(v, statesOf)
}

// Missing returns the nodes that have not connected since the cluster was recovered.
func Missing(v *store.View, ready func(id string) bool) []*api.Node { return status.Missing(v, ready) }

// NeededImages returns the images that the node may have to run again.
func NeededImages(v *store.View, n *api.Node) []string { return services.NeededImages(v, n) }
