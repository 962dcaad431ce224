package plane

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"warden"
	"warden/api"
)

// Reserve names all ports on which the daemon listens. When Reserve returns, the daemon can open
// these ports, and no service answers on them. That lasts until the next call, also while the
// daemon is stopped and after a reboot.
func (c *Client) Reserve(ctx context.Context, ports []*api.HostPort) error {
	return c.call(ctx, func(ctx context.Context) error {
		_, err := c.remote.Reserve(ctx, &api.PlanePorts{Ports: ports})
		return err
	})
}

// Release lets services have the ports that programs of the host had. It works whether the daemon
// runs or not. Errors: CodeInUse if a program or the daemon still has one of the ports;
// CodeUninitialized if the state directory never had a network process; CodeUnsupported if the
// process is too old.
func Release(ctx context.Context, cfg Config, ports []*api.HostPort) error {
	if _, err := os.Stat(filepath.Join(cfg.StateDir, folder)); errors.Is(err, fs.ErrNotExist) {
		return warden.Hint(warden.Errorf(warden.CodeUninitialized, "", "%s is not the state directory of a node", cfg.StateDir),
			"run the command on the node that withholds the port, with the --state-dir of its daemon")
	} else if err != nil {
		return warden.Hint(warden.Recode(warden.CodePermissions, "", err), "run the command as root")
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	// Do not call Start: it would replace a process of another version, which a daemon may still
	// use.
	c, err := newClient(ctx, cfg)
	if err != nil {
		return err
	}
	return c.call(ctx, func(ctx context.Context) error {
		_, err := c.remote.Release(ctx, &api.PlanePorts{Ports: ports})
		return err
	})
}

func (s *server) Reserve(_ context.Context, r *api.PlanePorts) (*api.DetachReply, error) {
	return &api.DetachReply{}, api.Error(s.reconciler.reserve(portSet(r.GetPorts())))
}

func (s *server) Release(ctx context.Context, r *api.PlanePorts) (*api.DetachReply, error) {
	return &api.DetachReply{}, api.Error(s.reconciler.handOver(ctx, portSet(r.GetPorts())))
}

func portSet(all []*api.HostPort) map[port]bool {
	set := map[port]bool{}
	for _, p := range all {
		set[port{p.GetProtocol(), p.GetPort()}] = true
	}
	return set
}

// reserve takes the daemon's ports away from services. It succeeds even if the disk is full.
func (rc *reconciler) reserve(own map[port]bool) error {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	rc.ports.programs.reserve(own)
	rc.ports.programs.save()
	if rc.made == nil || rc.isRemoved {
		return nil
	}
	return rc.hold()
}

// handOver forgets the programs that had the ports. It changes nothing if one of them still
// listens. It waits for a new census, because root has usually just stopped the program.
func (rc *reconciler) handOver(ctx context.Context, given map[port]bool) error {
	rc.mu.Lock()
	c := rc.ports.beginCensus()
	rc.mu.Unlock()
	select {
	case <-c.done:
	case <-ctx.Done():
		return warden.Wrap("reading which ports are open", ctx.Err())
	}
	rc.mu.Lock()
	defer rc.mu.Unlock()
	rc.ports.learn(rc.believed())
	rc.ports.note(c)
	p := &rc.ports.programs
	for at := range given {
		if rc.ports.isOwn(at) {
			return warden.Hint(warden.Errorf(warden.CodeInUse, "", "Warden itself uses port %s", at), "publish another port")
		}
	}
	kept := rc.ports.kept()
	for at := range given {
		holder, isWhole := kept[at]
		if holder == api.PortHolder_PORT_HOLDER_PROGRAM || (!isWhole && rc.ports.isKeptOverIPv6(at)) {
			return warden.Hint(warden.Errorf(warden.CodeInUse, "", "a program still listens on port %s", at),
				"stop the program first, and keep it from starting at the next boot; `ss -tulpn` names it")
		}
	}
	p.forget(func(at place, had *program) bool { return given[at.port] && !had.isPresent })
	p.save()
	rc.logger.Info("released ports of programs to services", "ports", portList(given))
	var err error
	if rc.made != nil && !rc.isRemoved {
		err = rc.hold()
	}
	return errors.Join(err, warden.Wrap("storing the change", p.unsaved))
}

// watchPrograms looks at the ports on which the programs of the host listen.
func (rc *reconciler) watchPrograms() {
	rc.ports.learn(rc.believed())
	rc.ports.watch()
}
