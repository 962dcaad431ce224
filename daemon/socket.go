package daemon

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strconv"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"

	"warden"
	"warden/api"
	"warden/internal/hostprog"
	"warden/internal/unixsocket"
	"warden/policy"
)

// socketGroup is the group whose members may use the local socket, if the host has such a group.
const socketGroup = "warden"

// socketWindow is gRPC's flow-control window for one stream on the local socket, in bytes.
const socketWindow = 1 << 20

// groupHint is the hint that the daemon logs if socketGroup does not exist.
func groupHint() string {
	return "to give other users full control of this daemon, run `" + hostprog.InAnyShell("groupadd") + " --system " + socketGroup +
		"` and `" + hostprog.InAnyShell("usermod") + " -aG " + socketGroup + " USER`, and restart the daemon"
}

// listenSocket opens a socket with mode 0660 and the group socketGroup. It replaces a stale socket
// that no process listens on. flag is the flag that has chosen the path. Call listenSocket before
// the node runs, because it changes the umask for a moment.
//
// A daemon without root must not be in socketGroup, which controls the host's other daemons. Its
// socket can only inherit that group from the folder. Otherwise the mode is 0600, because the
// user's own group may have other members.
func (c Config) listenSocket(path, flag string) (_ net.Listener, err error) {
	defer func() { err = c.adviseUser(err, flag) }()
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return nil, warden.Recode(warden.CodeInternal, "opening the socket "+path, err)
	}
	mode := os.FileMode(0o660)
	if c.isRootless() && !passesOnGroup(filepath.Dir(path), socketGroup) {
		mode = 0o600
	}
	l, err := unixsocket.Listen(path, mode)
	switch {
	case warden.CodeOf(err) == warden.CodeInUse:
		return nil, warden.Hint(err, "stop the other program, or choose another path with "+flag)
	case err != nil:
		return nil, warden.Hint(err, "choose another path with "+flag)
	case c.isRootless():
		return l, nil
	}
	g, exists := hostprog.LookupGroup(socketGroup)
	if !exists {
		c.Logger.Info("only root can use the socket: there is no group "+socketGroup, "socket", path, "hint", groupHint())
		return l, nil
	}
	os.Lchown(path, -1, g.ID) // If this fails, only root can open the socket.
	return l, nil
}

// peerCredentials are gRPC transport credentials for a Unix socket. They get the caller's user ID
// from the kernel (SO_PEERCRED).
type peerCredentials struct{}

type socketCaller struct {
	credentials.CommonAuthInfo
	uid uint32
}

func (socketCaller) AuthType() string { return "peercred" }

func (peerCredentials) ServerHandshake(c net.Conn) (net.Conn, credentials.AuthInfo, error) {
	uid, err := unixsocket.PeerUID(c)
	if err != nil {
		return nil, nil, err
	}
	return c, socketCaller{CommonAuthInfo: credentials.CommonAuthInfo{SecurityLevel: credentials.PrivacyAndIntegrity}, uid: uint32(uid)}, nil
}

func (peerCredentials) ClientHandshake(context.Context, string, net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return nil, nil, errors.New("server side only")
}

func (peerCredentials) Info() credentials.ProtocolInfo {
	return credentials.ProtocolInfo{SecurityProtocol: "peercred"}
}
func (p peerCredentials) Clone() credentials.TransportCredentials { return p }
func (peerCredentials) OverrideServerName(string) error           { return nil }

// actorOf identifies the user who made a call on the local socket.
func (n *nodeState) actorOf(ctx context.Context) (*api.Actor, error) {
	p, ok := peer.FromContext(ctx)
	if !ok {
		return nil, warden.Errorf(warden.CodeDenied, "authenticating caller", "no peer")
	}
	c, ok := p.AuthInfo.(socketCaller)
	if !ok {
		return nil, warden.Errorf(warden.CodeDenied, "authenticating caller", "no credentials")
	}
	a := &api.Actor{Kind: "uid", Name: strconv.FormatUint(uint64(c.uid), 10)}
	if i, _, _ := n.parts(); i != nil {
		id, _ := i.now()
		a.Via = id.NodeID
	}
	return a, nil
}

