package remote

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"net"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	"warden"
	"warden/api"
	"warden/ca"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// cluster is a set of mock managers that share the record of one key.
type cluster struct {
	t         *testing.T
	id        string
	root      []byte
	authority *ca.Authority

	mu       sync.Mutex // guards what follows, and the counters of the managers
	list     *api.ManagerList
	key      *api.OperatorKey
	exported []*api.OperatorKey
	alarms   int      // first calls with a replaced key
	requests []string // the request IDs of the changes
	// renewal, if set, is called before and after each step of a renewal. An error ends the call.
	renewal func() error
}

func newCluster(t *testing.T) *cluster {
	c := &cluster{t: t, id: warden.NewID(), list: &api.ManagerList{Index: 10}}
	root, rootKey, err := ca.NewRoot(c.id, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	issuing, key, err := ca.NewIssuing(root, rootKey, c.id, 1, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	c.root, c.authority = root, must(ca.New(c.id, root, issuing, key))
	return c
}

type manager struct {
	api.UnimplementedControlServer
	c           *cluster
	id, address string
	server      *grpc.Server
	trouble     error // the answer to changes and lists
	noLeader    bool  // what the manager says of itself
	proofs      int
}

// start starts a node with the role, and lists the node as a manager.
func (c *cluster) start(role string) *manager {
	key, l := must(ca.NewKey()), must(net.Listen("tcp", "127.0.0.1:0"))
	m := &manager{c: c, id: warden.NewID(), address: l.Addr().String()}
	leaf := must(c.authority.IssueFor(key, ca.Request{NodeID: m.id, Role: role, Zone: warden.DefaultZone, TTL: 24 * time.Hour}, time.Now()))
	m.server = grpc.NewServer(grpc.Creds(credentials.NewTLS(&tls.Config{
		Certificates: []tls.Certificate{{Certificate: c.authority.Chain(leaf), PrivateKey: key}}, ClientAuth: tls.RequireAnyClientCert,
	})))
	api.RegisterControlServer(m.server, m)
	go m.server.Serve(l)
	c.t.Cleanup(m.server.Stop)
	hash := must(ca.KeyHash(key.Public()))
	c.mu.Lock()
	defer c.mu.Unlock()
	c.list.Managers, c.list.Index = append(c.list.Managers, &api.ManagerInfo{NodeId: m.id, Address: m.address, KeyHashes: [][]byte{hash[:]}}), c.list.Index+1
	return m
}

// silent returns an address that accepts TCP connections and never answers.
func silent(t *testing.T) string {
	l := must(net.Listen("tcp", "127.0.0.1:0"))
	t.Cleanup(func() { l.Close() })
	return l.Addr().String()
}

// login stores the context "a" in a new folder, and gives the cluster that context's key.
func (c *cluster) login(change func(*Context)) Folder {
	key := must(newKey())
	c.mu.Lock()
	defer c.mu.Unlock()
	c.key = &api.OperatorKey{Id: "key", Hash: must(hashOf(key))}
	stored := &Context{Format: format, ClusterID: c.id, Operator: "alice", KeyID: "key", Key: key, Root: c.root,
		Renewed: time.Now(), Expires: time.Now().Add(warden.OperatorKeyTTL), Managers: List{api.Clone(c.list)}, Listed: time.Now()}
	if change != nil {
		change(stored)
	}
	f := Folder(filepath.Join(c.t.TempDir(), "warden"))
	if err := f.add(c.t.Context(), "a", stored); err != nil {
		c.t.Fatal(err)
	}
	return f
}

func aged(c *Context) { c.Renewed = c.Renewed.Add(-warden.OperatorKeyRenew) }

// with calls f while no manager answers a call.
func (c *cluster) with(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

// command does what a command of wardenctl does. It returns the address that has answered.
func command(ctx context.Context, f Folder, reference string) (address string, warning, err error) {
	client, err := f.Open(reference)
	if err != nil {
		return "", nil, err
	}
	defer client.Close()
	if _, err := api.NewControlClient(client).RemoveService(ctx, &api.ReferenceRequest{}); err != nil {
		return "", nil, api.FromError(err)
	}
	return client.Address(), client.Maintain(ctx), nil
}

func presented(ctx context.Context) []byte {
	p, _ := peer.FromContext(ctx)
	hash := sha256.Sum256(p.AuthInfo.(credentials.TLSInfo).State.PeerCertificates[0].RawSubjectPublicKeyInfo)
	return hash[:]
}

func (m *manager) WhoAmI(ctx context.Context, _ *api.WhoAmIRequest) (*api.WhoAmIReply, error) {
	m.c.mu.Lock()
	defer m.c.mu.Unlock()
	m.proofs++
	switch hash := presented(ctx); {
	case slices.ContainsFunc(m.c.key.Replaced, func(h []byte) bool { return bytes.Equal(h, hash) }):
		m.c.alarms++
		return nil, api.Error(warden.Errorf(warden.CodeWrongKey, "", "the key was replaced"))
	case !m.c.key.Accepts(hash):
		return nil, api.Error(warden.Errorf(warden.CodeDenied, "", "the key is unknown"))
	}
	return &api.WhoAmIReply{NodeId: m.id, NoLeader: m.noLeader, Key: api.Clone(m.c.key), Managers: api.Clone(m.c.list), DockerCas: [][]byte{m.c.apiCA()}}, nil
}

func (m *manager) RenewKey(ctx context.Context, r *api.RenewKeyRequest) (*api.RenewKeyReply, error) {
	m.c.mu.Lock()
	defer m.c.mu.Unlock()
	hook, key := m.c.renewal, m.c.key
	if hook == nil {
		hook = func() error { return nil }
	}
	if err := hook(); err != nil {
		return nil, api.Error(err)
	}
	var removed []*api.OperatorKey
	if len(r.NextHash) > 0 {
		key.NextHash = r.NextHash
	} else if bytes.Equal(presented(ctx), key.NextHash) {
		key.Replaced, key.Hash, key.NextHash = append(key.Replaced, key.Hash), key.NextHash, nil
		key.ExpiresNs = time.Now().Add(warden.OperatorKeyTTL).UnixNano()
		named := func(k *api.OperatorKey) bool { return slices.ContainsFunc(r.Exported, k.Accepts) }
		removed = slices.DeleteFunc(slices.Clone(m.c.exported), named)
		m.c.exported = slices.DeleteFunc(m.c.exported, func(k *api.OperatorKey) bool { return !named(k) })
	}
	return &api.RenewKeyReply{Key: api.Clone(key), Removed: removed}, api.Error(hook())
}

func (m *manager) RemoveService(ctx context.Context, _ *api.ReferenceRequest) (*api.ChangeReply, error) {
	m.c.mu.Lock()
	defer m.c.mu.Unlock()
	m.c.requests = append(m.c.requests, metadata.ValueFromIncomingContext(ctx, api.RequestIDKey)...)
	return &api.ChangeReply{}, api.Error(m.trouble)
}

func (m *manager) Browse(_ *api.BrowseRequest, stream api.Control_BrowseServer) error {
	m.c.mu.Lock()
	defer m.c.mu.Unlock()
	return api.Error(m.trouble)
}

func (m *manager) Events(*api.EventsRequest, api.Control_EventsServer) error {
	return m.Browse(nil, nil)
}
