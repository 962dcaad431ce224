package dashboard

import (
	"cmp"
	"context"
	"encoding/json"
	"log/slog"
	"maps"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"warden"
	"warden/api"
	"warden/control"
	"warden/internal/inproc"
	"warden/policy"
	"warden/secrets"
	"warden/store"
	"warden/store/storetest"
	"warden/test/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

// world is a real store with the real operators' API. The test plays the leader and the nodes.
type world struct {
	control.Cluster // the methods that no test needs
	t               *testing.T
	store           *store.Store
	server          *control.Server
	self            string

	mu     sync.Mutex // guards all below
	down   map[string]bool
	states map[string]*api.NodeState // replace the usual states
}

func newWorld(t *testing.T, records ...store.Record) *world {
	w := &world{t: t, self: warden.NewID(), down: map[string]bool{}}
	c := storetest.Cluster(warden.NewID())
	c.ApplyVersion = warden.ApplyVersion
	c.Keyset = must(must(secrets.NewKeyset()).Bytes())
	manager := storetest.Manager(w.self)
	manager.WasManager = true
	var objects []*api.Object
	for _, r := range append(records, c, storetest.Zone(warden.DefaultZone), storetest.Zone("pci"), manager) {
		objects = append(objects, store.Wrap(r))
	}
	w.store = storetest.Open(t, c.Id, w.self, objects...)
	w.server = control.New(control.Config{NodeID: w.self, ClusterID: c.Id, Store: w.store, Cluster: w, Logger: slog.New(slog.DiscardHandler)})
	return w
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func (w *world) NodeStates(ids []string) (states []*api.NodeState) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, id := range ids {
		st := &api.NodeState{NodeId: id, Liveness: api.Liveness_LIVENESS_READY, Reachable: true, Leader: id == w.self}
		if w.down[id] {
			st.Liveness, st.Reachable = api.Liveness_LIVENESS_DOWN, false
		}
		states = append(states, cmp.Or(w.states[id], st))
	}
	return states
}

func (w *world) Managers() *api.ManagerList                     { return &api.ManagerList{} }
func (w *world) RoleLost() <-chan struct{}                      { return nil }
func (w *world) AwaitManagers(context.Context, uint64) []string { return nil }

func (w *world) setDown(n *api.Node) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.down[n.Id] = true
}

func (w *world) propose(ops ...*api.Operation) {
	w.t.Helper()
	storetest.Propose(w.t, w.store, ops...)
}

// run places a new task of the service on the node, and reports it as running.
func (w *world) run(serviceID string, slot uint64, n *api.Node) *api.Task {
	w.t.Helper()
	v := w.store.View()
	task := storetest.Task(v.Service(serviceID), slot)
	task.Spec = api.Resolve(task.Spec, func(id string) uint64 { return v.File(id).GetCurrentVersion() })
	w.propose(store.Put(task, 0))
	w.propose(store.Put(storetest.Placed(w.store.View().Task(task.Id), n.Id), 1))
	w.propose(storetest.Report(w.store.View().Task(task.Id), api.TaskState_TASK_RUNNING))
	return w.store.View().Task(task.Id)
}

func worker(name, zone string) *api.Node {
	token := storetest.Token(api.Role_ROLE_WORKER)
	token.Zone = zone
	n := storetest.Node(name, token)
	n.Ip, n.LeafZone = "192.0.2.7", zone
	return n
}

func operator(name, role string, zones ...string) (*api.Operator, *api.Actor) {
	key := &api.OperatorKey{Id: warden.NewID()[:12], Hash: storetest.Hash(), IssuedNs: time.Now().UnixNano(), ExpiresNs: time.Now().AddDate(0, 1, 0).UnixNano()}
	o := &api.Operator{Id: warden.NewID(), Name: name, Grants: []*api.Grant{{Role: role, Zones: zones}}, Keys: []*api.OperatorKey{key}}
	return o, &api.Actor{Kind: policy.KindOperator, Name: name, Id: o.Id, KeyId: key.Id}
}

var root = &api.Actor{Kind: "uid", Name: "0"}

// line is a connection to the manager that counts its calls, and that a test can break.
type line struct {
	inproc.Conn

	mu      sync.Mutex // guards all below
	calls   map[string]int
	fault   error // of every call
	hangs   bool
	streams []context.CancelFunc
}

func (w *world) connect(actor *api.Actor) *line {
	l := &line{calls: map[string]int{}}
	api.RegisterControlServer(l, w.server.As(actor))
	return l
}

func (w *world) admin() api.ControlClient { return api.NewControlClient(w.connect(root)) }

func (l *line) enter(ctx context.Context, method string) error {
	l.mu.Lock()
	l.calls[method]++
	fault, hangs := l.fault, l.hangs
	l.mu.Unlock()
	if hangs {
		<-ctx.Done()
		return ctx.Err()
	}
	return fault
}

func (l *line) Invoke(ctx context.Context, method string, request, reply any, _ ...grpc.CallOption) error {
	if err := l.enter(ctx, method); err != nil {
		return err
	}
	return l.Conn.Invoke(ctx, method, request, reply)
}

func (l *line) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, _ ...grpc.CallOption) (grpc.ClientStream, error) {
	if err := l.enter(ctx, method); err != nil {
		return nil, err
	}
	l.mu.Lock()
	ctx, cancel := context.WithCancel(ctx)
	l.streams = append(l.streams, cancel)
	l.mu.Unlock()
	return l.Conn.NewStream(ctx, desc, method)
}

// set chooses what further calls do. A fault also ends the open streams.
func (l *line) set(fault error, hangs bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.fault, l.hangs = fault, hangs; fault != nil {
		for _, cancel := range l.streams {
			cancel()
		}
	}
}

// count returns the calls since the last count, by method.
func (l *line) count() map[string]int {
	l.mu.Lock()
	defer l.mu.Unlock()
	defer clear(l.calls)
	return maps.Clone(l.calls)
}

// tab follows a world as an open page does. It works only inside synctest.
type tab struct {
	*line
	board *board
	leave func()
	shown *picture
	link  link
	rows  map[string]map[string]any // built from the updates alone
	wire  string                    // all updates
}

func (w *world) open(actor *api.Actor) *tab {
	b := &tab{line: w.connect(actor), board: newBoard()}
	b.leave = b.board.watch()
	var following sync.WaitGroup
	following.Go(func() {
		(&subscriber{Config: New(Config{Control: api.NewControlClient(b.line), Flags: "--context prod"}).cfg, board: b.board}).run(w.t.Context())
	})
	w.t.Cleanup(following.Wait)
	b.after(0)
	return b
}

// after lets the time pass, and then applies and returns one update.
func (b *tab) after(d time.Duration) update {
	time.Sleep(d)
	synctest.Wait()
	p, _ := b.board.current()
	u := p.since(b.shown)
	b.shown, b.link, b.wire = p, u.Link, b.wire+text(u)
	if u.Reset {
		b.rows = map[string]map[string]any{}
	}
	for table, rows := range u.Set {
		if b.rows[table] == nil {
			b.rows[table] = map[string]any{}
		}
		maps.Copy(b.rows[table], rows)
	}
	for table, keys := range u.Remove {
		for _, key := range keys {
			delete(b.rows[table], key)
		}
	}
	return u
}

func (b *tab) service(id string) serviceRow { return b.rows[tableServices][id].(serviceRow) }

func text(v any) string { return string(must(json.Marshal(v))) }
