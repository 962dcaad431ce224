package signing

import (
	"cmp"
	"context"
	"fmt"
	"os"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/ui"
	"warden/guard"
	"warden/guard/signer"
	"warden/internal/namelist"
	"warden/remote"
)

func CharterCommand(c *cli.Run) *cobra.Command {
	var quiet, log bool
	cmd := &cobra.Command{
		Use:   "charter [flags] ZONE",
		Short: "Show what is valid in a guarded zone",
		Long: `Show the newest pin of a guarded zone, its rules, and the networks, secrets, configs and orders that its charter
lists. An order is one signed spec of a service. Secrets that are sealed to an old zone key are marked. The command reads only the
guard folder, and needs no cluster.`,
		Example:           "  wardenctl zone charter pci\n  wardenctl zone charter -q pci\n  wardenctl zone charter --log pci",
		Args:              opt.Takes(1, 1),
		ValidArgsFunction: c.CharterNames,
		RunE: func(_ *cobra.Command, args []string) error {
			switch z, err := c.CharterOf(args[0]); {
			case err != nil:
				return err
			case quiet:
				c.Println(z.Charter().Pin())
			case log:
				fmt.Fprint(c.Stdout, z.Log())
			default:
				fmt.Fprint(c.Stdout, z.Describe())
				warnOfCharter(c, z, z.Charter())
			}
			return nil
		},
	}
	cmd.Flags().BoolVarP(&quiet, "quiet", "q", false, "print only the newest pin")
	cmd.Flags().BoolVar(&log, "log", false, "show who has signed what, oldest entry first")
	cmd.MarkFlagsMutuallyExclusive("quiet", "log")
	return cmd
}

func PullCommand(c *cli.Run) *cobra.Command {
	var (
		pin     guard.Hash
		discard bool
	)
	cmd := &cobra.Command{
		Use:   "pull [flags] ZONE",
		Short: "Add the managers' newer entries to the guard folder",
		Long: `Download other signers' entries into the guard folder, and print the newest pin. The folder takes only signed
entries that continue its chain. Each command that signs also pulls. Managers can hold entries back, so share the folder through
version control as well.

A folder that lacks the zone needs --pin. Get the newest pin from a signer, never from a manager.

If two signers sign at the same time, the managers take only one entry. The other signer gives up the refused entry with
--discard, and repeats the change. The discarded entry stays validly signed, so check the nodes with "wardenctl zone verify"
afterwards.`,
		Example: `  wardenctl zone pull pci
  wardenctl zone pull --guard-dir ./charters --pin 50d858e0985ecc7f60418aaf0cc5ab587f42c2570a884095a9e8ccacd0f6545c pci
  wardenctl zone pull --discard pci`,
		Args:              opt.Takes(1, 1),
		ValidArgsFunction: c.FirstName(api.Kind_KIND_ZONE, opt.NoFiles),
	}
	cmd.RunE = c.With(func(ctx context.Context, d *cli.Daemon, args []string) error {
		dir, err := c.GuardDir()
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
			defer pulled(c, z, z.Charter())
			err = z.PullPinned(ctx, d.Control, pin)
		case discard:
			err = discardBranch(ctx, c, d, z)
		default:
			err = Pull(ctx, c, d, z)
		}
		if err != nil {
			return err
		}
		if had == 0 {
			RememberSigner(ctx, c, d)
		}
		orders, values := z.Missing()
		for _, o := range orders {
			c.Warn("neither the folder nor the managers have order %s of service %s: update the folder from version control",
				o.Hash.Short(), o.Service)
		}
		for _, v := range values {
			c.Warn("neither the folder nor the managers have %s: update the folder from version control", signer.ValueName(v))
		}
		fmt.Fprintf(c.Stderr, "The folder has %s of zone %s.\n", namelist.Plural(int(z.Charter().Length()), "entry", "entries"), z.Name())
		c.Println(z.Charter().Pin())
		return nil
	})
	opt.Var(cmd.Flags(), &pin, "pin", "PIN", "take the managers' chain only if it contains this pin", guard.ParsePin)
	cmd.Flags().BoolVar(&discard, "discard", false, "give up the folder's entries that conflict with those of another signer")
	cmd.MarkFlagsMutuallyExclusive("pin", "discard")
	c.YesFlag(cmd, "discard without asking")
	return cmd
}

// Pull adds the managers' newer entries to the folder.
func Pull(ctx context.Context, c *cli.Run, d *cli.Daemon, z *signer.Zone) error {
	defer pulled(c, z, z.Charter()) // A pull that fails may still have stored entries.
	return z.Pull(ctx, d.Control)
}

// pulled deletes the digests of removed secrets. It warns if a pull has brought an entry that sets
// the rules. Most commands pull unasked, and such an entry may be the only sign that the owners'
// keys are stolen.
func pulled(c *cli.Run, z *signer.Zone, before *guard.Charter) {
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
	c.Warn("the pulled entries after entry %d change the %s of zone %s; `wardenctl zone charter --log %[3]s` shows who signed them",
		before.Length(), what, z.Name())
}

// discardBranch moves the folder to the managers' branch, if the user agrees, and then pulls.
func discardBranch(ctx context.Context, c *cli.Run, d *cli.Daemon, z *signer.Zone) error {
	fork, err := z.Fork(ctx, d.Control)
	if err != nil {
		return err
	}
	if fork == nil {
		c.Warn("nothing is discarded, because the managers have no conflicting entry; to undo a signed change, sign its reverse")
		return Pull(ctx, c, d, z)
	}
	fmt.Fprint(c.Stderr, fork)
	c.Warn("a discarded entry stays validly signed, and a hostile manager can lead nodes onto its branch: repeat your change, "+
		"then run `wardenctl zone verify %s`", z.Name())
	resume := c.Signing.Deadline.Pause()
	err = cmp.Or(c.NeedsAnswer(), c.Confirm(ctx, "Discard the folder's entries?"))
	if resume(); err != nil {
		return err
	}
	if err := fork.Take(ctx); err != nil {
		return err
	}
	return Pull(ctx, c, d, z)
}

// RememberSigner stores this run's folder and key in the context. It replaces no setting, because
// wardenctl would then take the zones of the earlier folder for unguarded.
func RememberSigner(ctx context.Context, c *cli.Run, d *cli.Daemon) {
	dir, key, _ := c.SignerPaths() // The command has already used both paths.
	dir, key = opt.AbsolutePath(dir), opt.AbsolutePath(key)
	if d.Remote == nil || remote.IsPath(d.Context) {
		if c.Signing.Dir != "" {
			c.Warn("no context stores the folder: set WARDEN_GUARD_DIR=%s, "+
				"because a command without the folder sends secrets to the managers in clear", dir)
		}
		return
	}
	stored := d.Remote.Context()
	if info, err := os.Stat(key); stored.SignKey != "" || err != nil || !info.Mode().IsRegular() {
		key = stored.SignKey
	}
	switch {
	case stored.GuardDir == dir && stored.SignKey == key:
	case stored.GuardDir != dir && stored.GuardDir != "":
		c.Warn("context %s keeps its guard folder %s: keep all zones in one folder, and name it with `wardenctl context update`",
			d.Context, stored.GuardDir)
	default:
		if err := remote.UserFolder().SetSigner(ctx, d.Context, &dir, &key); err != nil {
			c.Warn("%v; store the folder with `wardenctl context update`", err)
			return
		}
		fmt.Fprintf(c.Stderr, "Context %s now uses the guard folder %s.\n", d.Context, ui.Clean(dir))
	}
}
