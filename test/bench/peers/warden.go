package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"path/filepath"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"warden"
	"warden/api"
	"warden/autolock"
	"warden/daemon"
	"warden/internal/collector"
	"warden/internal/courier"
	"warden/servicespec"
)

// wardenManage runs the daemon, as `warden run` does, and has it init or join, as wardenctl does.
func wardenManage(ctx context.Context, cfg managerConfig, ready func()) error {
	collector.Tune(ctx)
	ended := make(chan error, 1)
	go func() {
		ended <- daemon.Run(ctx, daemon.Config{
			StateDir: filepath.Join(cfg.Dir, "state"), Listen: cfg.Listen, Socket: cfg.Socket, Hostname: cfg.Hostname, Version: "peers",
			Executor: &wardenNoop{new(nodeState)}, Logger: childLogger(cfg.Hostname),
		})
	}()
	begun := make(chan error, 1)
	go func() { begun <- wardenBegin(ctx, cfg) }()
	select {
	case err := <-ended:
		return err
	case err := <-begun:
		if err != nil {
			return err
		}
		ready()
	}
	return <-ended
}

func wardenBegin(ctx context.Context, cfg managerConfig) error {
	cc, err := dialSocket(cfg.Socket, insecure.NewCredentials())
	if err != nil {
		return err
	}
	defer cc.Close()
	local := api.NewLocalClient(cc)
	switch {
	case cfg.Again:
	case cfg.Join == "":
		_, err = local.Init(ctx, &api.InitRequest{Advertise: cfg.Listen})
	default:
		_, err = local.Join(ctx, &api.LocalJoinRequest{Token: cfg.Token, Addresses: []string{cfg.Join}, Advertise: cfg.Listen,
			Availability: api.Availability_AVAILABILITY_DRAIN})
	}
	return err
}

// wardenUnlock does what `wardenctl swarm unlock` does.
func wardenUnlock(ctx context.Context, cc *grpc.ClientConn, key []byte) error {
	local := api.NewLocalClient(cc)
	info, err := local.Info(ctx, &api.InfoRequest{})
	if err != nil {
		return err
	}
	if len(info.UnlockInbox) == 0 {
		return fmt.Errorf("the manager is %s, and wants no unlock key", info.State)
	}
	sealed, err := courier.Seal(info.UnlockInbox, key)
	if err == nil {
		_, err = local.Unlock(ctx, &api.UnlockRequest{SealedKey: sealed})
	}
	return err
}

type wardenOp struct {
	local   api.LocalClient
	ctl     api.ControlClient
	version uint32 // the apply version whose defaults services get
}

func wardenOperator(cc *grpc.ClientConn) operator {
	return wardenOp{local: api.NewLocalClient(cc), ctl: api.NewControlClient(cc), version: warden.ApplyVersion}
}

func (o wardenOp) token(ctx context.Context, manager bool) (string, error) {
	role := api.Role_ROLE_WORKER
	if manager {
		role = api.Role_ROLE_MANAGER
	}
	reply, err := o.ctl.CreateToken(ctx, &api.CreateTokenRequest{Role: role})
	return reply.GetToken(), err
}

func (o wardenOp) state(ctx context.Context) (clusterState, error) {
	reply, err := o.ctl.Status(ctx, &api.StatusRequest{})
	// one that has just joined is reachable, too
	voters := slices.DeleteFunc(reply.GetNodes(), func(n *api.NodeState) bool { return !n.GetReachable() || n.GetRaft() != "voter" })
	return clusterState{workers: int(reply.GetWorkersReady()), managers: len(voters), leader: reply.GetLeaderHostname()}, err
}

func (o wardenOp) create(ctx context.Context, name string, replicas int, secret string) (string, error) {
	var refs []*api.SecretReference
	if secret != "" {
		refs = append(refs, &api.SecretReference{SecretId: secret, Target: "secret"})
	}
	task := sleeper()
	task.Secrets = refs
	// The simulated nodes have no network process, and SwarmKit's services have no networks either.
	if o.version >= warden.NetworksVersion {
		task.Network = &api.TaskNetwork{Mode: api.NetworkMode_NETWORK_MODE_NONE}
	}
	return o.createService(ctx, name, replicas, task)
}

func sleeper() *api.TaskSpec {
	return &api.TaskSpec{Image: "busybox", Command: []string{"/bin/sleep", "1000"}, Env: []string{"A=b"}}
}

