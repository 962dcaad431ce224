package nodes

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/ui"
)

func confirmOffCommand(c *cli.Run) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "confirm-off NODE...",
		Short: "Confirm that hosts are off, so that exclusive services move",
		Long: `Confirm that the hosts of down or removed nodes are off. An exclusive service that writes to a share or a bind mount
waits for such a node, because a host that is only cut off still runs its tasks. The command gives these tasks up, and their
replacements start. Only admins can run it.

Warden cannot check your word. If the host still runs, two tasks write to one folder, which can destroy a database. Turn the host
off first, or see in its console that it is off. A stopped daemon, a locked manager and a suspended machine do not count as off.
At a terminal, the command asks first, unless you pass --yes.

The host may start again later. To keep a service from needing this command, give it --exclusive-lease.

# Removed nodes
The host of a removed node also counts as off if "wardenctl status" on that host shows that it is evicted, or once you have run
"wardenctl swarm leave --force" there.

# After a restore
A restored cluster does not know the tasks that were started after the backup. Exclusive services therefore also wait for each
node that has not reported since, and for the host whose place the new manager took. Confirm that host under the new manager's
name. The manager keeps its own tasks. After "warden recover", the same holds for the managers that it has removed.`,
		Example: "  wardenctl node confirm-off worker-2",
		Args:    opt.Takes(1, -1), ValidArgsFunction: c.Names(api.Kind_KIND_NODE),
		RunE: c.With(func(ctx context.Context, d *cli.Daemon, args []string) error {
			if err := askWhetherOff(ctx, c, args); err != nil {
				return err
			}
			return c.Each(args, func(ref string) (string, error) {
				reply, err := d.Control.UpdateNode(ctx, &api.UpdateNodeRequest{Reference: ref, ConfirmOff: true})
				for _, note := range reply.GetNotes() {
					c.Note("%s", note)
				}
				return ref, c.Outcome(reply, err)
			})
		}),
	}
	c.YesFlag(cmd, "do not ask whether the hosts are off")
	return cmd
}

// askWhetherOff asks at a terminal. Errors: CodeDenied unless the answer is yes.
func askWhetherOff(ctx context.Context, c *cli.Run, hosts []string) error {
	defer c.Signing.Deadline.Pause()()
	return c.Confirm(ctx, "If a host still runs, two tasks write to one folder, which can destroy its data.\n"+
		"Have you seen that these hosts are off, or have left the cluster: "+ui.Clean(strings.Join(hosts, ", "))+"?")
}
