package dockerapi

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/control"
	"warden/internal/inproc"
	"warden/orchestrator"
	"warden/secrets"
	"warden/store"
	"warden/store/storetest"
	"warden/test/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

// patience only ends a test that has failed.
const patience = 2 * time.Minute

// endless keeps a stalled machine from running into the timeouts of a server.
var endless = timeouts{time.Hour, time.Hour, time.Hour, time.Hour, time.Hour, time.Hour, time.Hour}

// world is a Server in front of a leading manager's control.Server, with a real store. Its zones
// are default and pci. No daemon runs, so cluster stands in for the nodes.
type world struct {
	*client // the local user, uid 0
	t       testing.TB
	store   *store.Store
	self    string // the manager's node ID
	cluster *cluster
	// config is the configuration of control. Call restart after a change.
	config control.Config
	// conn is the local user's connection. A test may register the service Local on it.
	conn    *inproc.Conn
	control *control.Server
	server  *Server

	nodesDown    atomic.Bool   // if true, the orchestrator sees all nodes as down
	nodesChanged chan struct{} // tells the orchestrator that nodesDown has changed

	mu      sync.Mutex         // guards callers
	callers map[string]*Caller // by the path of their socket
}

// newWorld returns a world that also holds the given records, unchecked.
func newWorld(t testing.TB, records ...store.Record) *world {
	t.Helper()
	w := &world{t: t, self: warden.NewID(), cluster: &cluster{}, conn: &inproc.Conn{}, callers: map[string]*Caller{}}
	record := storetest.Cluster(warden.NewID())
	record.ApplyVersion = warden.ApplyVersion
	keyset, err := secrets.NewKeyset()
	if err == nil {
		record.Keyset, err = keyset.Bytes()
	}
	if err != nil {
		t.Fatal(err)
	}
	var objects []*api.Object
	for _, r := range append([]store.Record{record, storetest.Zone(warden.DefaultZone), storetest.Zone("pci"), storetest.Manager(w.self)}, records...) {
		objects = append(objects, store.Wrap(r))
	}
	w.store = storetest.Open(t, record.Id, w.self, objects...)
	logger := slog.New(slog.DiscardHandler)
	w.config = control.Config{NodeID: w.self, ClusterID: record.Id, Store: w.store, Cluster: w.cluster, Explain: orchestrator.Explain, Logger: logger,
		Address: func(string, string) (string, error) { return "10.0.0.9:2377", nil }}
	w.restart()
	w.server = NewServer(Config{Version: "test", Logger: logger, Accept: w.accept})
	w.server.timeouts = endless
	w.client = w.as(LocalCaller("uid:0", w.conn))
	return w
}

func (w *world) accept(ctx context.Context, c net.Conn) (context.Context, *Caller, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if caller := w.callers[c.LocalAddr().String()]; caller != nil {
		return ctx, caller, nil
	}
	return nil, nil, warden.Errorf(warden.CodeDenied, "authenticating the client", "the client is unknown")
}

// restart replaces the control.Server with one that has w.config. Call it before operator.
func (w *world) restart() {
	w.control = control.New(w.config)
	api.RegisterControlServer(w.conn, w.control.As(&api.Actor{Kind: "uid", Name: "0", Via: w.self}))
}

// operatorRecord returns a record for newWorld. Each grant has the form "admin" or "deployer:a,b".
func operatorRecord(name string, grants ...string) *api.Operator {
	o := &api.Operator{Id: name + strings.Repeat("0", warden.IDLength-len(name)), Name: name,
		Keys: []*api.OperatorKey{{Id: "key", Hash: storetest.Hash(), ExpiresNs: 1 << 62}}}
	for _, g := range grants {
		role, zones, _ := strings.Cut(g, ":")
		o.Grants = append(o.Grants, &api.Grant{Role: role, Zones: strings.FieldsFunc(zones, func(r rune) bool { return r == ',' })})
	}
	return o
}

// operator returns a client of the operator whose operatorRecord the world holds.
func (w *world) operator(name string) *client { return w.as(w.callerOf(name)) }

func (w *world) callerOf(name string) *Caller {
	conn := &inproc.Conn{}
	api.RegisterControlServer(conn, w.control.As(&api.Actor{Kind: "operator", Name: name, Id: operatorRecord(name).Id, KeyId: "key"}))
	return OperatorCaller("operator:"+name, conn)
}

// reader returns a client of the read-only API, which sees what the local user sees.
func (w *world) reader(id string) *client {
	return w.as(&Caller{ID: id, Source: OperatorCaller(id, w.conn).Source})
}

// as serves a new socket whose connections belong to the caller, or fail to authenticate if the
// caller is nil.
func (w *world) as(caller *Caller) *client {
	w.t.Helper()
	dir, err := os.MkdirTemp("", "api") // The path from t.TempDir can be too long for a socket.
	if err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(func() { os.RemoveAll(dir) })
	c := &client{t: w.t, socket: filepath.Join(dir, "s"), header: http.Header{}}
	l, err := net.Listen("unix", c.socket)
	if err != nil {
		w.t.Fatal(err)
	}
	w.mu.Lock()
	w.callers[c.socket] = caller
	w.mu.Unlock()
	w.background(func(ctx context.Context) error { return w.server.Serve(ctx, l) })
	c.http = &http.Client{Timeout: patience, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		Transport: &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) { return net.Dial("unix", c.socket) }}}
	w.t.Cleanup(c.http.CloseIdleConnections)
	return c
}

