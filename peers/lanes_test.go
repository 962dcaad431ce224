package peers

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"net"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"

	"warden"
	"warden/api"
	"warden/ca"
	"warden/door"
	"warden/store"
	"warden/store/storetest"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// serving returns a manager for serve that passes its calls to the functions in cfg.
func serving(cfg ServerConfig) func(ServerConfig) *grpc.Server {
	return func(base ServerConfig) *grpc.Server {
		cfg.Store, cfg.Judge, cfg.Refused = base.Store, base.Judge, base.Refused
		return NewServer(cfg)
	}
}

// serve runs the peer doors of managers on loopback. It returns their IDs, and the Peers of one
// more manager. All have the task's record.
func serve(t *testing.T, task *api.Task, managers ...func(base ServerConfig) *grpc.Server) (ids []string, p *Peers) {
	return serveAt(t, 0, task, managers...)
}

// serveAt is like serve, for managers whose records have an apply version.
func serveAt(t *testing.T, version uint32, task *api.Task, managers ...func(base ServerConfig) *grpc.Server) (ids []string, p *Peers) {
	cluster, now := warden.NewID(), time.Now()
	rootDER, rootKey, err := ca.NewRoot(cluster, now)
	if err != nil {
		t.Fatal(err)
	}
	issuing, issuingKey, err := ca.NewIssuing(rootDER, rootKey, cluster, 1, now)
	if err != nil {
		t.Fatal(err)
	}
	root, authority := must(x509.ParseCertificate(rootDER)), must(ca.New(cluster, rootDER, issuing, issuingKey))
	manager := func() (*api.Node, func() *tls.Certificate) {
		n, key := storetest.Manager(warden.NewID()), must(ca.NewKey())
		r := ca.Request{CSR: must(ca.NewCSR(key)), NodeID: n.Id, Role: ca.RoleManager, Zone: warden.DefaultZone, TTL: warden.LeafTTLDefault}
		der := must(authority.Issue(must(authority.Vet(r, now))))
		hash := must(ca.Read(must(x509.ParseCertificate(der)))).KeyHash
		n.KeyHash, n.Description = hash[:], &api.NodeDescription{ApplyVersion: version}
		return n, func() *tls.Certificate { return &tls.Certificate{Certificate: authority.Chain(der), PrivateKey: key} }
	}
	records := []*api.Object{store.Wrap(task)}
	var ports []net.Listener
	var certs []func() *tls.Certificate
	for range managers {
		n, cert := manager()
		port := must(net.Listen("tcp", "127.0.0.1:0"))
		n.Address = port.Addr().String()
		ids, records = append(ids, n.Id), append(records, store.Wrap(n))
		ports, certs = append(ports, port), append(certs, cert)
	}
	caller, callerCert := manager()
	cfg := ServerConfig{Store: storetest.New(t, records...)}
	cfg.Judge, cfg.Refused = func(ca.Identity) error { return nil }, func(error) {}
	p = New(Self{NodeID: caller.Id, ClusterID: cluster, Certificate: callerCert, Root: func() *x509.Certificate { return root },
		Known: func() *api.ManagerList { return nil }}, cfg.Store, &Origins{})
	for i, newServer := range managers {
		admitted := door.NewListener()
		server, doors := newServer(cfg), door.New(door.Config{
			Certificate: certs[i], Trust: p.Trust, Logger: slog.New(slog.DiscardHandler),
			Judge:    func(string, ca.Identity, bool) error { return nil },
			Pinned:   func(ca.Identity) bool { return true },
			Handlers: map[string]func(context.Context, *door.Conn){warden.DoorPeer: admitted.Handle},
		})
		var running sync.WaitGroup
		running.Go(func() { server.Serve(admitted) })
		running.Go(func() { doors.Serve(t.Context(), ports[i]) })
		t.Cleanup(func() { p.Close(); server.Stop(); running.Wait() })
	}
	return ids, p
}

// The test follows more logs than one connection can carry. Each log still delivers its line, and
// another call still succeeds.
func TestLogsHoldNoCallUp(t *testing.T) {
	const logs = callsMax + 1
	task := storetest.Task(storetest.Service("web", warden.DefaultZone), 1)
	ids, p := serve(t, task, serving(ServerConfig{
		Lock: func() *api.LockState { return &api.LockState{} },
		Logs: func(ctx context.Context, _ string, _ *api.LogsRequest, send func(*api.LogChunk) error) error {
			send(&api.LogChunk{})
			<-ctx.Done()
			return nil
		},
	}))
	id := ids[0]
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	var reads sync.WaitGroup
	defer reads.Wait()
	defer cancel()
	l, began := &Logs{Peers: p, Own: session(noSession).config().Logs, Claim: func(string) string { return id }}, make(chan error, 2*logs)
	for range logs {
		reads.Go(func() {
			began <- l.RelayLogs(ctx, "node", &api.LogsRequest{TaskId: task.Id}, func(*api.LogChunk) error { began <- nil; return nil })
		})
	}
	for n := range logs {
		if err := <-began; err != nil {
			t.Fatalf("after %d logs: %v", n, err)
		}
	}
	if _, err := must(p.Client(id)).Recipient(ctx, &api.RecipientRequest{}); err != nil {
		t.Errorf("a call beside the logs: %v", err)
	}
}

// The lanes to a manager have a limit, and a log that ends makes room.
func TestLanesAreLimited(t *testing.T) {
	p := New(Self{}, storetest.New(t), &Origins{})
	defer p.Close()
	var done func()
	for n := range lanesMax * callsMax {
		var err error
		if _, done, err = p.logClient("other"); err != nil {
			t.Fatalf("log %d: %v", n, err)
		}
	}
	if _, _, err := p.logClient("other"); warden.CodeOf(err) != warden.CodeLimited {
		t.Errorf("one more log = %v, want %s", err, warden.CodeLimited)
	}
	done()
	if _, _, err := p.logClient("other"); err != nil {
		t.Errorf("a log after one has ended: %v", err)
	}
}
