package core

import (
	"context"
	"log/slog"

	"warden"
	"warden/api"
	"warden/audit"
	"warden/internal/sensitive"
	"warden/store"
)

// AuditConfig holds what the export and the check of the audit log need. With the zero value, both
// calls are refused.
type AuditConfig struct {
	// Signer opens the audit key in a cluster's record.
	Signer func(*api.Cluster) (*audit.Signer, error)
	// CatchUp waits briefly until this replica has applied what the leader has committed.
	CatchUp func(context.Context) error
	// Copies has every manager check its copy of the log and report its tree at the size.
	Copies func(ctx context.Context, size uint64) []*api.AuditCopy
}

// Keys holds the operations that need the cluster's keys. A method that takes a cluster record
// modifies the record but does not commit it.
type Keys interface {
	RotateKeys(ctx context.Context, actor *api.Actor, since uint64) (done, todo []string, err error)
	NextIssuing(ctx context.Context, c *api.Cluster) error
	RequestIssuing(c *api.Cluster) (changed bool, err error)
	NextCA(ctx context.Context, c *api.Cluster, r *api.RotateCARequest, by *api.Actor) error
	RevocationList(ctx context.Context, root bool) (der []byte, err error)
}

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

// IssuerKeys tells whether this manager can fetch the keys of the OIDC issuer with a URL.
type IssuerKeys interface {
	Probe(ctx context.Context, url string) error // fetches the keys now
	Trouble(url string) error                    // returns the failure of the last regular fetch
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
	// Gaps says, by service ID, why the global services lack tasks. It may be nil.
	Gaps func(v *store.View, liveness func(nodeID string) api.Liveness, services []*api.Service) map[string]string
	// Forecast reports what the end of the hold would do to the tasks, and which ready nodes have
	// not listed their tasks. If the field is nil, Resume reports no effects.
	Forecast func(ctx context.Context, v *store.View) (effects *api.ResumeReply, silent []*api.Node)
	// Reconcile brings the records of the tasks up to date once, while the cluster is held. The
	// field may be nil.
	Reconcile func(context.Context) error
	// Paused returns the error of store.Paused, for a view that has caught up. It may be nil.
	Paused func(context.Context) error
	Logger *slog.Logger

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
	// OpenTransfer asks a node to send or to receive the data of a volume, and returns the call
	// once the node is ready. If the field is nil, the calls that copy volumes are refused.
	OpenTransfer func(ctx context.Context, start *api.TransferStart) (*api.TransferCall, error)
	// Signal has a node send a signal to a task. If the field is nil, SignalTask is refused.
	Signal func(ctx context.Context, nodeID string, req *api.SignalRequest) error
	// Attest asks a guarded node for its statement. If the field is nil, VerifyZone is refused.
	Attest func(ctx context.Context, nodeID string, req *api.AttestRequest) (*api.SignedStatement, error)
	// NodeUsage asks a node what its tasks use. If the field is nil, Usage is refused.
	NodeUsage func(ctx context.Context, nodeID string) (*api.NodeUsage, error)
	// DockerPort returns where this manager serves Docker's API over TLS, or "". anchor is the
	// user's own CA that has signed the port's certificate, in DER, or nil. The field may be nil.
	DockerPort func() (address string, anchor []byte)
	// TendWorkloadCA starts the rotation of the workload CA that a removed node calls for. The
	// field may be nil.
	TendWorkloadCA func(context.Context) error
	// IDTokens has the keys of the OIDC issuers. If the field is nil, no issuer is contacted.
	IDTokens IssuerKeys
	// HasUserinfo asks whether the OIDC issuer with the URL has a userinfo endpoint. If the field
	// is nil, no issuer has one.
	HasUserinfo func(ctx context.Context, url string) (bool, error)
	// Audit may be left empty.
	Audit AuditConfig
}

// ErrNoRelay is the answer to a call that must reach a node, when the Config has no function for
// that.
var ErrNoRelay = warden.Errorf(warden.CodeUnsupported, "", "this manager cannot ask nodes")
