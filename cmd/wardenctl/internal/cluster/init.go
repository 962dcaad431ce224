package cluster

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/ca"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/ui"
	"warden/internal/keys/keyio"
	"warden/internal/placing/rootless"
)

func initCommand(c *cli.Run) *cobra.Command {
	var (
		request api.InitRequest
		split   keyio.Flags
		expiry  time.Duration
		beat    time.Duration
		root    = ca.KeyFiles{C: c}
	)
	production := productionInit{c: c, request: &request, split: &split, root: &root}
	announce := func(ctx context.Context, d *cli.Daemon, reply *api.InitReply) {
		unable := isRootless(ctx, d)
		writeInit(c.Stdout, reply, firstToken(ctx, d), unable || request.GetAvailability() == api.Availability_AVAILABILITY_ACTIVE)
		if unable {
			c.Printf("\nThis manager runs no tasks, because %s: services start once a worker has joined.\n", rootless.Why)
		}
	}
	cmd := &cobra.Command{
		Use:   "init",
		Short: "Create a cluster with this node as its first manager",
		Long: `Create a cluster with this node as its first manager.

For a real cluster, use --production. It turns autolock on, creates the hardened zone prod, and makes a backup key. The keys go
into the folder --keep: keep that folder off the cluster. If the command fails or is interrupted, repeat it.

Without --production, the command prints a join token, and with --autolock an unlock key that is stored nowhere. Keep both secret.

Managers run tasks only with --availability active. If this host has several addresses, choose one with --advertise-addr.

# Production
` + productionHelp + `

# This node
If this host has several addresses, --advertise-addr selects the one that other nodes connect to: an interface (eth0), an IP address
of this host or one that is translated to it (NAT), or a host name, which other nodes resolve for each connection.

# Locking managers
--autolock prints an unlock key once and stores it nowhere: a manager that restarts stays locked until it gets this key. Managers
run tasks only with --availability active. The command that is printed for workers contains a join token: keep it secret.

# Splitting keys
` + keyio.Help + `

# Root key
The key of the root CA is in the replicated state, unless --root-out writes it to a file or --root-kms keeps it in an HSM. "swarm
ca" changes that later.

# Network
Tasks and virtual IPs get their addresses from --default-addr-pool. The pool must not contain addresses that nodes or tasks have to
reach outside the cluster. By default, the command chooses a pool that overlaps no route of this host. "swarm update
--addr-pool-add" adds more later.

The traffic between nodes uses two UDP ports: --data-path-port and the next one. Choose another port if a host runs a WireGuard VPN
on 51820.`,
		Example: `  wardenctl swarm init --production --advertise-addr 192.0.2.1
  wardenctl swarm init --autolock --advertise-addr 192.0.2.1:2377
  wardenctl swarm init --cert-expiry 30d --advertise-addr eth0`,
		Args: opt.Takes(0, 0),
		PreRunE: func(cmd *cobra.Command, _ []string) error {
			if root.PassphraseFile != "" && root.RootOut == "" {
				return opt.Usage(cmd, "--passphrase-file needs --root-out")
			}
			if production.on {
				return production.prepare(cmd)
			}
			if cmd.Flags().Changed("keep") {
				return opt.Usage(cmd, "--keep needs --production")
			}
			if err := checkSplit(cmd, &split, request.Autolock, "--autolock"); err != nil {
				return err
			}
			return root.Prepare(cmd)
		},
		RunE: c.With(func(ctx context.Context, d *cli.Daemon, _ []string) error {
			defer root.Wipe()
			request.LeafTtlNs = int64(expiry)
			if len(request.AddressPools) > 0 { // As in Docker, one flag may list several pools.
				request.AddressPools = strings.Split(strings.Join(request.AddressPools, ","), ",")
			}
			request.HeartbeatNs = int64(beat)
			if production.on {
				return production.run(ctx, d)
			}
			if !request.Autolock {
				reply, err := root.Init(ctx, d, &request)
				if err != nil {
					return err
				}
				announce(ctx, d, reply)
				return nil
			}
			// Check that the daemon answers first, because showing a key for a cluster that was
			// never created would confuse the user.
			info, err := d.Info(ctx)
			if err == nil && split.Given() {
				err = canInitWithShares(info)
			}
			if err != nil {
				return err
			}
			var reply *api.InitReply
			return keyChange{
				split: &split,
				send: func(recipient []byte, record *api.KeyShares) (err error) {
					request.UnlockRecipient, request.UnlockShares = recipient, record
					reply, err = root.Init(ctx, d, &request)
					return err
				},
				announce: func(string) { announce(ctx, d, reply) },
			}.run(ctx, c)
		}),
	}
	flags := cmd.Flags()
	flags.StringVar(&request.Advertise, "advertise-addr", "",
		"`ADDRESS` where other nodes reach this manager: an interface, IP address or host name, with an optional :PORT (default: detected)")
	listenFlag(flags, &request.Listen)
	flags.BoolVar(&request.Autolock, "autolock", false, "lock each manager after a restart until it gets the unlock key")
	opt.Var(flags, &expiry, "cert-expiry", "duration", "lifetime of node certificates, such as 12h or 90d (default 90d)", opt.ParseDuration)
	opt.Var(flags, &request.Availability, "availability", "active|pause|drain", "whether this node runs tasks (default drain)",
		opt.ParseAvailability)
	flags.StringArrayVar(&request.AddressPools, "default-addr-pool", nil,
		"`PREFIX` for the addresses of tasks and virtual IPs, such as 10.192.0.0/12 (repeatable; default: detected)")
	flags.Uint32Var(&request.AddressMaskLength, "default-addr-pool-mask-length", 0,
		"prefix `LENGTH` of the blocks that nodes and networks get from the pool (default 26)")
	dataPathFlag(flags, &request.DataPathPort, " (default 51820)")
	heartbeatFlag(flags, &beat, "default 3s")
	production.addFlags(cmd)
	split.Add(flags)
	root.Add(cmd)
	cmd.MarkFlagsMutuallyExclusive("root-out", "root-kms")
	return cmd
}

