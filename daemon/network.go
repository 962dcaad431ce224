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

// startNetwork starts the client of the network process, unless the client is running already. If
// that fails, the node accepts no tasks that need a network. The caller holds d.op, unless the
// socket is not served yet.
func (d *Daemon) startNetwork() {
	d.mu.Lock()
	there := d.network != nil
	d.mu.Unlock()
	start := d.networkStarter()
	if start == nil || there {
		return
	}
	// The end of the daemon interrupts the start. After that only endNetwork stops the client,
	// because a leave or an eviction may still need the client while the daemon stops.
	ctx, cancel := context.WithCancel(context.WithoutCancel(d.ctx))
	started := context.AfterFunc(d.ctx, cancel)
	n, err := start(ctx)
	started()
	if err != nil {
		cancel()
		d.logger.Error("cannot connect tasks to networks", "error", err)
		return
	}
	d.set(func() { d.network, d.leaveNetwork = n, cancel })
}

// networkStarter returns the function that starts the node's network, or nil. A guarded node never
// falls back to Config.Network, which would believe the managers.
func (d *Daemon) networkStarter() func(context.Context) (Network, error) {
	l := d.ledger()
	switch {
	case l == nil:
		return d.cfg.Network
	case d.cfg.GuardedNetwork == nil:
		return nil
	}
	return func(ctx context.Context) (Network, error) { return d.cfg.GuardedNetwork(ctx, l) }
}

// networkSocket exists in the state directory while a network process runs. It stays behind if the
// process is killed.
const networkSocket = "network/socket"

// removeOrphanedNetwork removes the network of a node that has lost its identity. The network's
// tunnel key belongs to that node, so the cluster would refuse the key after the next join.
func (d *Daemon) removeOrphanedNetwork() {
	if d.dir.has(networkSocket) || d.dir.has(unfinishedFile) && d.dir.has(path.Dir(networkSocket)) {
		d.startNetwork()
		d.endNetwork(true)
	}
}

// endNetwork stops the client of the network process. If remove is set, it also removes Warden's
// network from this host. Otherwise the network keeps working. The caller holds d.op and has
// stopped the agent.
func (d *Daemon) endNetwork(remove bool) {
	d.mu.Lock()
	n, leave := d.network, d.leaveNetwork
	d.network, d.leaveNetwork = nil, nil
	d.mu.Unlock()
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
		d.logger.Error("failed to remove the network of this node", "error", err)
	}
}
