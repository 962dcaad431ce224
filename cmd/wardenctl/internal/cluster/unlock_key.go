package cluster

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/ui"
	"warden/dockerview"
	"warden/internal/keys/keyio"
)

var errNoUnlockKey = warden.Hint(warden.Errorf(warden.CodeInvalid, "", "autolock is off: there is no unlock key"),
	"turn it on with `wardenctl swarm update --autolock=true`")

func unlockKeyCommand(c *cli.Run) *cobra.Command {
	var rotate, verify, quiet bool
	var keyFile string
	var split keyio.Flags
	var format string
	cmd := &cobra.Command{
		Use:   "unlock-key",
		Short: "Show which unlock key locks the managers, verify it, or rotate it",
		Long: `Show the ID of the unlock key, and which managers are sealed under it. The key itself cannot be shown again: the
cluster has no copy.

--rotate prints a new key once. Keep the old key until all managers are sealed under the new one. The old key still opens earlier
copies of a manager's disk: if one was stolen, also run "wardenctl secret rotate" and "wardenctl swarm ca --rotate".

# Rotation
--rotate creates a new unlock key, prints it once, and waits until every reachable manager is sealed under it. ` + rotationReach + `

A manager that is down during the rotation needs the old key at its next start. It then reseals its state under the new key before it does
anything else. Keep the old key until all managers are sealed under the new one.

# Splitting keys
` + keyio.Help + `

# Checking a key
--verify checks a key or one share, which it reads like "swarm unlock". It unlocks nothing, and does not send the key or share anywhere. It
also works on a locked manager.`,
		Example: `  wardenctl swarm unlock-key
  wardenctl swarm unlock-key --rotate
  (umask 077; set -C; wardenctl swarm unlock-key --rotate -q > /media/usb/new-unlock-key)
  wardenctl swarm unlock-key --rotate --shares 3 --threshold 2 --share-to alice.pub --share-to bob.pub --share-to carol.pub
  wardenctl swarm unlock-key --verify`,
		Args: opt.Takes(0, 0),
		RunE: func(cmd *cobra.Command, args []string) error {
			switch err := checkSplit(cmd, &split, rotate, "--rotate"); {
			case err != nil:
				return err
			case verify:
				return verifyUnlockKey(c, cmd, keyFile)
			case cmd.Flags().Changed("key-file"):
				return opt.Usage(cmd, "--key-file needs --verify")
			}
			return c.With(func(ctx context.Context, d *cli.Daemon, _ []string) error {
				switch now, err := d.Cluster(ctx); {
				case err != nil:
					return err
				case !now.GetAutolock():
					return errNoUnlockKey
				case rotate:
					return rotateUnlockKey(ctx, c, d, now, &split, quiet)
				default:
					return showUnlockKey(ctx, c, d, now, quiet, format)
				}
			})(cmd, args)
		},
	}
	cmd.Flags().BoolVar(&rotate, "rotate", false, "create a new unlock key")
	cmd.Flags().BoolVarP(&quiet, "quiet", "q", false, "print only the new key or its shares; without --rotate, only the ID of the current key")
	cmd.Flags().BoolVar(&verify, "verify", false, "check a key or a share without unlocking")
	cmd.Flags().StringVar(&keyFile, "key-file", "-", "`FILE` with the key or share for --verify, \"-\" for the terminal or standard input")
	split.Add(cmd.Flags())
	ui.FormatFlag(cmd, &format)
	cmd.MarkFlagsMutuallyExclusive("verify", "rotate")
	cmd.MarkFlagsMutuallyExclusive("verify", "quiet")
	for _, other := range []string{"rotate", "verify", "quiet"} {
		cmd.MarkFlagsMutuallyExclusive("format", other)
	}
	return cmd
}

func rotateUnlockKey(ctx context.Context, c *cli.Run, d *cli.Daemon, now *api.Cluster, split *keyio.Flags, quiet bool) error {
	err := keyChange{
		split: split, quiet: quiet, taken: hasKey(d),
		send: func(recipient []byte, record *api.KeyShares) error {
			_, err := d.Control.RotateUnlockKey(ctx, &api.RotateUnlockKeyRequest{UnlockRecipient: recipient, UnlockShares: record})
			return err
		},
		announce: func(id string) {
			c.Printf("Successfully rotated the unlock key: %s replaces %s.\n", id, ui.Clean(now.GetUnlockKeyId()))
		},
	}.run(ctx, c)
	if err != nil {
		return err
	}
	if old := now.GetUnlockShares(); old != nil && !split.Given() {
		c.Warn("the old key was split into shares, but the new key is whole; for new shares, rotate again with --shares %d --threshold %d",
			len(old.GetDigests()), old.GetThreshold())
	}
	return awaitResealed(ctx, c, d, now.GetUnlockKeyId(), quiet)
}

