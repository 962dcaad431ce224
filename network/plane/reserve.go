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
	return &api.DetachReply{}, api.Error(s.keeper.reserve(portSet(r.GetPorts())))
}

func (s *server) Release(ctx context.Context, r *api.PlanePorts) (*api.DetachReply, error) {
	return &api.DetachReply{}, api.Error(s.keeper.handOver(ctx, portSet(r.GetPorts())))
}

func portSet(all []*api.HostPort) map[port]bool {
	set := map[port]bool{}
	for _, p := range all {
		set[port{p.GetProtocol(), p.GetPort()}] = true
	}
	return set
}

// reserve takes the daemon's ports away from services. It succeeds even if the disk is full.
func (k *keeper) reserve(own map[port]bool) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.ports.programs.reserve(own)
	k.ports.programs.save()
	if k.made == nil || k.isRemoved {
		return nil
	}
	return k.hold()
}

// handOver forgets the programs that had the ports. It changes nothing if one of them still
// listens. It waits for a new census, because root has usually just stopped the program.
func (k *keeper) handOver(ctx context.Context, given map[port]bool) error {
	k.mu.Lock()
	c := k.ports.beginCensus()
	k.mu.Unlock()
	select {
	case <-c.done:
	case <-ctx.Done():
		return warden.Wrap("reading which ports are open", ctx.Err())
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.ports.learn(k.believed())
	k.ports.note(c)
	p := &k.ports.programs
	for at := range given {
		if k.ports.isOwn(at) {
			return warden.Hint(warden.Errorf(warden.CodeInUse, "", "Warden itself uses port %s", at), "publish another port")
		}
	}
	for at, holder := range k.ports.kept() {
		if given[at] && holder == api.PortHolder_PORT_HOLDER_PROGRAM {
			return warden.Hint(warden.Errorf(warden.CodeInUse, "", "a program still listens on port %s", at),
				"stop the program first, and keep it from starting at the next boot; `ss -tulpn` names it")
		}
	}
	p.forget(func(at place, had *program) bool { return given[at.port] && !had.isPresent })
	p.save()
	k.logger.Info("released ports of programs to services", "ports", portList(given))
	var err error
	if k.made != nil && !k.isRemoved {
		err = k.hold()
	}
	return errors.Join(err, warden.Wrap("storing the change", p.unsaved))
}

// watchPrograms looks at the ports on which the programs of the host listen.
func (k *keeper) watchPrograms() {
	k.ports.learn(k.believed())
	k.ports.watch()
}
