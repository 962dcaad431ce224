package signing

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"warden"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/ui"
	"warden/guard"
	"warden/guard/signer"
	"warden/internal/typed"
)

// zonePush holds the flags of "zone push".
type zonePush struct {
	replace, dryRun bool
	scale           map[string]uint64
}

func PushCommand(c *cli.Run) *cobra.Command {
	o := &zonePush{scale: map[string]uint64{}}
	var scales []string
	cmd := &cobra.Command{
		Use:   "push [flags] ZONE",
		Short: "Make the cluster match the guard folder",
		Long: `Upload the charter of a guarded zone, and make the cluster match it. Use the command after an interrupted change, after
a restore, and for a new cluster. It needs no signing key. It also pulls the managers' newer entries, and stores --guard-dir in
the context.

The command first shows what it will change. If standard input is a terminal, it then asks, unless you pass --yes. It does not
wait for tasks.

The command creates the listed networks, secrets, configs and services. It removes each network, secret, config and service of the
zone that the charter does not list. Each service gets its newest order, unless that order was rolled back. Existing services keep
their number of replicas.

After a restore, a global job runs again. Update the folder before you use --replace.

# After a restore, or in a new cluster
A charter does not record scaling, automatic rollbacks, or the end of a job. After a restore, the command asks the nodes what they
run. After a restore and in a zone without nodes, a replicated job gets 0 replicas, so that it does not run again. --scale
overrides these choices. A global job has no replicas, so it runs again. The command warns of such a job, and of each service
whose past it cannot know.

If the zone has no nodes yet, a service that the command creates gets no new volumes. Its tasks wait until you confirm the volumes
that the nodes bring along, with "wardenctl volume confirm", or until you run "wardenctl service accept-empty".

# Replacing the charter
Update the folder before you use --replace, because an outdated folder puts the old charter back on the managers.`,
		Example: "  wardenctl zone push --dry-run pci\n  wardenctl zone push pci\n" +
			"  wardenctl --context new --guard-dir ./charters zone push --scale worker=0 pci",
		Args: func(cmd *cobra.Command, args []string) error {
			for _, text := range scales {
				name, number, _ := strings.Cut(text, "=")
				n, err := typed.Count[uint32](number)
				if err != nil {
					return opt.Usage(cmd, "--scale needs SERVICE=REPLICAS, such as web=0")
				}
				o.scale[name] = uint64(n)
			}
			return opt.Takes(1, 1)(cmd, args)
		},
		ValidArgsFunction: c.CharterNames,
		RunE:              c.Reading(func(ctx context.Context, d *cli.Daemon, args []string) error { return o.run(ctx, c, d, args[0]) }),
	}
	cmd.Flags().BoolVar(&o.replace, "replace", false, "replace the managers' charter with one that \"wardenctl zone guard --replace\" has made")
	cmd.Flags().BoolVar(&o.dryRun, "dry-run", false, "show what would change, and leave the cluster as it is")
	cmd.Flags().StringArrayVar(&scales, "scale", nil, "give a service this number of replicas, as `SERVICE=REPLICAS`")
	c.YesFlag(cmd, "make the changes without asking")
	return cmd
}

func (o *zonePush) run(ctx context.Context, c *cli.Run, d *cli.Daemon, zone string) error {
	z, err := c.CharterOf(zone)
	if err != nil {
		return err
	}
	cluster, err := d.ClusterBasics(ctx)
	if err != nil {
		return err
	}
	// An outdated folder must not undo the changes of other signers.
	if !o.replace {
		if err := Pull(ctx, c, d, z); err != nil && cli.Code(err) != warden.CodeNotFound {
			return err
		}
	}
	WarnOfPools(c, cluster, z.Charter().Rules().AddressPools)
	opts := signer.PlanOptions{Held: cluster.GetRestore().GetHeld(), Scale: o.scale}
	for replace := o.replace; ; replace = false {
		plan, err := z.Plan(ctx, d.Control, opts)
		if err != nil {
			return err
		}
		if err := o.agree(ctx, c, zone, plan); err != nil || o.dryRun {
			return err
		}
		planned := z.Charter().Pin()
		if err := z.Push(ctx, d.Control, replace); err != nil {
			return err
		}
		if err := Pull(ctx, c, d, z); err != nil {
			return err
		}
		if z.Charter().Pin() != planned { // Another signer has added an entry meanwhile.
			continue
		}
		if c.Signing.Dir != "" {
			RememberSigner(ctx, c, d)
		}
		return reportApplied(c, z, plan.Apply(ctx, printApplied(c)), opts.Held)
	}
}

// agree shows a plan, and asks whether to carry it out. The plan goes to standard output in a dry
// run, and otherwise to standard error.
func (o *zonePush) agree(ctx context.Context, c *cli.Run, zone string, plan *signer.Plan) error {
	out, text := c.Stderr, "Zone "+zone+" needs no change.\n"
	if o.dryRun {
		out = c.Stdout
	}
	if len(plan.Changes) > 0 {
		text = "Changes of zone " + zone + ":\n"
	}
	for _, change := range plan.Changes {
		text += "  " + ui.Clean(change) + "\n"
	}
	if _, err := io.WriteString(out, text); err != nil {
		return ui.WriteFailed(err)
	}
	c.WarnAll(plan.Warnings)
	switch {
	case len(plan.Changes) == 0:
		return nil
	case o.dryRun:
		_, err := fmt.Fprintln(out, "Nothing was changed.")
		return ui.WriteFailed(err)
	}
	return c.Confirm(ctx, "Make these changes?")
}

// carryOut makes the ordinary calls for one pushed entry.
func carryOut(ctx context.Context, c *cli.Run, d *cli.Daemon, z *signer.Zone, only *guard.Review) error {
	return reportApplied(c, z, z.Apply(ctx, d.Control, only, printApplied(c)), false)
}

// printApplied returns a function that prints a change, and each warning only once.
func printApplied(c *cli.Run) func(what string, warnings []string) {
	warned := map[string]bool{}
	return func(what string, warnings []string) {
		c.Println(ui.Clean(what))
		for _, w := range warnings {
			if !warned[w] {
				c.Warn("%s", w)
			}
			warned[w] = true
		}
	}
}

// reportApplied returns the errors of the calls, or says what to do next.
func reportApplied(c *cli.Run, z *signer.Zone, failed []error, held bool) error {
	if len(failed) > 0 {
		err := warden.Errorf(warden.CodeConflict, "", "the cluster does not match the charter of zone %s yet", z.Name())
		return ui.Join(append(failed, warden.Hint(err, "fix the errors above, and run `wardenctl zone push "+z.Name()+"`"))...)
	}
	when := ""
	if held {
		when = "After `wardenctl swarm resume`, "
	}
	fmt.Fprintf(c.Stderr, "The managers report that they have stored entry %d. %s`wardenctl zone verify %s` shows what the nodes have.\n",
		z.Charter().Length(), when, z.Name())
	return nil
}
