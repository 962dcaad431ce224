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

// serve runs a manager's peer door on loopback. It returns that manager's ID, and the Peers of a
// second manager. Both have the records.
func serve(t *testing.T, cfg ServerConfig, records ...*api.Object) (id string, p *Peers) {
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
		n.KeyHash = hash[:]
		return n, func() *tls.Certificate { return &tls.Certificate{Certificate: authority.Chain(der), PrivateKey: key} }
	}
	callee, calleeCert := manager()
	caller, callerCert := manager()
	port, admitted := must(net.Listen("tcp", "127.0.0.1:0")), door.NewListener()
	callee.Address = port.Addr().String()
	cfg.Store = storetest.New(t, append(records, store.Wrap(callee))...)
	cfg.Judge, cfg.Refused = func(ca.Identity) error { return nil }, func(error) {}
	p = New(Self{NodeID: caller.Id, ClusterID: cluster, Certificate: callerCert, Root: func() *x509.Certificate { return root },
		Known: func() *api.ManagerList { return nil }}, cfg.Store, &Origins{})
	server, doors := NewServer(cfg), door.New(door.Config{
		Certificate: calleeCert, Trust: p.Trust, Logger: slog.New(slog.DiscardHandler),
		Judge:    func(string, ca.Identity, bool) error { return nil },
		Pinned:   func(ca.Identity) bool { return true },
		Handlers: map[string]func(context.Context, *door.Conn){warden.DoorPeer: admitted.Handle},
	})
	var running sync.WaitGroup
	running.Go(func() { server.Serve(admitted) })
	running.Go(func() { doors.Serve(t.Context(), port) })
	t.Cleanup(func() { p.Close(); server.Stop(); running.Wait() })
	return callee.Id, p
}

// The test follows more logs than one connection can carry. Each log still delivers its line, and
// another call still succeeds.
func TestLogsHoldNoCallUp(t *testing.T) {
	const logs = callsMax + 1
	task := storetest.Task(storetest.Service("web", warden.DefaultZone), 1)
	id, p := serve(t, ServerConfig{
		Lock: func() *api.LockState { return &api.LockState{} },
		Logs: func(ctx context.Context, _ string, _ *api.LogsRequest, send func(*api.LogChunk) error) error {
			send(&api.LogChunk{})
			<-ctx.Done()
			return nil
		},
	}, store.Wrap(task))
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	var reads sync.WaitGroup
	defer reads.Wait()
	defer cancel()
	l, began := &Logs{Peers: p, Claim: func(string) string { return id }}, make(chan error, 2*logs)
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
