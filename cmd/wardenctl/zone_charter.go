package main

import (
	"fmt"

	"github.com/spf13/cobra"
)

func zoneCharterCommand(c *cli) *cobra.Command {
	var quiet, log bool
	cmd := &cobra.Command{
		Use:   "charter [flags] ZONE",
		Short: "Show what is valid in a guarded zone",
		Long: `Show the newest pin of a guarded zone, its rules, and the networks, secrets, configs and orders that its charter lists. An order is one signed spec
of a service. Secrets that are sealed to an old zone key are marked. The command reads only the guard folder, and needs no cluster.`,
		Example:           "  wardenctl zone charter pci\n  wardenctl zone charter -q pci\n  wardenctl zone charter --log pci",
		Args:              takes(1, 1),
		ValidArgsFunction: c.charterNames,
		RunE: func(_ *cobra.Command, args []string) error {
			switch z, err := c.charterOf(args[0]); {
			case err != nil:
				return err
			case quiet:
				fmt.Fprintln(c.stdout, z.Charter().Pin())
			case log:
				fmt.Fprint(c.stdout, z.Log())
			default:
				fmt.Fprint(c.stdout, z.Describe())
				c.warnOfCharter(z, z.Charter())
			}
			return nil
		},
	}
	cmd.Flags().BoolVarP(&quiet, "quiet", "q", false, "print only the newest pin")
	cmd.Flags().BoolVar(&log, "log", false, "show who has signed what, oldest entry first")
	cmd.MarkFlagsMutuallyExclusive("quiet", "log")
	return cmd
}
