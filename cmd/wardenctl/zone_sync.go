package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/guard"
	"warden/guard/signer"
)

func zonePushCommand(c *cli) *cobra.Command {
	var replace bool
	cmd := &cobra.Command{
		Use:   "push [flags] ZONE",
		Short: "Make the cluster match the guard folder",
		Long: `Upload the charter of a guarded zone, and make the cluster match it. Use the command after an interrupted change, after a restore, and for a new
cluster. It needs no signing key. It also pulls the managers' newer entries, and stores --guard-dir in the context.

The command creates the listed networks, secrets, configs and services. It removes each network, secret, config and service of the zone that the
charter does not list. Each service gets its newest order, even after an automatic rollback. Existing services keep their number of replicas. The
command does not wait for tasks.

If the zone has no nodes yet, a service that the command creates gets no new volumes. Its tasks wait until you confirm the volumes that the nodes
bring along, with "wardenctl volume confirm", or until you run "wardenctl service accept-empty".

--replace does not ask for confirmation. Update the folder first, because an outdated folder puts the old charter back on the managers.`,
		Example:           "  wardenctl zone push pci\n  wardenctl --context new --guard-dir ./charters zone push pci",
		Args:              takes(1, 1),
		ValidArgsFunction: c.charterNames,
		RunE: c.reading(func(ctx context.Context, d *daemon, args []string) error {
			z, err := c.charterOf(args[0])
			if err != nil {
				return err
			}
			if err := d.needs(ctx, warden.GuardVersion, "zone push"); err != nil {
				return err
			}
			if err := z.Push(ctx, d.control, replace); err != nil {
				return err
			}
			// An outdated folder must not undo the changes of other signers.
			if err := c.pull(ctx, d, z); err != nil {
				return err
			}
			if cluster, err := d.clusterBasics(ctx); err == nil {
				c.warnOfPools(cluster, z.Charter().Rules().AddressPools)
			}
			keeps := func(service string) bool { return z.Charter().Orders(service)[0].Spec.GetTask().KeepsVolumes() }
			if slices.ContainsFunc(z.Charter().Services(), keeps) && d.needs(ctx, warden.LostVolumesVersion, "") != nil {
				c.warn("not all managers are upgraded, so a new task may start with an empty volume: " +
					"record each node's volumes with `wardenctl volume create --node NODE NAME` first")
			}
			if c.signing.dir != "" {
				c.rememberSigner(ctx, d)
			}
			return c.carryOut(ctx, d, z, nil)
		}),
	}
	cmd.Flags().BoolVar(&replace, "replace", false, "replace the managers' charter with one that \"wardenctl zone guard --replace\" has made")
	return cmd
}

// carryOut makes the ordinary calls for one pushed entry, or for the whole charter if only is nil.
func (c *cli) carryOut(ctx context.Context, d *daemon, z *signer.Zone, only *guard.Review) error {
	failed := z.Apply(ctx, d.control, only, func(what string, warnings []string) {
		fmt.Fprintln(c.stdout, clean(what))
		for _, w := range warnings {
			c.warn("%s", w)
		}
	})
	if len(failed) > 0 {
		return join(append(failed, warden.Hint(warden.Errorf(warden.CodeConflict, "", "the cluster does not match the charter of zone %s yet", z.Name()),
			"fix the errors above, and run `wardenctl zone push "+z.Name()+"`"))...)
	}
	fmt.Fprintf(c.stderr, "The managers report that they have stored entry %d. `wardenctl zone verify %s` shows what the nodes have.\n", z.Charter().Length(), z.Name())
	return nil
}