// createConnected creates a service that may have a network of its own, and a port on every node.
func (o wardenOp) createConnected(ctx context.Context, number, replicas int, network, publish bool) error {
	name, task := fmt.Sprint("connected-", number), sleeper()
	task.Network = &api.TaskNetwork{Mode: api.NetworkMode_NETWORK_MODE_OWN}
	if network {
		if _, err := o.ctl.CreateNetwork(ctx, &api.CreateNetworkRequest{Name: name}); err != nil {
			return err
		}
		task.Network.Networks = []*api.NetworkAttachment{{NetworkName: name}}
	}
	var ports []*api.PortConfig
	if publish {
		ports = append(ports, &api.PortConfig{Target: 80, Published: uint32(8000 + number)})
	}
	_, err := o.createService(ctx, name, replicas, task, ports...)
	return err
}

// createService creates a service with the defaults of `wardenctl service create`. It asks no
// registry for a digest, because the other contestants do not either.
func (o wardenOp) createService(ctx context.Context, name string, replicas int, task *api.TaskSpec, ports ...*api.PortConfig) (string, error) {
	asked := &api.ServiceSpec{Name: name, Replicas: uint64(replicas), Update: &api.UpdatePolicy{}, Task: task, Ports: ports}
	var opt servicespec.Options
	if o.version < warden.FirstEdition {
		opt.Current = asked // An update adds none of the defaults that such a commit lacks.
	}
	spec, _, err := servicespec.Complete(ctx, asked, opt)
	if err != nil {
		return "", err
	}
	reply, err := o.ctl.CreateService(ctx, &api.CreateServiceRequest{Spec: spec})
	return reply.GetId(), err
}

// running counts the tasks of all services: there is only one at a time.
func (o wardenOp) running(ctx context.Context, _ string) (int, error) {
	reply, err := o.local.Info(ctx, &api.InfoRequest{Facts: true})
	for _, c := range reply.GetFacts().GetCluster().GetTasks() {
		if c.State == "running" {
			return int(c.Count), err
		}
	}
	return 0, err
}

func (o wardenOp) remove(ctx context.Context, id string) error {
	_, err := o.ctl.RemoveService(ctx, &api.ReferenceRequest{Reference: id})
	return err
}

func (o wardenOp) tasks(ctx context.Context) (n int, err error) {
	reply, err := o.local.Info(ctx, &api.InfoRequest{Facts: true})
	for _, c := range reply.GetFacts().GetCluster().GetTasks() {
		n += int(c.Count)
	}
	return n, err
}

func (o wardenOp) write(ctx context.Context, name string) (string, error) {
	data := make([]byte, secretSize)
	rand.Read(data)
	reply, err := o.ctl.CreateSecret(ctx, &api.CreateSecretRequest{Name: name, Data: data})
	return reply.GetId(), err
}

func (o wardenOp) secrets(ctx context.Context) (int, error) {
	reply, err := o.ctl.List(ctx, &api.ListRequest{Kind: api.Kind_KIND_SECRET})
	return len(reply.GetObjects()), err
}

func (o wardenOp) autolock(ctx context.Context) (text []byte, err error) {
	key, err := autolock.NewUnlockKey()
	if err != nil {
		return nil, err
	}
	on, to := true, key.Recipient()
	if _, err := o.ctl.UpdateCluster(ctx, &api.UpdateClusterRequest{Autolock: &on, UnlockRecipient: to[:]}); err != nil {
		return nil, err
	}
	err = key.Text().Use(func(b []byte) error { text = slices.Clone(b); return nil })
	return text, err
}

func (o wardenOp) evict(ctx context.Context, id string) error {
	_, err := o.ctl.RemoveNode(ctx, &api.RemoveNodeRequest{Reference: id, Force: true})
	return err
}

func (o wardenOp) cluster(ctx context.Context) (*api.Cluster, error) {
	reply, err := o.ctl.List(ctx, &api.ListRequest{Kind: api.Kind_KIND_CLUSTER})
	if err != nil {
		return nil, err
	}
	return reply.Objects[0].GetCluster(), nil
}

// rotateRoot replaces the root, and waits until the old root has left.
func (o wardenOp) rotateRoot(ctx context.Context) error {
	if _, err := o.ctl.RotateCA(ctx, &api.RotateCARequest{}); err != nil {
		return err
	}
	return await(ctx, "the old root has left", fleetPeriod, func(ctx context.Context) (bool, error) {
		c, err := o.cluster(ctx)
		return !c.GetRootRotation().UnderWay(), err
	})
}
