package main

import (
	"cmp"
	"context"
	"fmt"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"warden/api"
	"warden/guard"
	"warden/guard/signer"
)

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
