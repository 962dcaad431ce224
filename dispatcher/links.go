package dispatcher

import (
	"context"
	"net"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/balancer"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/resolver"

	"warden"
)

// links is a single gRPC client for the connections of all nodes. A separate client would cost each
// session about 20 KiB. Safe for concurrent use.
//
// Each connection is a gRPC sub-connection with a unique address. A call uses only the connection
// that its context names (see link.with). The connections bring their own TLS, and the caller has
// authorised them.
type links struct {
	cc    *grpc.ClientConn
	id    string
	built chan struct{} // closed when under is set
	once  sync.Once
	under balancer.ClientConn // creates sub-connections; set before built is closed

	mu  sync.Mutex // guards all; held for map access only
	all map[string]*link
}

// link is the connection to one node.
type link struct {
	of    *links
	id    string
	conn  net.Conn      // nil once gRPC has taken it
	ready chan struct{} // closed when HTTP/2 is up
	sub   balancer.SubConn
}

// linkKey is the context key for the link that a call must use.
type linkKey struct{}

// windowSize is gRPC's flow-control window for one stream, in bytes. It is fixed because gRPC would
// otherwise answer each message with a ping to estimate the bandwidth. A heartbeat would then take
// three messages in each direction.
const windowSize = 256 << 10

func newLinks() (*links, error) {
	l := &links{id: warden.NewID(), built: make(chan struct{}), all: map[string]*link{}}
	byTarget.Store(l.id, l)
	var err error
	l.cc, err = grpc.NewClient("passthrough:///"+l.id,
		grpc.WithContextDialer(l.dial),
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultServiceConfig(`{"loadBalancingConfig":[{"`+policyName+`":{}}]}`),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(emptyMessageMax), grpc.MaxCallSendMsgSize(warden.MessageMax)),
		grpc.WithMaxHeaderListSize(8<<10),
		// Only the streams' windows bound memory. gRPC acknowledges each quarter of the
		// connection's window, so a large one saves messages.
		grpc.WithStaticStreamWindowSize(windowSize), grpc.WithStaticConnWindowSize(16*windowSize),
		grpc.WithReadBufferSize(512), // TLS buffers reads already.
		// A full write buffer makes one TLS record. An idle link holds no buffer.
		grpc.WithWriteBufferSize(16<<10),
		grpc.WithDisableRetry(),
		grpc.WithDisableServiceConfig(),
		grpc.WithDisableHealthCheck(),
		grpc.WithNoProxy(),
		grpc.WithIdleTimeout(0),
	)
	if err != nil {
		byTarget.Delete(l.id)
		return nil, err
	}
	l.cc.Connect()
	return l, nil
}

// close closes the gRPC client, which ends all calls on all links.
func (l *links) close() {
	byTarget.Delete(l.id)
	l.cc.Close()
}

// open returns a link over conn. It waits until HTTP/2 is established or ctx ends. The caller must
// close both conn and the link.
func (l *links) open(ctx context.Context, conn net.Conn) (*link, error) {
	select {
	case <-l.built:
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	k := &link{of: l, id: warden.NewID(), conn: conn, ready: make(chan struct{})}
	var err error
	//lint:ignore SA1019 staticcheck: it is the only way, and is deprecated for several addresses, where we give one
	k.sub, err = l.under.NewSubConn([]resolver.Address{{Addr: k.id}}, balancer.NewSubConnOptions{StateListener: func(s balancer.SubConnState) {
		if s.ConnectivityState == connectivity.Ready {
			close(k.ready) // This runs only once, because dial returns the connection only once.
		}
	}})
	if err != nil {
		return nil, err
	}
	l.mu.Lock()
	l.all[k.id] = k
	l.mu.Unlock()
	k.sub.Connect()
	select {
	case <-k.ready:
		return k, nil
	case <-ctx.Done():
		k.close()
		return nil, context.Cause(ctx)
	}
}

// with returns a context whose calls use this link.
func (k *link) with(ctx context.Context) context.Context { return context.WithValue(ctx, linkKey{}, k) }

// close shuts the link down. Calls in progress end when the caller closes the connection.
func (k *link) close() {
	k.of.mu.Lock()
	delete(k.of.all, k.id)
	k.of.mu.Unlock()
	k.sub.Shutdown()
}

// dial returns the connection of the link with this ID. A second call for the same link fails.
func (l *links) dial(_ context.Context, id string) (net.Conn, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if k := l.all[id]; k != nil && k.conn != nil {
		conn := k.conn
		k.conn = nil
		return conn, nil
	}
	return nil, net.ErrClosed
}

// Pick implements balancer.Picker.
func (l *links) Pick(info balancer.PickInfo) (balancer.PickResult, error) {
	k, _ := info.Ctx.Value(linkKey{}).(*link)
	if k == nil || k.of != l {
		return balancer.PickResult{}, warden.Errorf(warden.CodeInternal, "calling a node", "the call does not say which connection to use")
	}
	return balancer.PickResult{SubConn: k.sub}, nil
}

// policyName is the name under which linkPolicy is registered with gRPC.
const policyName = "warden_links"

// byTarget lets linkPolicy.Build find the links for a gRPC target.
var byTarget sync.Map // maps links.id to *links

func init() { balancer.Register(linkPolicy{}) }

// linkPolicy builds the balancer of links.
type linkPolicy struct{}

// Name implements balancer.Builder.
func (linkPolicy) Name() string { return policyName }

// Build implements balancer.Builder.
func (linkPolicy) Build(cc balancer.ClientConn, o balancer.BuildOptions) balancer.Balancer {
	l, _ := byTarget.Load(o.Target.Endpoint())
	b := &linkBalancer{cc: cc}
	b.links, _ = l.(*links)
	return b
}

// linkBalancer only hands gRPC's balancer.ClientConn to links, which creates and picks the
// sub-connections itself.
type linkBalancer struct {
	cc    balancer.ClientConn
	links *links
}

// UpdateClientConnState implements balancer.Balancer.
func (b *linkBalancer) UpdateClientConnState(balancer.ClientConnState) error {
	if b.links == nil {
		return balancer.ErrBadResolverState
	}
	b.cc.UpdateState(balancer.State{ConnectivityState: connectivity.Ready, Picker: b.links})
	b.links.once.Do(func() {
		b.links.under = b.cc
		close(b.links.built)
	})
	return nil
}

// The other methods of balancer.Balancer have nothing to do.

func (*linkBalancer) ResolverError(error) {}

func (*linkBalancer) UpdateSubConnState(balancer.SubConn, balancer.SubConnState) {}

func (*linkBalancer) Close() {}

func (*linkBalancer) ExitIdle() {}
