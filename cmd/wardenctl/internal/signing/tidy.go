package signing

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/ui"
	"warden/guard"
	"warden/guard/signer"
	"warden/internal/namelist"
)

func TidyCommand(c *cli.Run) *cobra.Command {
	var force bool
	cmd := &cobra.Command{
		Use:   "tidy [flags] ZONE",
		Short: "Remove the unused orders and versions from the charter of a guarded zone",
		Long: `Remove the older orders of services, and the older versions of secrets and configs, unless they are in use. A
manager can start whatever the charter lists, so run this command after a security fix. A service cannot be rolled back to a
removed order.

The command shows what stays, and why. The newest orders, the versions that they pin, and the newest versions always stay. Only
the managers say what else is in use. --force ignores their report, and nodes then stop the tasks that need a removed order or
version.`,
		Example:           "  wardenctl zone tidy pci\n  wardenctl zone tidy --propose tidy.change pci",
		Args:              opt.Takes(1, 1),
		ValidArgsFunction: c.CharterNames,
		RunE: c.With(func(ctx context.Context, d *cli.Daemon, args []string) error {
			z, err := c.CharterOf(args[0])
			if err == nil {
				err = Pull(ctx, c, d, z)
			}
			var used signer.Usage
			if err == nil && !force {
				used, err = z.ReadUsage(ctx, d.Control)
			}
			if err == nil {
				used.KeepProtected, err = keepsProtected(ctx, c, z)
			}
			if err != nil {
				return err
			}
			draft, stays := signer.Tidy(z.Charter(), used)
			if err := printStays(c, stays); err != nil {
				return err
			}
			if draft.Empty() {
				fmt.Fprintln(c.Stderr, "There is nothing to remove.")
				_, err := Sign(ctx, c, d, z, draft)
				return err
			}
			_, removals, err := ReviewDraft(z.Charter(), draft)
			if err != nil {
				return err
			}
			if signed, err := Sign(ctx, c, d, z, draft); !signed {
				return err
			}
			return carryOut(ctx, c, d, z, removals)
		}),
	}
	cmd.Flags().BoolVar(&force, "force", false, "also remove the older orders and versions that are in use")
	c.SignFlags(cmd)
	return cmd
}

// keepsProtected reports whether the zone protects services, and the user has no key of an owner.
// Errors: those of NamedKey.
func keepsProtected(ctx context.Context, c *cli.Run, z *signer.Zone) (bool, error) {
	if len(z.Charter().Rules().GetTaskPolicy().GetProtectedServices()) == 0 {
		return false, nil
	}
	if _, err := NamedKey(ctx, c); err != nil {
		return false, err
	}
	_, err := keyFor(ctx, c, &guard.Review{Before: z.Charter(), Entry: &api.CharterEntry{}, Tally: guard.Tally{Owners: 1}})
	return err != nil, nil
}

func printStays(c *cli.Run, stays []signer.Stay) error {
	var rows []ui.Row
	claimed := 0
	for _, s := range stays {
		if s.Claimed {
			s.Why += ", the managers say"
			claimed++
		}
		rows = append(rows, ui.Row{"Stays": s.Line, "Reason": s.Why})
	}
	err := ui.Table(rows, "Stays", "Reason").Write(c.Stdout, "")
	if claimed > 0 {
		c.Warn("the charter keeps %s that the managers report as in use: repeat the command when the updates have finished, "+
			"or add --force, after which nodes stop the tasks that still need them",
			namelist.Plural(claimed, "older line", "older lines"))
	}
	return err
}
