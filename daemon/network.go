package daemon

import (
	"context"
	"path"
	"time"

	"warden/agent"
)

// Network connects the tasks of the node. The client of the network process implements it (package
// network/plane).
type Network interface {
	agent.Network
	// Remove undoes all changes to the network of this host, and ends the network process.
	Remove(ctx context.Context) error
}

// removeTime is how long the removal of a node's network may take.
const removeTime = time.Minute

// networkClient is the daemon's end of the network process. Its callers hold Daemon.op.
type networkClient struct {
	env
	running Network // nil if the node has no network
	stop    func()  // stops the client
}

// start starts the client of the network process, unless the client is running already. If
// that fails, the node accepts no tasks that need a network.
func (c *networkClient) start(daemon context.Context) {
	start := c.starter()
	if start == nil || c.running != nil {
		return
	}
	// The end of the daemon interrupts the start. After that only c.end stops the client,
	// because a leave or an eviction may still need the client while the daemon stops.
	ctx, cancel := context.WithCancel(context.WithoutCancel(daemon))
	started := context.AfterFunc(daemon, cancel)
	n, err := start(ctx)
	started()
	if err != nil {
		cancel()
		c.logger.Error("cannot connect tasks to networks", "error", err)
		return
	}
	c.running, c.stop = n, cancel
}

// starter returns the function that starts the node's network, or nil. A guarded node never
// falls back to Config.Network, which would believe the managers.
func (c *networkClient) starter() func(context.Context) (Network, error) {
	l := c.node.ledger()
	switch {
	case l == nil:
		return c.cfg.Network
	case c.cfg.GuardedNetwork == nil:
		return nil
	}
	return func(ctx context.Context) (Network, error) { return c.cfg.GuardedNetwork(ctx, l) }
}

// networkSocket exists in the state directory while a network process runs. It stays behind if the
// process is killed.
const networkSocket = "network/socket"

// removeOrphaned removes the network of a node that has lost its identity. The network's
// tunnel key belongs to that node, so the cluster would refuse the key after the next join.
func (c *networkClient) removeOrphaned(daemon context.Context) {
	if c.dir.has(networkSocket) || c.dir.has(unfinishedFile) && c.dir.has(path.Dir(networkSocket)) {
		c.start(daemon)
		c.end(true)
	}
}

// end stops the client of the network process. If remove is set, it also removes Warden's
// network from this host. Otherwise the network keeps working. The caller has stopped the agent.
func (c *networkClient) end(remove bool) {
	n, leave := c.running, c.stop
	c.running, c.stop = nil, nil
	if n == nil {
		return
	}
	defer leave()
	if !remove {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), removeTime)
	defer cancel()
	if err := n.Remove(ctx); err != nil {
		c.logger.Error("failed to remove the network of this node", "error", err)
	}
}
