package control_test

import (
	"bytes"
	"cmp"
	"context"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/protodelim"
	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/control"
	"warden/internal/clients/finding"
	"warden/secrets"
	"warden/store"
	"warden/store/storetest"
)

// fake is a control.Cluster whose answers a test sets.
type fake struct {
	lost     chan struct{} // RoleLost
	mu       sync.Mutex    // guards all below
	calls    []string
	liveness map[string]api.Liveness // of nodes; else unknown
	message  map[string]string
	raft     map[string]string // a manager's part
	waits    map[string]string // for an approval, at this address
	svids    map[string]*api.IdentityState
	silent   []string
	stays    error                 // of CanRemoveManager
	goes     func(id string) error // instead of stays
	stepDown func() error
	rotate   func() (done, todo []string, err error)
	issuing  error            // of NextIssuing
	logs     map[string]error // by task ID; a missing one gives one line
	address  func() error     // runs in the midst of a promotion's plan
	remove   func(nodeID, volume string) error
	check    func(nodeID string, r *api.CheckNetworkRequest) (*api.CheckNetworkReply, error)
	// instead of logs
	relay func(ctx context.Context, nodeID string, r *api.LogsRequest, send func(*api.LogChunk) error) error
}

func (f *fake) called(what string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.calls = append(f.calls, what)
}

func (f *fake) NodeStates(ids []string) []*api.NodeState {
	f.mu.Lock()
	defer f.mu.Unlock()
	var out []*api.NodeState
	for _, id := range ids {
		l := f.liveness[id]
		state := &api.NodeState{NodeId: id, Liveness: l, Reachable: l == api.Liveness_LIVENESS_READY, Message: f.message[id],
			Raft: f.raft[id], WaitsAt: f.waits[id], Identity: f.svids[id]}
		if state.Message != "" {
			state.Causes = finding.List{{Code: finding.NodeTrouble.Code, Text: state.Message}}
		}
		out = append(out, state)
	}
	return out
}

func (f *fake) AwaitManagers(context.Context, uint64) []string { f.called("await"); return f.silent }

func (f *fake) CanRemoveManager(id string) error {
	if f.goes != nil {
		return f.goes(id)
	}
	return f.stays
}

func (f *fake) RoleLost() <-chan struct{} { return f.lost }

func (f *fake) StepDown(context.Context) error {
	f.called("step down")
	if f.stepDown != nil {
		return f.stepDown()
	}
	return nil
}

func (f *fake) RotateKeys(context.Context, *api.Actor, uint64) (done, todo []string, err error) {
	f.called("rotate")
	if f.rotate != nil {
		return f.rotate()
	}
	return []string{"rotated"}, []string{"root"}, nil
}

// RevocationList is longer than one message may be.
func (f *fake) RevocationList(_ context.Context, root bool) ([]byte, error) {
	return bytes.Repeat([]byte{map[bool]byte{true: 'r', false: 'i'}[root]}, warden.MessageMax+1), nil
}

func (f *fake) RequestIssuing(c *api.Cluster) (bool, error) {
	c.SealedNextKey, c.IssuingCsr = []byte("sealed"), []byte("csr")
	c.ApiCaCert, c.SealedApiCaKey = []byte("api"), []byte("sealed")
	return true, f.stays
}

func (f *fake) NextCA(ctx context.Context, c *api.Cluster, _ *api.RotateCARequest, _ *api.Actor) error {
	return f.NextIssuing(ctx, c)
}

func (f *fake) NextIssuing(_ context.Context, c *api.Cluster) error {
	f.called("issuing")
	c.IssuingGeneration++
	return cmp.Or(f.issuing, f.stays)
}

func (f *fake) Managers() *api.ManagerList {
	return &api.ManagerList{Managers: []*api.ManagerInfo{{NodeId: "m", Address: "127.0.0.1:2377"}}}
}

func (f *fake) CheckNetwork(_ context.Context, nodeID string, r *api.CheckNetworkRequest) (*api.CheckNetworkReply, error) {
	if f.check == nil {
		return &api.CheckNetworkReply{}, nil
	}
	return f.check(nodeID, r)
}

// NodeImages returns what it was asked to keep.
func (f *fake) NodeImages(_ context.Context, nodeID string, r *api.ImagesRequest) (*api.ImagesReply, error) {
	return &api.ImagesReply{Images: []*api.NodeImage{{Id: nodeID, Names: r.Keep}}}, nil
}

