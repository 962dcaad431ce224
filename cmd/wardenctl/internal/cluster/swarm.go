// Package cluster has the commands "swarm", "status" and "events": founding, joining and unlocking
// a cluster, its settings, and its health.
package cluster

import (
	"context"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/ca"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/clusterfile"
	"warden/cmd/wardenctl/internal/clusterplan"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/settings"
	"warden/internal/keys/keyio"
)

func Command(c *cli.Run) *cobra.Command {
	return opt.Group("swarm", "Manage the cluster",
		"  wardenctl swarm init --advertise-addr 192.0.2.1:2377\n  wardenctl swarm join-token worker",
		initCommand(c), swarmJoinCommand(c), joinTokenCommand(c), tokenCommand(c), unlockCommand(c), unlockKeyCommand(c), updateCommand(c),
		rotateDEKCommand(c), ca.Command(c), reconnectCommand(c), printReconnectCommand(c), guardCommand(c), resetTimeCommand(c),
		resumeCommand(c),
		releaseBrakeCommand(c), leaveCommand(c), StatusCommand(c), clusterfile.ExportCommand(c), clusterplan.ApplyCommand(c))
}

func updateCommand(c *cli.Run) *cobra.Command {
	var (
		split   keyio.Flags
		request = &api.UpdateClusterRequest{}
	)
	cmd := &cobra.Command{
		Use:   "update",
		Short: "Change the settings of the cluster",
		Long: `Change the settings of the cluster. After a change of --cert-expiry all nodes renew their certificates within a minute.

--autolock=true prints a new unlock key once. Keep it: a manager that restarts stays locked until it gets this key.
With --autolock=false, managers store their keys unencrypted.

# Locking managers
--autolock=true creates an unlock key and prints it once. A manager that restarts then stays locked until it gets this key, and its disk cannot
be read without it. ` + rotationReach + `

# Splitting keys
` + keyio.Help + `

# Locking managers
--autolock=false turns the lock off: managers store their keys unencrypted.

--auto-unlock allow lets each manager that runs with "warden run --seal tpm" or with --unlock-program unlock itself. The
unlock key still opens every manager. --auto-unlock forbid ends that, and gives every manager a new DEK and node key. Turning
autolock off forbids it, too.

# Splitting keys
--unlock-shares required refuses every change that would replace the shares of the unlock key with a whole key, or turn autolock
off. --unlock-shares optional allows such changes, and ends the note of "wardenctl status" about one that was made.

# Network
--addr-pool-add gives the cluster more addresses for tasks and virtual IPs. Existing addresses stay.

# Audit log
--audit-retention says how long the audit log keeps a record, from 7d to 3660d. Only time during which the cluster has a leader
counts, so a jump of the clock prunes nothing. After you shorten the retention, the older records are removed within minutes: export
them first.

# Network
--data-path-port moves the traffic between nodes to this UDP port and the next one. Open both ports in all firewalls first. Open
connections continue: each node creates a new tunnel key on a new port, and keeps its old port until its peers have reached the new
one.

# Identity
--trust-domain sets the DOMAIN in the SPIFFE IDs of tasks. Set it before the first service gets an identity. Later the domain can
change only while no service or task has an identity, and the change discards the workload CA.

--identity-ttl sets the lifetime of the tasks' SVIDs, from 10m to 30d. An SVID is renewed after a third of its lifetime, so tasks
can do without managers for the other two thirds.

--identity-issuer sets the URL at which clouds find the keys for the tasks' tokens; see "wardenctl identity publish". Each token names
this URL as its issuer. An empty URL restores the default, which is https:// and the trust domain.

# Nodes
--dispatcher-heartbeat says how fast a silent node counts as down: after four periods, which is 12s in a new cluster. The period is
from 1s to 1h.

# Tasks
--default-quota sets the limits of each zone that has none of its own; see "wardenctl zone update --quota". The secrets and configs
without zones count as one further zone. A new cluster has tasks=250000,stored=1g, and an upgraded cluster has none.

--placement-strategy says which node gets a task where several fit, for services that choose no strategy themselves: "spread" takes
the one with the fewest tasks of the service, "binpack" the one with the most tasks, so that others stay empty, and "random" any.
Tasks that run stay where they are.`,
		Example: "  wardenctl swarm update --cert-expiry 30d\n  wardenctl swarm update --autolock=true",
		Args:    opt.Takes(0, 0),
		PreRunE: func(cmd *cobra.Command, _ []string) error {
			return checkSplit(cmd, &split, request.GetAutolock(), "--autolock")
		},
	}
	cmd.RunE = c.With(func(ctx context.Context, d *cli.Daemon, _ []string) error {
		if request.TrustDomain == "" && cmd.Flags().Changed("trust-domain") {
			return opt.Usage(cmd, "--trust-domain is empty")
		}
		if request.Autolock != nil {
			return updateAutolock(ctx, c, d, request, *request.Autolock, &split)
		}
		if proto.Size(request) == 0 {
			return warden.Hint(warden.Errorf(warden.CodeUsage, "", "nothing to change"),
				"give --cert-expiry, --autolock, --auto-unlock, --addr-pool-add, --audit-retention, --data-path-port, --default-quota, "+
					"--dispatcher-heartbeat, --placement-strategy, --trust-domain, --identity-ttl, --identity-issuer or --unlock-shares")
		}
		if err := c.Outcome(d.Control.UpdateCluster(ctx, request)); err != nil {
			return err
		}
		c.Println("Swarm updated.")
		if request.AutoUnlock != nil {
			return afterAutoUnlock(ctx, c, d, *request.AutoUnlock)
		}
		return nil
	})
	settings.Cluster.Flags(cmd.Flags(), request)
	split.Add(cmd.Flags())
	cmd.Flags().StringArrayVar(&request.AddressPoolsAdd, "addr-pool-add", nil,
		"`PREFIX` for more addresses of tasks and virtual IPs, such as 10.64.0.0/12 (repeatable)")
	return cmd
}

// heartbeatFlag declares --dispatcher-heartbeat. The help ends with the remark.
func heartbeatFlag(flags *pflag.FlagSet, period *time.Duration, remark string) {
	opt.Var(flags, period, "dispatcher-heartbeat", "duration", "period of the heartbeat; a node is down after four periods ("+remark+")",
		opt.ParseDuration)
}

func releaseBrakeCommand(c *cli.Run) *cobra.Command {
	return &cobra.Command{
		Use:   "release-brake",
		Short: "Replace the tasks of nodes that fell silent together",
		Long: `If many nodes fall silent together, the managers suspect the network or an overload. They delay replacing
these nodes' tasks, and "wardenctl status" says that the brake is on.

Run this command if you know that the hosts are down. It starts replacements for the tasks of all nodes that are silent now, in
all zones. Each old task is given up once its replacement is ready. To replace the tasks of only one node, drain that node
instead.`,
		Example: "  wardenctl swarm release-brake",
		Args:    opt.Takes(0, 0),
		RunE: c.With(func(ctx context.Context, d *cli.Daemon, _ []string) error {
			if err := c.Outcome(d.Control.UpdateCluster(ctx, &api.UpdateClusterRequest{ReleaseBrake: true})); err != nil {
				return err
			}
			c.Println("The brake is off.")
			return nil
		}),
	}
}
