package daemon

import (
	"context"
	"errors"
	"net"
	"path/filepath"
	"time"

	"warden"
	"warden/autolock"
	"warden/ca"
	"warden/internal/durable"
	"warden/manager"
)

// markNewManager notes that the node is about to become a manager and has no log yet. Call it
// before writing the key file that makes the node a manager.
func markNewManager(dir string) error {
	return writeIdentityFile(dir, newManagerFile, nil)
}

// unmarkNewManager deletes newManagerFile once the manager that uses the sealer s has a log. The
// file stays if the node was demoted meanwhile, because a later promotion may have written it
// again.
func (i *identity) unmarkNewManager(s *autolock.Sealer) error {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.sealer != s {
		return nil
	}
	return durable.RemoveAll(filepath.Join(i.dir, newManagerFile))
}

// portPause is the time between a new manager's attempts to open its port.
const portPause = 2 * time.Second

// startManagerOrWait is like startManager. But if a new manager cannot open its port, the node goes
// on with its tasks and tries again later. A daemon that exited could not receive its demotion. The
// caller holds d.op.
func (d *Daemon) startManagerOrWait() error {
	i, err := d.node.now().identity, d.startManager()
	var failed *net.OpError
	// An unlock reports the error to its caller.
	if !errors.As(err, &failed) || failed.Op != "listen" || !d.dir.has(newManagerFile) || d.node.now().locked != nil {
		d.ports.blocked.set(nil)
		return err
	}
	d.ports.blocked.note(warden.Hint(warden.Wrap("this node cannot start as a manager", err),
		"free the port, and the manager starts by itself; "+
			"or choose another with --listen, or with WARDEN_LISTEN in /etc/warden/environment; "+
			"or run `wardenctl node demote` on a manager"),
		d.logger, "failed to start the manager, and will try again")
	time.AfterFunc(portPause, func() { d.retryManager(i) })
	return nil
}

// retryManager starts the manager of the identity i, if the node still lacks it.
func (d *Daemon) retryManager(i *identity) {
	d.op.Lock()
	defer d.op.Unlock()
	current, m, _ := d.node.parts()
	if id, _ := i.now(); current != i || m != nil || id.Role != ca.RoleManager || d.ctx.Err() != nil {
		return
	}
	if err := d.startManagerOrWait(); err != nil {
		d.fail(warden.Wrap("starting the manager after the promotion", err))
	}
}

// openManager starts the manager on its replicated state. Only a new manager may lack that state.
func (d *Daemon) openManager(i *identity) (*manager.Manager, error) {
	if err := d.dir.checkLog(); err != nil {
		return nil, err
	}
	for _, address := range d.ports.managerAddresses() {
		d.ports.takeFromTasks(address)
	}
	start := func() (*manager.Manager, error) {
		if err := durable.MkdirPrivate(d.dir.file(raftDir)); err != nil {
			return nil, err
		}
		return manager.Start(d.managerConfig(i))
	}
	isNew := d.dir.has(newManagerFile)
	m, err := start()
	if isNew && warden.CodeOf(err) == warden.CodeCorrupt {
		// The node was demoted and promoted again, and crashed before it had removed its earlier
		// state. The key of that state is gone.
		if err := d.dir.removeState(); err != nil {
			return nil, err
		}
		m, err = start()
	}
	return m, d.dir.advise(err)
}

// awaitReady waits up to 30 seconds until the manager is ready, and logs a warning if it is not.
func (d *Daemon) awaitReady(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	for again := true; again; again = warden.Sleep(ctx, 10*time.Millisecond) {
		if _, m, _ := d.node.parts(); m != nil && m.Ready() {
			return
		}
	}
	err := warden.Recode(warden.CodeTimeout, "waiting for the manager to be ready", ctx.Err())
	d.logger.Warn("the manager is not ready yet", "error", err)
}
