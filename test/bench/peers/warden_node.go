package main

import (
	"context"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"warden"
	"warden/agent"
	"warden/api"
	"warden/ca"
	"warden/door"
	"warden/executor"
	"warden/join"
	"warden/peers"
	"warden/tokens"
)

// wardenNode is one simulated node.
type wardenNode struct {
	nodeState
	zone, hostname string
	network        *wardenNetwork // nil for a node without networks
	silent         atomic.Bool    // see Nodes.Silence
	agent          *agent.Agent
	managers       atomic.Pointer[api.ManagerList]

	mu      sync.Mutex // guards the fields below
	cert    *tls.Certificate
	root    *x509.Certificate
	pending crypto.Signer // the key of a renewal
}

// wardenJoin joins from a loopback address of the client's own, since a manager bounds what it does
// for one address.
func wardenJoin(args JoinArgs, number, client int) (member, error) {
	token, err := tokens.Parse(args.Token)
	if err != nil {
		return nil, err
	}
	key, err := ca.NewKey()
	if err != nil {
		return nil, err
	}
	dialer := net.Dialer{KeepAlive: -1, LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 80, byte(client/250), byte(client%250+1))}}
	grant, err := join.Join(context.Background(), args.address(number), token, join.Request{Key: key, Hostname: fmt.Sprint("w", number)},
		func(ctx context.Context, addr string) (net.Conn, error) { return dialer.DialContext(ctx, "tcp", addr) })
	if err != nil {
		return nil, err
	}
	n := &wardenNode{hostname: args.hostname(number), zone: grant.Zone, cert: &tls.Certificate{Certificate: grant.Chain, PrivateKey: crypto.Signer(key)}}
	n.id = grant.NodeId
	n.managers.Store(grant.Managers)
	if args.Networks {
		n.network = newWardenNetwork()
	}
	return n, nil
}

func (n *wardenNode) open() (err error) {
	chain := n.cert.Certificate
	if n.root, err = x509.ParseCertificate(chain[len(chain)-1]); err != nil {
		return err
	}
	var network agent.Network
	if n.network != nil {
		network = n.network
	}
	n.agent = agent.New(agent.Config{
		NodeID: n.id, Zone: func() string { return n.zone }, Executor: &wardenNoop{&n.nodeState}, Network: network, Dial: n.dial,
		Describe: func() *api.NodeDescription {
			return &api.NodeDescription{Hostname: n.hostname, Os: "linux", Arch: "amd64", NanoCpus: 1000e9, MemoryBytes: 1 << 40, Version: "peers", Executor: "noop", SecretMounts: "detached",
				ApplyVersion: warden.ApplyVersion}
		},
		Renew: n.renew, Install: n.install,
		SetManagers: func(l *api.ManagerList) { n.managers.Store(l) }, Evicted: func(*api.EvictRequest) {}, Logger: slog.New(slog.DiscardHandler),
	})
	go n.agent.Run(context.Background())
	return nil
}

func (n *wardenNode) connected() bool {
	manager, _ := n.agent.Session()
	return manager != ""
}

// dials limits the handshakes at once. The nodes share their processors, so thousands of handshakes
// would all time out on the nodes' side.
var dials = make(chan struct{}, 128)

// dial tries the managers in a random order, as the daemon does.
func (n *wardenNode) dial(ctx context.Context, _ string) (conn net.Conn, manager string, err error) {
	dials <- struct{}{}
	defer func() { <-dials }()
	n.mu.Lock()
	cert, root, l := n.cert, n.root, n.managers.Load()
	n.mu.Unlock()
	for _, i := range rand.Perm(len(l.Managers)) {
		info := l.Managers[i]
		if conn, err = door.Dial(ctx, info.Address, warden.DoorNode, cert, peers.Expect(peers.Trust("", root, l), info, false)); err == nil {
			if n.network != nil {
				n.network.dialled(info.NodeId)
			}
			return mutedConn{conn, &n.silent}, info.NodeId, nil
		}
	}
	return nil, "", err
}

// mutedConn is a connection that discards all writes once silent is set.
type mutedConn struct {
	net.Conn
	silent *atomic.Bool
}

func (c mutedConn) Write(b []byte) (int, error) {
	if c.silent.Load() {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

// renew makes the next key and returns its CSR.
func (n *wardenNode) renew() (csr []byte, err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.pending, err = ca.NewKey(); err != nil {
		return nil, err
	}
	return ca.NewCSR(n.pending)
}

// install verifies a new chain and keeps it in memory.
func (n *wardenNode) install(r *api.InstallRequest) error {
	chain, err := ca.ParseChain(r.Chain)
	if err != nil {
		return err
	}
	root := chain[len(chain)-1]
	if _, err := ca.Verify(chain, root, ca.VerifyOptions{Now: time.Now()}); err != nil {
		return err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cert, n.root = &tls.Certificate{Certificate: r.Chain, PrivateKey: n.pending}, root
	n.managers.Store(r.Managers)
	return nil
}

// wardenNoop is an executor whose tasks "run" from their start until they are stopped.
type wardenNoop struct{ node *nodeState }

func (*wardenNoop) Name() string                                   { return "noop" }
func (*wardenNoop) SecretMounts() string                           { return "detached" }
func (*wardenNoop) Ability(string) (a executor.Ability, able bool) { return a, false }
func (*wardenNoop) Adopt(context.Context) ([]executor.Task, error) { return nil, nil }
func (e *wardenNoop) Start(ctx context.Context, s executor.Spec) (executor.Task, error) {
	for _, f := range s.Secrets {
		if err := f.Data.Use(func(b []byte) error { return wantSecret(b) }); err != nil {
			return nil, err
		}
	}
	if s.Connect != nil {
		if err := s.Connect(ctx, ""); err != nil {
			return nil, err
		}
	}
	e.node.taskStarted()
	return &wardenTask{node: e.node, id: s.TaskID, ended: make(chan struct{})}, nil
}

type wardenTask struct {
	node  *nodeState
	id    string
	once  sync.Once
	ended chan struct{}
}

func (t *wardenTask) ID() string { return t.id }

func (t *wardenTask) Netns() string { return "" }

func (t *wardenTask) Health(context.Context, func(executor.Health)) error { return nil }
func (t *wardenTask) Refresh(context.Context, []executor.SecretFile, []executor.SecretFile) error {
	return nil
}

func (t *wardenTask) Wait(ctx context.Context) (executor.Exit, error) {
	select {
	case <-t.ended:
		return executor.Exit{Code: 143, Signal: "SIGTERM"}, nil
	case <-ctx.Done():
		return executor.Exit{}, ctx.Err()
	}
}

func (t *wardenTask) Stop(context.Context, time.Duration) error {
	t.once.Do(func() { t.node.taskEnded(); close(t.ended) })
	return nil
}

func (t *wardenTask) Logs(context.Context, executor.LogOptions, func(executor.Line) error) error {
	return nil
}

func (t *wardenTask) Remove(ctx context.Context) error { return t.Stop(ctx, 0) }
