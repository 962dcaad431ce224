package main

import (
	"context"
	"fmt"
	"io"
	"net/netip"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"syscall"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"warden"
	"warden/api"
	"warden/cmd/warden/internal/devnet"
	"warden/internal/namelist"
	"warden/internal/shellword"
)

// devOptions holds the flags of `warden dev`.
type devOptions struct {
	managers, workers int
	dir               string
	loopback          bool
}

func (o *devOptions) add(f *pflag.FlagSet) {
	f.IntVar(&o.managers, "managers", 1, "number of managers")
	f.IntVar(&o.workers, "workers", 2, "number of workers")
	f.StringVar(&o.dir, "dir", "", "directory for state, sockets and logs (default: a temporary one, removed at the end)")
	f.BoolVar(&o.loopback, "loopback", false, "run all nodes in this host's network, on addresses of 127.0.0.0/8; "+
		"tasks then get no networks and no published ports")
}

func devCommand() *cobra.Command {
	var o devOptions
	cmd := &cobra.Command{
		Use:   "dev",
		Short: "Run a whole cluster of separate daemons on this host",
		Long: `Run a whole cluster of separate daemons on this host, until Ctrl-C. It needs root to run tasks.

Each daemon is a separate process with its own state directory, socket, network namespace and address. This host reaches a
published port at the address of any node. Nodes and tasks reach other hosts over TCP only. They can also use this host's name servers and proxy.
For other programs on this host's 127.0.0.1, such as a registry, use --loopback.

On Ctrl-C, or if this command is killed, all nodes leave the cluster, which ends their tasks. A temporary directory is then removed.`,
		Example: `  warden dev
  warden dev --managers 3 --workers 3 --dir /tmp/dev`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if o.managers < 1 || o.managers > 7 || o.workers < 0 || o.workers > 50 {
				return warden.Errorf(warden.CodeUsage, "reading the flags", "--managers takes 1 to 7, --workers 0 to 50")
			}
			if os.Geteuid() != 0 {
				return warden.Hint(warden.Errorf(warden.CodePermissions, "running the cluster", "its nodes need root to run tasks"),
					"run the command as root")
			}
			return runDevChild(cmd)
		},
	}
	o.add(cmd.Flags())
	return cmd
}

// devChild is the hidden command that does the work of `warden dev`. It is a second process, so
// that it can take the cluster down after `warden dev` was killed.
const devChild = "internal-dev"

func devChildCommand() *cobra.Command {
	var o devOptions
	cmd := &cobra.Command{Use: devChild, Hidden: true, Args: cobra.NoArgs, RunE: func(cmd *cobra.Command, _ []string) error {
		// The reader of the output may end first. A failed write must not kill the child.
		signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
		return o.run(cmd.Context(), cmd.OutOrStdout())
	}}
	o.add(cmd.Flags())
	return cmd
}

// exitCode is the error of a child process that has printed its own error.
type exitCode int

func (c exitCode) Error() string { return fmt.Sprint("exit code ", int(c)) }

// runDevChild runs the child with the flags of cmd. The child gets SIGTERM when the context or
// this process ends.
func runDevChild(cmd *cobra.Command) error {
	const op = "running the cluster"
	self, err := os.Executable()
	if err != nil {
		return warden.Recode(warden.CodeInternal, op, err)
	}
	child := exec.CommandContext(cmd.Context(), self, devChild)
	cmd.Flags().Visit(func(f *pflag.Flag) { child.Args = append(child.Args, "--"+f.Name+"="+f.Value.String()) })
	child.Stdout, child.Stderr = cmd.OutOrStdout(), cmd.ErrOrStderr()
	child.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Pdeathsig: syscall.SIGTERM}
	child.Cancel = func() error { return child.Process.Signal(syscall.SIGTERM) }
	runtime.LockOSThread() // The kernel sends Pdeathsig when the starting thread ends.
	defer runtime.UnlockOSThread()
	err = child.Run()
	switch code := child.ProcessState.ExitCode(); {
	case code == 0:
		return nil
	case code > 0:
		return exitCode(code)
	}
	return warden.Recode(warden.CodeInternal, op, err)
}