func zonePullCommand(c *cli) *cobra.Command {
	var (
		pin     guard.Hash
		discard bool
	)
	cmd := &cobra.Command{
		Use:   "pull [flags] ZONE",
		Short: "Add the managers' newer entries to the guard folder",
		Long: `Download other signers' entries into the guard folder, and print the newest pin. The folder takes only signed entries that continue
its chain. Each command that signs also pulls. Managers can hold entries back, so share the folder through version control as well.

A folder that lacks the zone needs --pin. Get the newest pin from a signer, never from a manager.

If two signers sign at the same time, the managers take only one entry. The other signer gives up the refused entry with --discard, and repeats the
change. The discarded entry stays validly signed, so check the nodes with "wardenctl zone verify" afterwards.`,
		Example:           "  wardenctl zone pull pci\n  wardenctl zone pull --guard-dir ./charters --pin 50d858e0985ecc7f60418aaf0cc5ab587f42c2570a884095a9e8ccacd0f6545c pci\n  wardenctl zone pull --discard pci",
		Args:              takes(1, 1),
		ValidArgsFunction: name(c, api.Kind_KIND_ZONE, noFiles),
	}
	cmd.RunE = c.with(func(ctx context.Context, d *daemon, args []string) error {
		dir, err := c.guardDir()
		if err != nil {
			return err
		}
		z, err := signer.OpenZone(dir, args[0])
		if err != nil {
			return err
		}
		had := z.Charter().Length()
		switch {
		case cmd.Flags().Changed("pin"):
			defer c.pulled(z, z.Charter())
			err = z.PullPinned(ctx, d.control, pin)
		case discard:
			err = c.discardBranch(ctx, d, z)
		default:
			err = c.pull(ctx, d, z)
		}
		if err != nil {
			return err
		}
		if had == 0 {
			c.rememberSigner(ctx, d)
		}
		orders, values := z.Missing()
		for _, o := range orders {
			c.warn("neither the folder nor the managers have order %s of service %s: update the folder from version control", o.Hash.Short(), o.Service)
		}
		for _, v := range values {
			c.warn("neither the folder nor the managers have %s: update the folder from version control", signer.ValueName(v))
		}
		fmt.Fprintf(c.stderr, "The folder has %s of zone %s.\n", plural(int(z.Charter().Length()), "entry", "entries"), z.Name())
		fmt.Fprintln(c.stdout, z.Charter().Pin())
		return nil
	})
	flagOf(cmd.Flags(), &pin, "pin", "PIN", "take the managers' chain only if it contains this pin", guard.ParsePin)
	cmd.Flags().BoolVar(&discard, "discard", false, "give up the folder's entries that conflict with those of another signer")
	cmd.MarkFlagsMutuallyExclusive("pin", "discard")
	c.yesFlag(cmd, "discard without asking")
	return cmd
}

// pull adds the managers' newer entries to the folder.
func (c *cli) pull(ctx context.Context, d *daemon, z *signer.Zone) error {
	defer c.pulled(z, z.Charter()) // A pull that fails may still have stored entries.
	return z.Pull(ctx, d.control)
}

// pulled deletes the digests of removed secrets. It warns if a pull has brought an entry that sets
// the rules. Most commands pull unasked, and such an entry may be the only sign that the owners'
// keys are stolen.
func (c *cli) pulled(z *signer.Zone, before *guard.Charter) {
	userMemory().Prune(z)
	// The pointers also differ if a second entry has set the rules back.
	was, now := before.Rules(), z.Charter().Rules()
	if was == nil || was == now {
		return
	}
	what := "rules"
	if !proto.Equal(was.Key, now.Key) {
		what = "zone key"
	}
	c.warn("the pulled entries after entry %d change the %s of zone %s; `wardenctl zone charter --log %[3]s` shows who signed them", before.Length(), what, z.Name())
}

// discardBranch moves the folder to the managers' branch, if the user agrees, and then pulls.
func (c *cli) discardBranch(ctx context.Context, d *daemon, z *signer.Zone) error {
	fork, err := z.Fork(ctx, d.control)
	if err != nil {
		return err
	}
	if fork == nil {
		c.warn("nothing is discarded, because the managers have no conflicting entry; to undo a signed change, sign its reverse")
		return c.pull(ctx, d, z)
	}
	fmt.Fprint(c.stderr, fork)
	c.warn("a discarded entry stays validly signed, and a hostile manager can lead nodes onto its branch: repeat your change, then run `wardenctl zone verify %s`", z.Name())
	resume := c.signing.deadline.pause()
	err = cmp.Or(c.needsAnswer(), c.confirm(ctx, "Discard the folder's entries?"))
	if resume(); err != nil {
		return err
	}
	if err := fork.Take(ctx); err != nil {
		return err
	}
	return c.pull(ctx, d, z)
}