func describeSplit(record *api.KeyShares) string {
	return fmt.Sprintf("Unlocking takes %d of the key's %d shares.", record.GetThreshold(), len(record.GetDigests()))
}

func showUnlockKey(ctx context.Context, c *cli.Run, d *cli.Daemon, now *api.Cluster, quiet bool, format string) error {
	if quiet {
		return c.Println(ui.Clean(now.GetUnlockKeyId()))
	}
	managers, err := managerSeals(ctx, d)
	if err != nil {
		return err
	}
	if split := now.GetUnlockShares(); format != "" {
		return ui.WriteReport(c.Stdout, format, dockerview.Object{{"ID", now.GetUnlockKeyId()}, {"Shares", len(split.GetDigests())},
			{"Threshold", split.GetThreshold()}, {"SharesRequired", now.GetSharesRequired()}}, "Managers", sealListing(managers, now))
	}
	c.Printf(`The unlock key is %s. The key itself cannot be shown again: the cluster has no copy. If it is lost, run "wardenctl swarm unlock-key --rotate"
while the managers are running.

`, ui.Clean(now.GetUnlockKeyId()))
	if record := now.GetUnlockShares(); record != nil {
		text := describeSplit(record)
		if now.GetSharesRequired() {
			text += " The cluster requires shares, and refuses a whole key."
		}
		c.Printf("%s\n\n", text)
	}
	return sealListing(managers, now).Write(c.Stdout, "")
}

// updateAutolock implements "swarm update --autolock". request holds the other changes.
func updateAutolock(ctx context.Context, c *cli.Run, d *cli.Daemon, request *api.UpdateClusterRequest, on bool, split *keyio.Flags) error {
	now, err := d.Cluster(ctx)
	if err != nil {
		return err
	}
	request.Autolock = &on
	if !on {
		if err := c.Outcome(d.Control.UpdateCluster(ctx, request)); err != nil {
			return err
		}
		if now.GetUnlockShares() != nil {
			c.Warn("the unlock key was split into shares; a later --autolock=true makes a whole key unless you add --shares and --threshold")
		}
		lines := []string{"Swarm updated."}
		if now.GetAutolock() {
			lines = append(lines, "Managers now store their keys unencrypted: anyone who has a manager's disk can read it.",
				"Keep unlock key "+now.GetUnlockKeyId()+
					": managers that are down need it at their next start, and earlier copies of disks can be read only with it.")
		}
		return c.Println(strings.Join(lines, "\n"))
	}
	// Shares are printed before the change, so the likely refusals must come first.
	if split.Given() && now.GetAutolock() {
		return warden.Hint(warden.Errorf(warden.CodeExists, "", "autolock is on already, and unlock key %s cannot be split afterwards",
			now.GetUnlockKeyId()),
			"give the same flags to `wardenctl swarm unlock-key --rotate`")
	}
	err = keyChange{
		split: split, taken: hasKey(d),
		send: func(recipient []byte, record *api.KeyShares) error {
			request.UnlockRecipient, request.UnlockShares = recipient, record
			return c.Outcome(d.Control.UpdateCluster(ctx, request))
		},
		announce: func(string) { c.Println("Swarm updated.") },
	}.run(ctx, c)
	if err != nil {
		return err
	}
	return awaitResealed(ctx, c, d, "", false)
}

// rotationReach is the help text about what a new unlock key or DEK does and does not protect.
const rotationReach = `Every running manager creates a new data key (DEK) and a new node key, and reseals all of its state. After that, the old key cannot open new copies
of a manager's disk. It still opens copies of a disk that were made earlier. Whoever has read such a copy knows the values of secrets, the
cluster keyset and the CA keys: replace them with "wardenctl secret rotate" and "wardenctl swarm ca --rotate". By default the root
key is on that disk too, so --rotate-issuing is not enough.`
