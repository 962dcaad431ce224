package adversary

import (
	"context"
	"crypto/tls"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"warden"
	"warden/api"
	"warden/test/bed"
	"warden/test/thief"
)

// hostile has taken the place of the manager's daemon. It has the manager's address and key, and
// sends the nodes whatever a test wants.
type hostile struct {
	loot
	victims map[*bed.Host]*victim
	// retreat closes the port and all sessions.
	retreat func()
}

// victim is the hostile manager's session with one node.
type victim struct {
	api.SessionClient
	node     *api.Node
	assign   api.Session_AssignClient
	network  api.Session_NetworkClient
	sequence uint64
	index    uint64
	states   sync.Map // the last *api.TaskStatus of each task, by ID
}

// takeOver stops the manager's daemon, and waits until the hosts have dialled the attacker.
func takeOver(t *testing.T, m *bed.Host, l loot, hosts ...*bed.Host) *hostile {
	stolen := thief.Steal(t, m.State())
	m.Stop()
	port, err := m.Listen(m.Address())
	check(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	h := &hostile{loot: l, victims: map[*bed.Host]*victim{}, retreat: func() { cancel(); port.Close() }}
	t.Cleanup(h.retreat)
	check(t, port.(*net.TCPListener).SetDeadline(time.Now().Add(patience)))
	config := &tls.Config{Certificates: []tls.Certificate{*stolen.Cert}, NextProtos: []string{warden.DoorNode}, ClientAuth: tls.RequireAnyClientCert}
	for len(h.victims) < len(hosts) {
		raw, err := port.Accept()
		check(t, err)
		conn := tls.Server(raw, config)
		if conn.HandshakeContext(ctx) != nil {
			raw.Close()
			continue
		}
		node := l.Node(conn.ConnectionState().PeerCertificates[0].Subject.CommonName)
		host := hosts[slices.IndexFunc(hosts, func(h *bed.Host) bool { return h.Name == node.Hostname })]
		h.victims[host] = h.open(ctx, t, conn, node)
	}
	return h
}

// open starts a session in which the node keeps its tasks. The session ends with ctx.
func (h *hostile) open(ctx context.Context, t *testing.T, conn net.Conn, node *api.Node) *victim {
	client, err := grpc.NewClient("passthrough:///node", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(context.Context, string) (net.Conn, error) { return conn, nil }))
	check(t, err)
	context.AfterFunc(ctx, func() { client.Close() })
	v := &victim{SessionClient: api.NewSessionClient(client), node: node, index: h.Index() + 1000}
	watch, err := v.Watch(ctx)
	check(t, err)
	go func() { // ends with ctx
		for watch.Send(&api.WatchRequest{TimeNs: time.Now().UnixNano()}) == nil && warden.Sleep(ctx, time.Second) {
		}
	}()
	go func() { // ends with ctx
		for reply, err := watch.Recv(); err == nil; reply, err = watch.Recv() {
			for _, r := range reply.Reports {
				v.states.Store(r.TaskId, r.Status)
			}
		}
	}()
	v.network, err = v.Network(ctx)
	check(t, err)
	_, err = v.network.Recv()
	check(t, err)
	v.assign, err = v.Assign(ctx)
	check(t, err)
	set := &api.AssignmentSet{Complete: true, PutTasks: h.TasksByNode(node.Id)}
	for _, secret := range h.Secrets() {
		set.PutSecrets = append(set.PutSecrets, &api.SecretMaterial{SecretId: secret.Id, Version: 1, Data: h.opened(t, secret.Id, 1)})
	}
	v.send(t, set)
	return v
}

// send sends tasks under a policy that allows every mount, and waits until the node has them.
func (v *victim) send(t *testing.T, set *api.AssignmentSet) {
	t.Helper()
	v.sequence++
	set.Sequence, set.Zone, set.NodeAddress = v.sequence, v.node.Zone, v.node.Network.GetAddress()
	set.TaskPolicy = &api.TaskPolicy{BindMounts: []string{"/"}}
	check(t, v.assign.Send(set))
	_, err := v.assign.Recv()
	check(t, err)
}

// tell changes the node's network state, and waits until the node has the change.
func (v *victim) tell(t *testing.T, settings *api.NetworkSettings, scopes ...*api.NetworkScope) {
	t.Helper()
	v.index++
	for _, scope := range scopes {
		scope.Index = v.index
	}
	check(t, v.network.Send(&api.NetworkSet{Index: v.index, Settings: settings, Scopes: scopes}))
	_, err := v.network.Recv()
	check(t, err)
}
