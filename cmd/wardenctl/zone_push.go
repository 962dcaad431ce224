package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/guard"
	"warden/guard/signer"
)

// zonePush holds the flags of "zone push".
type zonePush struct {
	replace, dryRun bool
	scale           map[string]uint64
}

func zonePushCommand(c *cli) *cobra.Command {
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

A charter does not record scaling, automatic rollbacks, or the end of a job. After a restore, the command asks the nodes what they
run. After a restore and in a zone without nodes, a replicated job gets 0 replicas, so that it does not run again. --scale
overrides these choices. A global job has no replicas, so it runs again. The command warns of such a job, and of each service
whose past it cannot know.

If the zone has no nodes yet, a service that the command creates gets no new volumes. Its tasks wait until you confirm the volumes
that the nodes bring along, with "wardenctl volume confirm", or until you run "wardenctl service accept-empty".

Update the folder before you use --replace, because an outdated folder puts the old charter back on the managers.`,
		Example: "  wardenctl zone push --dry-run pci\n  wardenctl zone push pci\n" +
			"  wardenctl --context new --guard-dir ./charters zone push --scale worker=0 pci",
		Args: func(cmd *cobra.Command, args []string) error {
			for _, text := range scales {
				name, number, _ := strings.Cut(text, "=")
				n, err := strconv.ParseUint(number, 10, 32)
				if err != nil {
					return usage(cmd, "--scale needs SERVICE=REPLICAS, such as web=0")
				}
				o.scale[name] = n
			}
			return takes(1, 1)(cmd, args)
		},
		ValidArgsFunction: c.charterNames,
		RunE:              c.reading(func(ctx context.Context, d *daemon, args []string) error { return o.run(ctx, c, d, args[0]) }),
	}
	cmd.Flags().BoolVar(&o.replace, "replace", false, "replace the managers' charter with one that \"wardenctl zone guard --replace\" has made")
	cmd.Flags().BoolVar(&o.dryRun, "dry-run", false, "show what would change, and leave the cluster as it is")
	cmd.Flags().StringArrayVar(&scales, "scale", nil, "give a service this number of replicas, as `SERVICE=REPLICAS`")
	c.yesFlag(cmd, "make the changes without asking")
	return cmd
}

func (o *zonePush) run(ctx context.Context, c *cli, d *daemon, zone string) error {
	z, err := c.charterOf(zone)
	if err != nil {
		return err
	}
	if err := d.needs(ctx, warden.GuardVersion, "zone push"); err != nil {
		return err
	}
	cluster, err := d.clusterBasics(ctx)
	if err != nil {
		return err
	}
	// An outdated folder must not undo the changes of other signers.
	if !o.replace {
		if err := c.pull(ctx, d, z); err != nil && warden.CodeOf(api.FromError(err)) != warden.CodeNotFound {
			return err
		}
	}
	c.warnOfPools(cluster, z.Charter().Rules().AddressPools)
	keeps := func(service string) bool { return z.Charter().Orders(service)[0].Spec.GetTask().KeepsVolumes() }
	if slices.ContainsFunc(z.Charter().Services(), keeps) && cluster.ApplyVersion < warden.LostVolumesVersion {
		c.warn("not all managers are upgraded, so a new task may start with an empty volume: " +
			"record each node's volumes with `wardenctl volume create --node NODE NAME` first")
	}
	opts := signer.PlanOptions{Held: cluster.GetRestore().GetHeld(), Scale: o.scale}
	for replace := o.replace; ; replace = false {
		plan, err := z.Plan(ctx, d.control, opts)
		if err != nil {
			return err
		}
		if err := o.agree(ctx, c, zone, plan); err != nil || o.dryRun {
			return err
		}
		planned := z.Charter().Pin()
		if err := z.Push(ctx, d.control, replace); err != nil {
			return err
		}
		if err := c.pull(ctx, d, z); err != nil {
			return err
		}
		if z.Charter().Pin() != planned { // Another signer has added an entry meanwhile.
			continue
		}
		if c.signing.dir != "" {
			c.rememberSigner(ctx, d)
		}
		return c.reportApplied(z, plan.Apply(ctx, c.printApplied()), opts.Held)
	}
}

// agree shows a plan, and asks whether to carry it out. The plan goes to standard output in a dry
// run, and otherwise to standard error.
func (o *zonePush) agree(ctx context.Context, c *cli, zone string, plan *signer.Plan) error {
	out, text := c.stderr, "Zone "+zone+" needs no change.\n"
	if o.dryRun {
		out = c.stdout
	}
	if len(plan.Changes) > 0 {
		text = "Changes of zone " + zone + ":\n"
	}
	for _, change := range plan.Changes {
		text += "  " + clean(change) + "\n"
	}
	if _, err := io.WriteString(out, text); err != nil {
		return writeFailed(err)
	}
	for _, w := range plan.Warnings {
		c.warn("%s", w)
	}
	switch {
	case len(plan.Changes) == 0:
		return nil
	case o.dryRun:
		_, err := fmt.Fprintln(out, "Nothing was changed.")
		return writeFailed(err)
	}
	return c.confirm(ctx, "Make these changes?")
}

// carryOut makes the ordinary calls for one pushed entry.
func (c *cli) carryOut(ctx context.Context, d *daemon, z *signer.Zone, only *guard.Review) error {
	return c.reportApplied(z, z.Apply(ctx, d.control, only, c.printApplied()), false)
}

// printApplied returns a function that prints a change, and each warning only once.
func (c *cli) printApplied() func(what string, warnings []string) {
	warned := map[string]bool{}
	return func(what string, warnings []string) {
		fmt.Fprintln(c.stdout, clean(what))
		for _, w := range warnings {
			if !warned[w] {
				c.warn("%s", w)
			}
			warned[w] = true
		}
	}
}

// reportApplied returns the errors of the calls, or says what to do next.
func (c *cli) reportApplied(z *signer.Zone, failed []error, held bool) error {
	if len(failed) > 0 {
		err := warden.Errorf(warden.CodeConflict, "", "the cluster does not match the charter of zone %s yet", z.Name())
		return join(append(failed, warden.Hint(err, "fix the errors above, and run `wardenctl zone push "+z.Name()+"`"))...)
	}
	when := ""
	if held {
		when = "After `wardenctl swarm resume`, "
	}
	fmt.Fprintf(c.stderr, "The managers report that they have stored entry %d. %s`wardenctl zone verify %s` shows what the nodes have.\n",
		z.Charter().Length(), when, z.Name())
	return nil
}