// canInitWithShares returns the refusals of an init that are known before the shares are printed.
func canInitWithShares(info *api.InfoReply) error {
	if state := info.GetState(); state == "running" || state == "locked" {
		return warden.Hint(warden.Errorf(warden.CodeInitialized, "", "this node belongs to a cluster already"),
			"`wardenctl swarm update --autolock` and `wardenctl swarm unlock-key --rotate` also take --shares")
	}
	return nil
}

// firstTokenWait is how long a new cluster may take for its first change.
const firstTokenWait = 10 * time.Second

// firstToken returns a join token for the first workers of a new cluster. It returns nil if minting
// fails, which does not fail the init.
func firstToken(ctx context.Context, d *cli.Daemon) *api.CreateTokenReply {
	ctx, cancel := context.WithTimeout(ctx, firstTokenWait)
	defer cancel()
	reply, err := d.Control.CreateToken(ctx, &api.CreateTokenRequest{Role: api.Role_ROLE_WORKER})
	if err != nil {
		return nil
	}
	return reply
}

// isRootless reports whether the daemon says that it runs without root.
func isRootless(ctx context.Context, d *cli.Daemon) bool {
	info, _ := d.Info(ctx) // The answer only chooses a message.
	return info.GetExecutor() == rootless.Executor
}

// writeInit prints the result of the init and the next steps. Unless brief is set, it says how to
// run tasks on this node.
func writeInit(w io.Writer, reply *api.InitReply, worker *api.CreateTokenReply, brief bool) {
	fmt.Fprintf(w, "Swarm initialized: current node (%s) is now a manager.\n\n", reply.GetNodeId())
	if worker == nil {
		fmt.Fprintln(w, `To add a worker to this swarm, run "wardenctl swarm join-token worker" and follow the instructions.`)
	} else {
		fmt.Fprintf(w, "To add a worker to this swarm, run the following command on its host (the token is valid for %s):\n\n    %s\n\n",
			ui.Span(warden.TokenTTLDefault), joinCommand(worker))
	}
	fmt.Fprintln(w, `To add a manager to this swarm, run "wardenctl swarm join-token manager" and follow the instructions.`)
	if !brief {
		fmt.Fprintln(w,
			"\nThis manager runs no tasks: services start once a worker has joined. To run tasks on this node too,\n"+
				"where a task that escapes gets every key:\n\n"+
				"    wardenctl node update --availability active self")
	}
}