// localAPI authorises the calls on the daemon's sockets, and passes each to its service.
type localAPI struct {
	node   *nodeState
	local  api.LocalServer
	report *reporter
}

// socketServer returns a gRPC server for the services Local and Control. Each Control call goes to
// the manager that runs at the time of the call.
func (l *localAPI) socketServer() *grpc.Server {
	s := grpc.NewServer(grpc.Creds(peerCredentials{}), grpc.MaxRecvMsgSize(warden.MessageMax), grpc.MaxSendMsgSize(warden.MessageMax),
		// With dynamic windows, gRPC would send a ping for each call to measure the bandwidth.
		grpc.StaticStreamWindowSize(socketWindow), grpc.StaticConnWindowSize(2*socketWindow),
		// A large write buffer saves system calls for bulk data. An idle connection holds none.
		grpc.WriteBufferSize(256<<10),
		// Workers reuse their grown stacks. Further concurrent calls get their own goroutines.
		grpc.NumStreamWorkers(2),
		grpc.UnaryInterceptor(l.decide))
	l.register(s)
	return s
}

// register adds the services Local and Control to s, which must intercept calls with l.decide.
func (l *localAPI) register(s grpc.ServiceRegistrar) {
	api.RegisterLocalServer(s, l.local)
	desc := api.Control_ServiceDesc
	desc.HandlerType = (*any)(nil)
	desc.Methods = append([]grpc.MethodDesc(nil), desc.Methods...)
	for k, m := range desc.Methods {
		desc.Methods[k].Handler = func(_ any, ctx context.Context, dec func(any) error, _ grpc.UnaryServerInterceptor) (any, error) {
			c, err := l.controlFor(ctx)
			if err != nil {
				return nil, api.Error(err)
			}
			reply, err := m.Handler(c, ctx, dec, nil)
			return reply, l.report.explain(err)
		}
	}
	desc.Streams = append([]grpc.StreamDesc(nil), desc.Streams...)
	for k, m := range desc.Streams {
		desc.Streams[k].Handler = func(_ any, stream grpc.ServerStream) error {
			c, err := l.controlFor(stream.Context())
			if err != nil {
				return api.Error(err)
			}
			return l.report.explain(m.Handler(c, stream))
		}
	}
	s.RegisterService(&desc, nil)
}

// decide is the interceptor that authorises calls of the Local service with package policy. Package
// control authorises the calls of Control.
func (l *localAPI) decide(ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	a, err := l.node.actorOf(ctx)
	if err == nil {
		err = policy.Decide(policy.Subject{Kind: a.Kind, Name: a.Name}, info.FullMethod, "").Err("calling " + info.FullMethod)
	}
	if err != nil {
		return nil, api.Error(err)
	}
	reply, err := handler(ctx, req)
	return reply, l.report.cfg.explainCallByOwner(err)
}

// controlFor returns the running manager's Control service for the caller.
func (l *localAPI) controlFor(ctx context.Context) (api.ControlServer, error) {
	actor, err := l.node.actorOf(ctx)
	if err != nil {
		return nil, err
	}
	const op = "asking this manager"
	now := l.node.now()
	switch {
	case now.manager != nil:
		return now.manager.Control().As(actor), nil
	case now.state == StateLocked && now.lockedWorker() == nil:
		return nil, warden.Hint(warden.Errorf(warden.CodeLocked, op,
			"it is locked and needs the unlock key whose ID is %s", now.locked.KeyID), "run `wardenctl swarm unlock`")
	case now.identity != nil || now.state == StateLocked:
		return nil, warden.Hint(warden.Errorf(warden.CodeNotManager, op, "this node is a worker"), "run the command on a manager")
	}
	return nil, warden.Hint(warden.Errorf(warden.CodeUninitialized, op, "this node belongs to no cluster"),
		"start one with `wardenctl swarm init`, or join one with `wardenctl swarm join`")
}

// local implements the Local service, whose calls concern this daemon and are served in every
// state.
type local struct {
	api.UnimplementedLocalServer
	d *Daemon
}
