package main

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"encoding/pem"
	"log/slog"
	"net"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/crypto/ssh"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/control"
	"warden/guard"
	"warden/guard/signer"
	"warden/secrets"
	"warden/store"
	"warden/store/storetest"
	"warden/test/guardtest"
)

// plaintext is the value that no request may contain. The file "value" holds it.
const plaintext = "hunter2-e81c"

// desk is the working directory of the only signer of zone pci, and a manager without nodes.
type desk struct {
	t      testing.TB
	store  *store.Store
	keys   *guard.Keys
	signer ssh.Signer

	server *control.Server

	leaked atomic.Bool                     // A request contained plaintext.
	fails  atomic.Value                    // the name of a call that fails
	lie    atomic.Pointer[func(reply any)] // changes each reply

	failsFor atomic.Value // the ID of a service whose updates fail

	// attest answers for each node. If it is nil, the nodes are silent.
	attest atomic.Pointer[func(*api.AttestRequest) (*api.SignedStatement, error)]
}

func newDesk(t *testing.T) *desk {
	k, dir := &desk{t: t}, t.TempDir()
	t.Chdir(dir)
	t.Setenv("WARDEN_CONFIG", filepath.Join(dir, "config"))
	t.Setenv("DOCKER_CONFIG", dir)
	t.Setenv("WARDEN_GUARD_DIR", "charters")
	t.Setenv("WARDEN_SIGN_KEY", "key")
	k.write("value", plaintext)
	k.serve(filepath.Join(dir, "s"))
	k.guard()
	return k
}

func (k *desk) check(err error) {
	k.t.Helper()
	if err != nil {
		k.t.Fatal(err)
	}
}

func (k *desk) write(name, content string) { k.check(os.WriteFile(name, []byte(content), 0o600)) }

func (k *desk) serve(socket string, more ...*api.Object) {
	self, cluster := warden.NewID(), storetest.Cluster(warden.NewID())
	cluster.ApplyVersion = warden.ApplyVersion
	keyset, err := secrets.NewKeyset()
	k.check(err)
	cluster.Keyset, err = keyset.Bytes()
	k.check(err)
	k.store = storetest.Open(k.t, cluster.Id, self,
		append([]*api.Object{store.Wrap(cluster), store.Wrap(storetest.Zone(warden.DefaultZone)), store.Wrap(storetest.Manager(self))}, more...)...)
	k.server = control.New(control.Config{NodeID: self, ClusterID: cluster.Id, Store: k.store, Cluster: deskCluster{k: k},
		Logger: slog.New(slog.DiscardHandler),
		Attest: func(_ context.Context, _ string, r *api.AttestRequest) (*api.SignedStatement, error) {
			if attest := k.attest.Load(); attest != nil {
				return (*attest)(r)
			}
			return nil, os.ErrClosed
		}})
	k.listen(socket, &api.Actor{Kind: "uid", Name: "0", Via: self})
}

// listen serves the manager to one actor, and points WARDEN_HOST at the socket.
func (k *desk) listen(socket string, actor *api.Actor) {
	server := grpc.NewServer(grpc.UnaryInterceptor(func(ctx context.Context, request any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
		if sent, _ := proto.Marshal(request.(proto.Message)); bytes.Contains(sent, []byte(plaintext)) {
			k.leaked.Store(true)
		}
		if k.fails.Load() == path.Base(info.FullMethod) {
			return nil, os.ErrClosed
		}
		if update, ok := request.(*api.UpdateServiceRequest); ok && k.failsFor.Load() == update.Reference {
			return nil, os.ErrClosed
		}
		reply, err := handle(ctx, request)
		if err != nil {
			return nil, err
		}
		return k.told(reply), nil
	}), grpc.StreamInterceptor(func(srv any, s grpc.ServerStream, _ *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
		return handle(srv, deskStream{s, k})
	}))
	api.RegisterControlServer(server, k.server.As(actor))
	api.RegisterLocalServer(server, ordinaryHost{})
	l, err := net.Listen("unix", socket)
	k.check(err)
	go server.Serve(l) // ends with Stop
	k.t.Cleanup(server.Stop)
	k.t.Setenv("WARDEN_HOST", "unix://"+socket)
}

// deskCluster also serves WhoAmI.
type deskCluster struct {
	noSessions
	k *desk
}

