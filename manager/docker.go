package manager

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"

	"warden"
	"warden/api"
	"warden/dockerapi"
	"warden/dockertls"
	"warden/door"
	"warden/internal/inproc"
)

// dockerPeriod is how often a manager tries again to open Docker's port, and looks for changes of
// the user's files.
const dockerPeriod = 2 * time.Second

// DockerConfig holds the settings of the port for Docker's API.
type DockerConfig struct {
	Listen  string           // host:port; the port stays closed if this is empty
	Files   *dockertls.Files // the files of the user's own CA, or nil
	Version string           // Warden's version
}

// dockerPort is the state of the port for Docker's API. Safe for concurrent use.
type dockerPort struct {
	issuer  dockertls.Issuer
	address atomic.Pointer[string] // nil while the port is closed
	failure atomic.Pointer[error]  // why the port is closed
}

// serveDocker serves Docker's API over TLS until ctx ends. The cluster does not need the port, so a
// port that cannot be opened does not end the manager: see DockerTrouble.
func (m *Manager) serveDocker(ctx context.Context, operators *operatorDoor, calls *operatorCalls) error {
	l := m.listenDocker(ctx)
	if l == nil {
		return nil
	}
	conn := new(inproc.Conn)
	calls.register(conn)
	// The HTTP servers outlast the door, so that open requests can send the reason for their end.
	serving, stop := context.WithCancel(context.WithoutCancel(ctx))
	var all sync.WaitGroup
	defer all.Wait()
	defer stop()
	// Refused clients have a server of their own, so that they count against no limit of operators.
	admitted, refused := door.NewListener(), door.NewListener()
	for _, from := range []*door.Listener{admitted, refused} {
		server := dockerapi.NewServer(dockerapi.Config{Version: m.cfg.Docker.Version, Logger: m.logger.With("part", "docker"),
			Accept: func(ctx context.Context, c net.Conn) (context.Context, *dockerapi.Caller, error) {
				return acceptDocker(ctx, c.(*door.Conn), conn)
			}})
		all.Go(func() { // ends with serving
			if err := server.Serve(serving, from); err != nil {
				m.logger.Error("stopped serving Docker's API", "error", err)
			}
		})
	}
	files := m.cfg.Docker.Files
	all.Go(func() { // ends with serving; lets open connections notice that their CA was removed
		for files != nil && warden.Sleep(serving, dockerPeriod) {
			files.Refresh()
		}
	})
	return m.doors.ServeDocker(ctx, l, door.DockerPort{
		Certificate: m.dockerCertificate, Admit: operators.admitSubject, Handle: admitted.Handle, Refuse: refused.Handle,
		Vouch: func(chain []*x509.Certificate) (door.Voucher, error) { return files.Vouch(chain, time.Now()) },
	})
}

// listenDocker opens the port, and tries until it succeeds. It returns nil if the port is off or
// ctx ends first.
func (m *Manager) listenDocker(ctx context.Context) net.Listener {
	at := m.cfg.Docker.Listen
	for again := at != ""; again; again = warden.Sleep(ctx, dockerPeriod) {
		l, err := net.Listen("tcp", at)
		if err == nil {
			m.docker.failure.Store(nil)
			m.docker.address.Store(new(l.Addr().String()))
			m.logger.Info("serving Docker's API over TLS", "address", l.Addr().String())
			return l
		}
		err = warden.Hint(warden.Recode(warden.CodeUnavailable, "opening the port "+at+" for Docker's API", err),
			"another program uses the port, or this host does not have the address: free the port, or choose another with --docker-listen")
		if m.docker.failure.Swap(&err) == nil {
			m.logger.Error("failed to serve Docker's API, and will try again", "error", err, "hint", warden.HintOf(err))
		}
	}
	return nil
}

// acceptDocker implements dockerapi.Config.Accept. The calls of the connection go through conn.
func acceptDocker(ctx context.Context, c *door.Conn, conn *inproc.Conn) (context.Context, *dockerapi.Caller, error) {
	if errors.Is(c.Refusal, errUnknownKey) {
		return nil, nil, warden.Hint(errUnknownKey, "if your context still works, "+exportHint)
	} else if c.Refusal != nil {
		return nil, nil, c.Refusal
	}
	_, who, err := door.Credentials().ServerHandshake(c)
	return peer.NewContext(ctx, &peer.Peer{AuthInfo: who}), dockerapi.OperatorCaller("operator:"+c.Operator.ID, conn), err
}

// register adds the service Control to conn. Each call passes the checks of the operators' door.
func (o *operatorCalls) register(conn *inproc.Conn) {
	desc := grpc.ServiceDesc{ServiceName: api.Control_ServiceDesc.ServiceName, Streams: o.streams()}
	for _, m := range api.Control_ServiceDesc.Methods {
		run, method := m.Handler, "/"+desc.ServiceName+"/"+m.MethodName
		m.Handler = func(_ any, ctx context.Context, decode func(any) error, _ grpc.UnaryServerInterceptor) (reply any, _ error) {
			err := o.serve(ctx, method, nil, func(as api.ControlServer, call *operatorCall) (err error) {
				reply, err = run(as, call.ctx, decode, nil)
				return err
			})
			return reply, err
		}
		desc.Methods = append(desc.Methods, m)
	}
	conn.RegisterService(&desc, nil)
}

// dockerCertificate implements door.DockerPort.Certificate.
func (m *Manager) dockerCertificate(local netip.Addr) (*tls.Certificate, error) {
	if files := m.cfg.Docker.Files; files != nil {
		files.Refresh()
		return files.Certificate(), nil
	}
	v := m.store.View()
	return m.docker.issuer.Certificate(v.Cluster(), dockerHosts(v.Node(m.cfg.NodeID), m.cfg.Docker.Listen), local, time.Now())
}

// dockerHosts returns the names and addresses under which clients may know a manager. Pure.
func dockerHosts(n *api.Node, listen string) []string {
	advertised, _, _ := net.SplitHostPort(n.GetAddress()) // A missing host is left out.
	listening, _, _ := net.SplitHostPort(listen)
	// The loopback names serve a client at the end of an SSH tunnel.
	return append([]string{n.GetHostname(), advertised, listening, "localhost", "127.0.0.1", "::1"}, n.GetAddedIps()...)
}

// describeDocker implements control.Config.DockerPort.
func (m *Manager) describeDocker() (address string, anchor []byte) {
	if open := m.docker.address.Load(); open != nil {
		address = *open
		if at, err := netip.ParseAddrPort(address); err == nil && at.Addr().IsUnspecified() {
			_, port, _ := net.SplitHostPort(address)
			address = ":" + port
		}
	}
	if files := m.cfg.Docker.Files; files != nil {
		anchor = files.Signer()
	}
	return address, anchor
}

// DockerTrouble returns the problem that keeps Docker's clients from this manager's port, or nil.
func (m *Manager) DockerTrouble() error {
	if err := m.docker.failure.Load(); err != nil {
		return *err
	}
	if files := m.cfg.Docker.Files; files != nil {
		return files.Trouble(time.Now())
	}
	return nil
}