func (f *fake) DeleteVolume(_ context.Context, nodeID, name string) error {
	f.called("delete " + name)
	if f.remove != nil {
		return f.remove(nodeID, name)
	}
	return nil
}

func (f *fake) RelayLogs(ctx context.Context, nodeID string, r *api.LogsRequest, send func(*api.LogChunk) error) error {
	if f.relay != nil {
		return f.relay(ctx, nodeID, r, send)
	}
	if err := f.logs[r.TaskId]; err != nil {
		return err
	}
	return send(&api.LogChunk{TaskId: r.TaskId, NodeId: nodeID, Data: []byte("line")})
}

// world is a leading manager's server over a store of its own.
type world struct {
	*control.Server
	store   *store.Store
	cluster *fake
	config  control.Config
	log     *lockedBuffer
	keyset  []byte
	self    string
}

type lockedBuffer struct {
	mu  sync.Mutex // guards buf
	buf bytes.Buffer
}

func (b *lockedBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.Write(p)
}

func (b *lockedBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.String()
}

// newWorld returns a world with the zones default and pci, and the records given.
func newWorld(t *testing.T, records ...store.Record) *world {
	t.Helper()
	return newWorldOf(t, warden.ApplyVersion, records...)
}

// newWorldOf returns one where the rules of the apply version are in force.
func newWorldOf(t *testing.T, version uint32, records ...store.Record) *world {
	t.Helper()
	clusterID, self := warden.NewID(), warden.NewID()
	c := storetest.Cluster(clusterID)
	c.ApplyVersion = version
	ks, err := secrets.NewKeyset()
	if err != nil {
		t.Fatal(err)
	}
	if c.Keyset, err = ks.Bytes(); err != nil {
		t.Fatal(err)
	}
	all := append([]store.Record{c, storetest.Zone(warden.DefaultZone), storetest.Zone("pci"), storetest.Manager(self)}, records...)
	var objects []*api.Object
	for _, r := range all {
		if given, is := r.(*api.Cluster); is && given != c { // Only its field Restore is used.
			c.Restore = given.Restore
			continue
		}
		objects = append(objects, store.Wrap(r))
	}
	w := &world{store: storetest.Open(t, clusterID, self, objects...), log: &lockedBuffer{}, keyset: c.Keyset, self: self}
	w.cluster = &fake{liveness: map[string]api.Liveness{self: api.Liveness_LIVENESS_READY}, message: map[string]string{}, logs: map[string]error{}}
	w.config = control.Config{
		NodeID: self, ClusterID: clusterID, Store: w.store, Cluster: w.cluster,
		Forward: func(context.Context, *api.ForwardRequest) (*api.ForwardReply, error) {
			return nil, warden.Errorf(warden.CodeInternal, "forwarding", "a leader forwards nothing")
		},
		Address: func(advertise, seen string) (string, error) {
			if w.cluster.address != nil {
				return "10.0.0.9:2377", w.cluster.address()
			}
			return "10.0.0.9:2377", nil
		},
		Logger: slog.New(slog.NewTextHandler(w.log, &slog.HandlerOptions{Level: slog.LevelDebug})),
	}
	w.Server = control.New(w.config)
	return w
}

// follower returns the server of a manager that has the records and never leads; what it forwards
// goes to forward.
func follower(t *testing.T, forward func(context.Context, *api.ForwardRequest) (*api.ForwardReply, error), records ...store.Record) *control.Server {
	t.Helper()
	_, transport := raft.NewInmemTransport(raft.ServerAddress(warden.NewID()))
	return followerOn(t, transport, forward, records...)
}

