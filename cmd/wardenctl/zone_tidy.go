package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"warden/guard/signer"
)

func zoneTidyCommand(c *cli) *cobra.Command {
	var force bool
	cmd := &cobra.Command{
		Use:   "tidy [flags] ZONE",
		Short: "Remove the unused orders and versions from the charter of a guarded zone",
		Long: `Remove the older orders of services, and the older versions of secrets and configs, unless they are in use. A manager can start whatever the
charter lists, so run this command after a security fix. A service cannot be rolled back to a removed order.

The command shows what stays, and why. The newest orders, the versions that they pin, and the newest versions always stay. Only the managers say what
else is in use. --force ignores their report, and nodes then stop the tasks that need a removed order or version.`,
		Example:           "  wardenctl zone tidy pci\n  wardenctl zone tidy --propose tidy.change pci",
		Args:              takes(1, 1),
		ValidArgsFunction: c.charterNames,
		RunE: c.with(func(ctx context.Context, d *daemon, args []string) error {
			z, err := c.charterOf(args[0])
			if err == nil {
				err = c.pull(ctx, d, z)
			}
			var used signer.Usage
			if err == nil && !force {
				used, err = z.ReadUsage(ctx, d.control)
			}
			if err != nil {
				return err
			}
			draft, stays := signer.Tidy(z.Charter(), used)
			if err := c.printStays(stays); err != nil {
				return err
			}
			if draft.Empty() {
				fmt.Fprintln(c.stderr, "There is nothing to remove.")
				_, err := c.sign(ctx, d, z, draft)
				return err
			}
			_, removals, err := reviewDraft(z.Charter(), draft)
			if err != nil {
				return err
			}
			if signed, err := c.sign(ctx, d, z, draft); !signed {
				return err
			}
			return c.carryOut(ctx, d, z, removals)
		}),
	}
	cmd.Flags().BoolVar(&force, "force", false, "also remove the older orders and versions that are in use")
	c.signFlags(cmd)
	return cmd
}

func (c *cli) printStays(stays []signer.Stay) error {
	var rows []row
	claimed := 0
	for _, s := range stays {
		if s.Claimed {
			s.Why += ", the managers say"
			claimed++
		}
		rows = append(rows, row{"Stays": s.Line, "Reason": s.Why})
	}
	columns := []string{"Stays", "Reason"}
	err := listing{fields: columns, shown: columns, rows: rowsOf(rows)}.write(c.stdout, "")
	if claimed > 0 {
		c.warn("the charter keeps %s that the managers report as in use: repeat the command when the updates have finished, or add --force", plural(claimed, "older line", "older lines"))
	}
	return err
}