// background runs f until the test ends.
func (w *world) background(f func(context.Context) error) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- f(ctx) }()
	w.t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil && err != context.Canceled {
			w.t.Errorf("a background job failed: %v", err)
		}
	})
}

// orchestrate starts the real orchestrator, for which all nodes are ready.
func (w *world) orchestrate() {
	w.nodesChanged = make(chan struct{}, 1)
	w.background(orchestrator.New(orchestrator.Config{Store: w.store, NodeID: w.self, Logger: w.config.Logger,
		Liveness: func(string) api.Liveness {
			if w.nodesDown.Load() {
				return api.Liveness_LIVENESS_DOWN
			}
			return api.Liveness_LIVENESS_READY
		},
		LivenessChanged: func() <-chan struct{} { return w.nodesChanged }}).Run)
}

// await waits until the state satisfies holds.
func (w *world) await(what string, holds func(*store.View) bool) {
	w.t.Helper()
	watch := w.store.Watch(api.Kind_KIND_SERVICE, api.Kind_KIND_TASK, api.Kind_KIND_NODE, api.Kind_KIND_NETWORK)
	defer watch.Close()
	ctx, cancel := context.WithTimeout(w.t.Context(), patience)
	defer cancel()
	for !holds(w.store.View()) {
		if _, err := watch.Next(ctx); err != nil {
			w.t.Fatalf("waiting until %s: %v", what, err)
		}
	}
}

// cluster stands in for the nodes and the other managers. A call of another method panics.
type cluster struct {
	control.Cluster
	states sync.Map // from a node's ID to its *api.NodeState; nodes without an entry are ready
	logs   func(ctx context.Context, r *api.LogsRequest, send func(*api.LogChunk) error) error
}

func (c *cluster) NodeStates(ids []string) (states []*api.NodeState) {
	for _, id := range ids {
		state, _ := c.states.LoadOrStore(id, &api.NodeState{NodeId: id, Liveness: api.Liveness_LIVENESS_READY})
		states = append(states, api.Clone(state.(*api.NodeState)))
	}
	return states
}

func (c *cluster) RelayLogs(ctx context.Context, _ string, r *api.LogsRequest, send func(*api.LogChunk) error) error {
	return c.logs(ctx, r, send)
}

func (*cluster) DeleteVolume(context.Context, string, string) error { return nil }

func (*cluster) AwaitManagers(context.Context, uint64) []string { return nil }
func (*cluster) CanRemoveManager(string) error                  { return nil }
func (*cluster) RoleLost() <-chan struct{}                      { return nil }
func (*cluster) Managers() *api.ManagerList                     { return &api.ManagerList{} }

// client makes HTTP requests as one caller.
type client struct {
	t      testing.TB
	socket string
	http   *http.Client
	header http.Header
}

// with returns a client that also sends this header.
func (c *client) with(name, value string) *client {
	other := *c
	other.header = c.header.Clone()
	other.header.Set(name, value)
	return &other
}

// open sends a request such as "GET /services" and returns the response, whose body is closed when
// the test ends. A string is sent as it is, and any other body except nil as JSON.
func (c *client) open(line string, body any) *http.Response {
	c.t.Helper()
	text, ok := body.(string)
	if !ok && body != nil {
		raw, err := json.Marshal(body)
		if err != nil {
			c.t.Fatal(err)
		}
		text = string(raw)
	}
	method, path, _ := strings.Cut(line, " ")
	r, err := http.NewRequestWithContext(c.t.Context(), method, "http://docker"+path, strings.NewReader(text))
	if err != nil {
		c.t.Fatal(err)
	}
	r.Header = c.header.Clone()
	if body != nil && r.Header.Get("Content-Type") == "" {
		r.Header.Set("Content-Type", "application/json")
	}
	response, err := c.http.Do(r)
	if err != nil {
		c.t.Fatalf("%s: %v", line, err)
	}
	c.t.Cleanup(func() { response.Body.Close() })
	return response
}

// call is like open, but returns the status and the whole body.
func (c *client) call(line string, body any) (int, []byte) {
	c.t.Helper()
	response := c.open(line, body)
	answer, err := io.ReadAll(response.Body)
	if err != nil {
		c.t.Fatalf("%s: reading the answer: %v", line, err)
	}
	return response.StatusCode, answer
}

// fails checks that a request gets the status, and a message that contains all the texts.
func (c *client) fails(line string, body any, status int, texts ...string) {
	c.t.Helper()
	got, answer := c.call(line, body)
	var e struct{ Message string }
	if json.Unmarshal(answer, &e) != nil || got != status {
		c.t.Errorf("%s = %d %.500s, want %d with a message", line, got, answer, status)
		return
	}
	for _, text := range texts {
		if !strings.Contains(e.Message, text) {
			c.t.Errorf("%s = %q, want %q in it", line, e.Message, text)
		}
	}
}

// ask makes a request that must succeed, and decodes the answer if there is one.
func ask[T any](c *client, line string, body any) (v T) {
	c.t.Helper()
	status, answer := c.call(line, body)
	if status/100 != 2 {
		c.t.Fatalf("%s = %d %s, want success", line, status, answer)
	}
	if len(bytes.TrimSpace(answer)) > 0 {
		if err := json.Unmarshal(answer, &v); err != nil {
			c.t.Fatalf("%s = %.500s: %v", line, answer, err)
		}
	}
	return v
}

// atVersion returns the query of an update that is based on the version.
func atVersion(n uint64) string { return "?version=" + strconv.FormatUint(n, 10) }
