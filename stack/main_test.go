package stack

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/control"
	"warden/internal/inproc"
	"warden/internal/sensitive"
	"warden/secrets"
	"warden/stack/compose"
	"warden/store"
	"warden/store/storetest"
	"warden/test/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

// world is a leading manager with a real store and the zones default and pci. No tasks are created.
type world struct {
	t      *testing.T
	dir    string
	store  *store.Store
	client api.ControlClient
	server *control.Server

	mu     sync.Mutex // guards all below
	digest string     // the registry's answer, or "" if it is down
	asked  int        // how often the registry was asked
	// before runs before each call with one reply, which fails if before returns an error.
	before func(method string, request any) error
}

func newWorld(t *testing.T) *world {
	w, self, cluster := &world{t: t, dir: t.TempDir()}, warden.NewID(), storetest.Cluster(warden.NewID())
	cluster.ApplyVersion = warden.ApplyVersion
	keyset, err := secrets.NewKeyset()
	if err == nil {
		cluster.Keyset, err = keyset.Bytes()
	}
	if err != nil {
		t.Fatal(err)
	}
	w.store = storetest.Open(t, cluster.Id, self, store.Wrap(cluster), store.Wrap(storetest.Zone(warden.DefaultZone)), store.Wrap(storetest.Zone("pci")), store.Wrap(storetest.Manager(self)))
	server := control.New(control.Config{NodeID: self, ClusterID: cluster.Id, Store: w.store, Logger: slog.New(slog.DiscardHandler),
		Resolve: func(_ context.Context, image string, _ sensitive.Login) (string, []string, error) {
			w.mu.Lock()
			defer w.mu.Unlock()
			if w.asked++; w.digest == "" {
				return "", nil, warden.Errorf(warden.CodeNotFound, "", "the registry does not have it")
			}
			return image + "@sha256:" + strings.Repeat(w.digest, 64), []string{"linux/amd64"}, nil
		}})
	conn := &inproc.Conn{Interceptor: func(ctx context.Context, request any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
		if n := proto.Size(request.(proto.Message)); n > warden.MessageMax {
			return nil, status.Errorf(codes.ResourceExhausted, "the message has %d bytes", n)
		}
		w.mu.Lock()
		var err error
		if w.before != nil {
			err = w.before(path.Base(info.FullMethod), request)
		}
		w.mu.Unlock()
		if err != nil {
			return nil, err
		}
		return handle(ctx, request)
	}}
	api.RegisterControlServer(conn, server.As(&api.Actor{Kind: "uid", Name: "0", Via: self}))
	w.server, w.client = server, api.NewControlClient(conn)
	return w
}

func (w *world) write(name, content string) string {
	w.t.Helper()
	name = filepath.Join(w.dir, name)
	if err := os.WriteFile(name, []byte(content), 0o600); err != nil {
		w.t.Fatal(err)
	}
	return name
}

// plan plans the stack "app". Unless opt says otherwise, no registry is asked.
func (w *world) plan(yaml string, opt Options) *Plan {
	w.t.Helper()
	if opt.Resolve == "" {
		opt.Resolve = ResolveNever
	}
	s, problems := compose.Load(w.t.Context(), compose.Options{Name: "app", Environ: []string{"PASSWORD=hunter 2"}, Files: []string{w.write("stack.yml", yaml)}})
	if s == nil {
		w.t.Fatalf("Load() = %v", problems)
	}
	p, err := NewPlan(w.t.Context(), w.client, s, problems, opt)
	if err != nil {
		w.t.Fatalf("NewPlan() = %v", err)
	}
	return p
}

// deploy deploys the stack "app", and describes the changes.
func (w *world) deploy(yaml string, opt Options) string {
	w.t.Helper()
	p := w.plan(yaml, opt)
	var lines []string
	if failed := p.Apply(w.t.Context(), func(c *Change) { lines = append(lines, describe(c)) }); len(failed) > 0 {
		w.t.Fatalf("Apply() = %v with the problems\n%s", failed, problemsOf(p))
	}
	return strings.Join(lines, "\n")
}

func (w *world) service(name string) *api.Service { return w.store.View().ServiceByName("app_" + name) }

func describe(c *Change) string {
	text := fmt.Sprint(c.Action, " ", c.Noun(), " ", c.Name)
	if c.Action == Create {
		text += fmt.Sprint(" ", c.Zones)
	}
	if c.ReplacesTasks {
		text += " (new tasks)"
	}
	for _, f := range c.Fields {
		text += "; " + f.Name + ": " + f.Text
	}
	return text
}

func problemsOf(p *Plan) string {
	var lines []string
	for _, problem := range p.Problems {
		lines = append(lines, fmt.Sprintf("%d %s [%s] %s", problem.Line, problem.Key, problem.Code, problem.Text))
	}
	return strings.Join(lines, "\n")
}

func same(t *testing.T, what, got, want string) {
	t.Helper()
	if want = strings.TrimSpace(want); got != want {
		t.Errorf("%s =\n%s\nwant\n%s", what, got, want)
	}
}