// run runs the cluster until ctx ends.
func (o devOptions) run(ctx context.Context, out io.Writer) (err error) {
	if o.dir == "" {
		if o.dir, err = os.MkdirTemp("", "warden-dev-"); err != nil {
			return warden.Recode(warden.CodeInternal, "creating the directory", err)
		}
		defer os.RemoveAll(o.dir)
	} else if o.dir, err = filepath.Abs(o.dir); err != nil {
		return warden.Recode(warden.CodeInvalid, "reading --dir", err)
	}
	network := o.network(out)
	if network != nil {
		defer network.Close()
	}
	var nodes []*devNode
	defer func() {
		fmt.Fprintln(out, "stopping")
		var stopping sync.WaitGroup
		for _, n := range nodes {
			stopping.Go(n.stop)
		}
		stopping.Wait()
	}()
	for i := range o.managers + o.workers {
		n := o.node(i, network)
		if err := n.start(); err != nil {
			return err
		}
		nodes = append(nodes, n)
	}
	for _, n := range nodes {
		if err := n.awaitSocket(ctx); err != nil {
			return err
		}
	}
	if _, err := api.NewLocalClient(nodes[0].conn).Init(ctx, &api.InitRequest{}); err != nil {
		return api.FromError(err)
	}
	if err := joinAll(ctx, nodes, o.managers); err != nil {
		return err
	}
	fmt.Fprintf(out, "cluster of %s and %s is up; talk to it with\n\n",
		namelist.Plural(o.managers, "manager", "managers"), namelist.Plural(o.workers, "worker", "workers"))
	fmt.Fprintf(out, "  export WARDEN_HOST=%s\n  wardenctl status\n\n", shellword.Quote("unix://"+nodes[0].socket))
	for _, n := range nodes {
		fmt.Fprintf(out, "%-10s  pid %-7d  %s  log %s  address %s\n", n.name, n.cmd.Process.Pid, n.socket, n.log, n.address.Addr())
	}
	if network != nil {
		fmt.Fprintf(out, "\nPublished ports answer at the address of each node, not at localhost. For port 80:\n\n  curl http://%s:80\n",
			nodes[0].address.Addr())
	}
	fmt.Fprintln(out, "\nCtrl-C ends it.")
	<-ctx.Done()
	return nil
}

// network returns the namespaces of the nodes, or nil if the nodes share the host's loopback.
func (o devOptions) network(out io.Writer) *devnet.Network {
	if o.loopback {
		return nil
	}
	// Without the file, nodes have no name servers.
	resolvConf, _ := os.ReadFile("/etc/resolv.conf")
	var settings []string
	for _, name := range []string{"HTTPS_PROXY", "HTTP_PROXY", "WARDEN_REGISTRY_MIRROR"} {
		settings = append(settings, os.Getenv(name), os.Getenv(strings.ToLower(name)))
	}
	network, err := devnet.New(o.managers+o.workers, devnet.NameServers(string(resolvConf)), devnet.LoopbackPorts(settings...))
	if err != nil {
		fmt.Fprintf(out, "warning: %v. The nodes share this host's network instead, so tasks get no networks and no published ports\n", err)
	}
	return network
}

// node describes the node with this number. The managers come first.
func (o devOptions) node(i int, network *devnet.Network) *devNode {
	name := fmt.Sprint("manager-", i+1)
	if i >= o.managers {
		name = fmt.Sprint("worker-", i-o.managers+1)
	}
	dir := filepath.Join(o.dir, name)
	onLoopback := netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, byte(11 + i)}), 2377)
	n := &devNode{name: name, dir: dir, socket: filepath.Join(dir, "warden.sock"), log: filepath.Join(dir, "log"),
		address: onLoopback, inNetwork: func(f func() error) error { return f() }}
	if network != nil {
		n.address = netip.AddrPortFrom(network.Address(i), onLoopback.Port())
		n.inNetwork = func(f func() error) error { return network.Do(i, f) }
		// Scripts may dial a manager on the loopback. The cluster itself does not need that port.
		_ = network.Forward(onLoopback, n.address)
	}
	return n
}

// joinAll joins the remaining managers and then the workers, one node at a time. It creates one
// token for each role.
func joinAll(ctx context.Context, nodes []*devNode, managers int) error {
	control := api.NewControlClient(nodes[0].conn)
	join := func(n *devNode, token string) error {
		_, err := api.NewLocalClient(n.conn).Join(ctx, &api.LocalJoinRequest{Token: token, Addresses: []string{nodes[0].address.String()}})
		return warden.Wrap("joining "+n.name, api.FromError(err))
	}
	for _, role := range []struct {
		role  api.Role
		nodes []*devNode
	}{{api.Role_ROLE_MANAGER, nodes[1:managers]}, {api.Role_ROLE_WORKER, nodes[managers:]}} {
		if len(role.nodes) == 0 {
			continue
		}
		token, err := control.CreateToken(ctx, &api.CreateTokenRequest{Role: role.role, UsesMax: uint64(len(role.nodes))})
		if err != nil {
			return api.FromError(err)
		}
		for _, n := range role.nodes {
			if err := join(n, token.Token); err != nil {
				return err
			}
		}
	}
	return nil
}
