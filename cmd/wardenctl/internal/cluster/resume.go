package cluster

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/ui"
	"warden/internal/namelist"
)

func resumeCommand(c *cli.Run) *cobra.Command {
	req := &api.ResumeRequest{}
	cmd := &cobra.Command{
		Use:   "resume",
		Short: "End the hold that follows a restore",
		Long: `End the hold that follows a restore, and list the tasks that this affects.

After "warden restore", the cluster is held: tasks keep running, and nodes get no orders and no secrets. If you keep the cluster's
file, run "wardenctl swarm apply --prune FILE". Then approve the nodes, repeat the other changes that the backup lacks, and check the
result with --dry-run. When the hold ends, the nodes stop every task that is newer than the backup, and the cluster starts the tasks
that its services lack.

The command refuses while the managers lack signed changes of a guarded zone, also with --force. A signer brings them back with
"wardenctl zone push".`,
		Example: "  wardenctl swarm resume --dry-run\n  wardenctl swarm resume",
		Args:    opt.Takes(0, 0),
		RunE: c.With(func(ctx context.Context, d *cli.Daemon, _ []string) error {
			reply, err := d.Control.Resume(ctx, req)
			if err != nil {
				return err
			}
			if !reply.Held {
				c.Println("The cluster is not held. There is nothing to resume.")
				return nil
			}
			if err := writeEffects(c, reply); err != nil {
				return err
			}
			c.WarnAll(reply.Warnings)
			if req.DryRun {
				c.Println("Nothing was changed. The cluster is still held.")
			} else {
				c.Println("The cluster is resumed. Add managers with `wardenctl swarm join-token manager`, and take a new backup.")
			}
			return nil
		}),
	}
	cmd.Flags().BoolVar(&req.DryRun, "dry-run", false, "list the tasks that would stop, start or change, and keep the cluster held")
	cmd.Flags().BoolVar(&req.Force, "force", false, "resume even if some nodes are not ready; other nodes take their tasks over")
	cmd.Flags().StringArrayVar(&req.WithoutPush, "without-push", nil,
		"resume even if the guarded `ZONE` needs a \"wardenctl zone push\"; its tasks may stop, or start with old secrets")
	return cmd
}

func writeEffects(c *cli.Run, reply *api.ResumeReply) error {
	if len(reply.Effects) > 0 {
		table := &strings.Builder{}
		fmt.Fprintln(table, "ID\tNAME\tNODE\tEFFECT\tREASON")
		for _, e := range reply.Effects {
			for _, cell := range []string{ui.ShortID(e.TaskId), e.Name, e.Node, e.Effect} {
				fmt.Fprint(table, cmp.Or(ui.Clean(cell), "-"), "\t")
			}
			fmt.Fprintln(table, ui.Clean(e.Reason))
		}
		if err := ui.WriteTable(c.Stdout, table.String(), 0); err != nil {
			return err
		}
		c.Println()
	}
	if reply.Omitted > 0 {
		c.Printf("%s affected.\n", namelist.Plural(int(reply.Omitted), "more task is", "more tasks are"))
	}
	return c.Printf("%s running unchanged.\n", namelist.Plural(int(reply.Unchanged), "task keeps", "tasks keep"))
}