// NodeStates reports the nodes as ready once the test has set their answer in k.attest.
func (c deskCluster) NodeStates(ids []string) []*api.NodeState {
	if c.k.attest.Load() == nil {
		return c.noSessions.NodeStates(ids)
	}
	return slices.Repeat([]*api.NodeState{{Liveness: api.Liveness_LIVENESS_READY}}, len(ids))
}

func (deskCluster) Managers() *api.ManagerList { return &api.ManagerList{} }

func (deskCluster) AwaitManagers(context.Context, uint64) []string { return nil }

type deskStream struct {
	grpc.ServerStream
	k *desk
}

func (s deskStream) SendMsg(m any) error { return s.ServerStream.SendMsg(s.k.told(m)) }

func (k *desk) told(reply any) any {
	if lie := k.lie.Load(); lie != nil {
		reply = proto.Clone(reply.(proto.Message))
		(*lie)(reply)
	}
	return reply
}

// falsify makes the manager change each record that it lists.
func (k *desk) falsify(change func(*api.Object)) {
	k.lie.Store(new(func(reply any) {
		switch r := reply.(type) {
		case *api.ListReply:
			for _, o := range r.Objects {
				change(o)
			}
		case *api.BrowseReply:
			for _, line := range r.Lines {
				change(line.Object)
			}
		}
	}))
}

// guard signs and pushes the first entry.
func (k *desk) guard() {
	_, private, _ := ed25519.GenerateKey(nil)
	block, err := ssh.MarshalPrivateKey(private, "")
	k.check(err)
	k.write("key", string(pem.EncodeToMemory(block)))
	key, err := ssh.NewSignerFromKey(private)
	k.check(err)
	k.keys, err = guard.NewKeys("pci")
	k.check(err)
	z := k.zone()
	draft := z.Charter().Draft()
	draft.SetRules(&api.CharterRules{Owners: guardtest.Signers(1, key), Deployers: guardtest.Signers(1, key), Key: k.keys.Public(), AddressPools: []string{"10.0.0.0/8"}})
	p, err := draft.Propose(time.Now())
	k.check(err)
	k.check(guard.Sign(p.Entry, key))
	k.check(z.Store(k.t.Context(), p))
	k.signer = key
	k.upload()
}

// upload gives the manager the folder's entries, and makes no other call.
func (k *desk) upload() {
	d, err := new(cli.Run).Connect()
	k.check(err)
	defer d.Close()
	k.check(k.zone().Push(k.t.Context(), d.Control, false))
}

func (k *desk) zone() *signer.Zone {
	z, err := signer.OpenZone("charters", "pci")
	k.check(err)
	return z
}

func (k *desk) orders(service string) []*guard.Order { return k.zone().Charter().Orders(service) }

// opened returns the newest value of a secret, as a node reads it.
func (k *desk) opened(name string) (value string) {
	line := k.zone().Charter().Value(false, name, 0)
	stored, err := k.zone().Value(guard.HashOf(line.GetHash()))
	k.check(err)
	b, err := k.keys.Open(line, stored)
	k.check(err)
	k.check(b.Use(func(b []byte) error { value = string(b); return nil }))
	return value
}

// try runs a command, and checks whether it succeeds, how many entries it signs and what it prints.
func (k *desk) try(succeeds bool, entries uint64, command, want string) {
	k.t.Helper()
	before := k.zone().Charter().Length()
	var stdout, stderr strings.Builder
	code := run(k.t.Context(), strings.Fields(command), strings.NewReader(""), &stdout, &stderr)
	out, signed := stderr.String()+stdout.String(), k.zone().Charter().Length()-before
	k.t.Logf("$ %s\n%s", command, out)
	if code == 0 != succeeds || signed != entries || !strings.Contains(out, want) {
		k.t.Errorf("wardenctl %s = exit %d and %d entries, want success %t, %d entries and %q", command, code, signed, succeeds, entries, want)
	}
	if k.leaked.Swap(false) && !(succeeds && strings.Contains(command, "--unguarded")) || strings.Contains(out, plaintext) {
		k.t.Errorf("wardenctl %s sent or printed the value of a secret", command)
	}
}

func (k *desk) signs(command, want string)   { k.t.Helper(); k.try(true, 1, command, want) }
func (k *desk) passes(command, want string)  { k.t.Helper(); k.try(true, 0, command, want) }
func (k *desk) refuses(command, want string) { k.t.Helper(); k.try(false, 0, command, want) }