// followerOn is like follower. The transport's address becomes the node's ID.
func followerOn(t *testing.T, transport store.Transport, forward func(context.Context, *api.ForwardRequest) (*api.ForwardReply, error),
	records ...store.Record) *control.Server {
	t.Helper()
	self := string(transport.LocalAddr())
	snapshots, logs := raft.NewInmemSnapshotStore(), raft.NewInmemStore()
	var servers []raft.Server
	for _, id := range []string{self, warden.NewID()} {
		servers = append(servers, raft.Server{Suffrage: raft.Voter, ID: raft.ServerID(id), Address: raft.ServerAddress(id)})
	}
	sink, err := snapshots.Create(raft.SnapshotVersionMax, 1, 1, raft.Configuration{Servers: servers}, 1, transport)
	if err != nil {
		t.Fatal(err)
	}
	var objects []*api.Object
	for _, r := range records {
		objects = append(objects, store.Wrap(r))
	}
	if err := store.WriteSnapshot(sink, objects...); err != nil {
		t.Fatal(err)
	}
	if err := sink.Close(); err != nil {
		t.Fatal(err)
	}
	s, err := store.Open(store.Config{
		ClusterID: warden.NewID(), NodeID: self, Transport: transport, Stores: &store.Stores{Logs: logs, Stable: logs, Snapshots: snapshots},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		s.Close(ctx)
	})
	return control.New(control.Config{
		NodeID: self, ClusterID: "c", Store: s, Cluster: &fake{}, Forward: forward, Logger: slog.New(slog.DiscardHandler),
		Address: func(string, string) (string, error) { return "", nil },
	})
}

// runOn is a Config.Forward to the world's server.
func (w *world) runOn(ctx context.Context, f *api.ForwardRequest) (*api.ForwardReply, error) {
	reply, err := w.Run(ctx, f.Method, f.Request, f.Caller, f.RequestId)
	if err != nil {
		return nil, api.FromError(api.Error(err)) // as gRPC carries it
	}
	return &api.ForwardReply{Reply: reply}, nil
}

var root = &api.Actor{Kind: "uid", Name: "0", Via: "here"}

const service = "/warden.v1.Control/"

// call runs a method as the local socket does, by uid 0.
func call(ctx context.Context, s *control.Server, method string, req proto.Message) (any, error) {
	for _, m := range api.Control_ServiceDesc.Methods {
		if m.MethodName == method {
			reply, err := m.Handler(s.As(root), ctx, func(into any) error { proto.Merge(into.(proto.Message), req); return nil }, nil)
			return reply, api.FromError(err)
		}
	}
	return nil, warden.Errorf(warden.CodeUnsupported, "calling", "no method %s", method)
}

// do calls and ends the test where that fails.
func do[R proto.Message](t *testing.T, s *control.Server, method string, req proto.Message) R {
	t.Helper()
	reply, err := call(t.Context(), s, method, req)
	if err != nil {
		t.Fatalf("%s(%.2000v) = %v", method, req, err)
	}
	return reply.(R)
}

func wantError(t *testing.T, what string, err error, code warden.Code, texts ...string) {
	t.Helper()
	if warden.CodeOf(err) != code {
		t.Errorf("%s = %v [%s], want [%s]", what, err, warden.CodeOf(err), code)
		return
	}
	for _, s := range texts {
		if all := err.Error() + "\n" + warden.HintOf(err); !strings.Contains(all, s) {
			t.Errorf("%s = %q, want %q in it", what, all, s)
		}
	}
}

// wantUnchanged ends the test if the state differs from an earlier result of contents.
func (w *world) wantUnchanged(t *testing.T, what string, before []proto.Message) {
	t.Helper()
	after := w.contents(t)
	for i := range before { // The header comes first, and has the number of records.
		if !proto.Equal(before[i], after[i]) {
			t.Fatalf("%s changed {%v} to {%v}, want no change", what, before[i], after[i])
		}
	}
}

// contents returns a copy of the state: the header and the records of a snapshot. It omits what
// even a refused command changes: the index, the time, the stored results and the audit log.
func (w *world) contents(t *testing.T) (contents []proto.Message) {
	t.Helper()
	var snapshot bytes.Buffer
	if err := w.store.View().Write(&snapshot); err != nil {
		t.Fatal(err)
	}
	read := func(m proto.Message) {
		if err := protodelim.UnmarshalFrom(&snapshot, m); err != nil {
			t.Fatal(err)
		}
		contents = append(contents, m)
	}
	h := &api.SnapshotHeader{}
	read(h)
	h.Index, h.TimeNs, h.Results, h.Audit, h.AuditAge = 0, 0, 0, nil, nil
	for range h.Objects {
		read(&api.Object{})
	}
	return contents
}

func worker(hostname string) *api.Node {
	return storetest.Node(hostname, storetest.Token(api.Role_ROLE_WORKER))
}

// stream is the server's side of a stream that keeps what is sent.
type stream[T any] struct {
	grpc.ServerStream
	ctx  context.Context
	send func(*T) error
}

func (s *stream[T]) Context() context.Context { return s.ctx }
func (s *stream[T]) Send(m *T) error          { return s.send(m) }
