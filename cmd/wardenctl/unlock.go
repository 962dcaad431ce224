package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os/signal"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/autolock"
	"warden/internal/courier"
)

func swarmUnlockCommand(c *cli) *cobra.Command {
	var keyFile string
	cmd := &cobra.Command{
		Use:   "unlock",
		Short: "Unlock this manager after a restart",
		Long: `Unlock this manager after a restart. At a terminal the command asks for the key without showing it; otherwise it reads the key from standard
input or --key-file. The key cannot be an argument, because other users of this host can read command lines.`,
		Example: "  wardenctl swarm unlock\n  wardenctl swarm unlock --key-file /media/usb/unlock-key\n  pass show warden/unlock | wardenctl swarm unlock",
		Args:    takes(0, 0),
		RunE: func(cmd *cobra.Command, args []string) error {
			text, err := c.readText(cmd.Context(), "unlock key", keyFile, warden.UnlockKeyTextMax)
			if err != nil {
				return err
			}
			defer clear(text)
			return c.with(func(ctx context.Context, d *daemon, _ []string) error {
				info, err := d.local.Info(ctx, &api.InfoRequest{})
				if err != nil {
					return err
				}
				request := &api.UnlockRequest{}
				// Without an inbox the daemon is not locked, and its reply will say so.
				if to := info.GetUnlockInbox(); len(to) > 0 {
					if request.SealedKey, err = courier.Seal(to, text); err != nil {
						return err
					}
				}
				reply, err := d.local.Unlock(ctx, request)
				if err != nil {
					return err
				}
				fmt.Fprintf(c.stdout, "Manager %s unlocked.\n", reply.GetNodeId())
				return nil
			})(cmd, args)
		},
	}
	cmd.Flags().StringVar(&keyFile, "key-file", "-", "`FILE` with the unlock key, \"-\" for the terminal or standard input")
	return cmd
}

func unlockKeyCommand(c *cli) *cobra.Command {
	var rotate, quiet bool
	cmd := &cobra.Command{
		Use:   "unlock-key",
		Short: "Show which unlock key locks the managers, or rotate it",
		Long: `Show the ID of the unlock key, and which managers are sealed under it. The key itself cannot be shown again: the cluster has no copy.

--rotate creates a new unlock key, prints it once, and waits until every reachable manager is sealed under it. ` + rotationReach + `

A manager that is down during the rotation needs the old key at its next start. It then reseals its state under the new key before it does
anything else. Keep the old key until all managers are sealed under the new one.`,
		Example: "  wardenctl swarm unlock-key\n  wardenctl swarm unlock-key --rotate\n  wardenctl swarm unlock-key --rotate -q > /media/usb/unlock-key",
		Args:    takes(0, 0),
		RunE: c.with(func(ctx context.Context, d *daemon, _ []string) error {
			now, err := d.cluster(ctx)
			if err != nil {
				return err
			}
			if !now.GetAutolock() {
				return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "autolock is off: there is no unlock key"), "turn it on with `wardenctl swarm update --autolock=true`")
			}
			if !rotate {
				return showUnlockKey(c, ctx, d, now, quiet)
			}
			err = withNewKey(c, ctx, d, func(recipient []byte) error {
				_, err := d.control.RotateUnlockKey(ctx, &api.RotateUnlockKeyRequest{UnlockRecipient: recipient})
				return err
			}, d.hasKey, func(id string, key []byte) error {
				if quiet {
					_, err := fmt.Fprintf(c.stdout, "%s\n", key)
					return writeFailed(err)
				}
				fmt.Fprintf(c.stdout, "Successfully rotated the unlock key: %s replaces %s.\n", id, now.GetUnlockKeyId())
				return writeNewKey(c.stdout, id, key)
			})
			if err != nil {
				return err
			}
			return awaitResealed(c, ctx, d, now.GetUnlockKeyId(), quiet)
		}),
	}
	cmd.Flags().BoolVar(&rotate, "rotate", false, "create a new unlock key")
	cmd.Flags().BoolVarP(&quiet, "quiet", "q", false, "print only the new key; without --rotate, only the ID of the current key")
	return cmd
}

func showUnlockKey(c *cli, ctx context.Context, d *daemon, now *api.Cluster, quiet bool) error {
	if quiet {
		_, err := fmt.Fprintln(c.stdout, now.GetUnlockKeyId())
		return writeFailed(err)
	}
	managers, err := d.managers(ctx)
	if err != nil {
		return err
	}
	fmt.Fprintf(c.stdout, `The unlock key is %s. The key itself cannot be shown again: the cluster has no copy. If it is lost, run "wardenctl swarm unlock-key --rotate"
while the managers are running.

`, now.GetUnlockKeyId())
	return sealListing(managers, now).write(c.stdout, "")
}

// updateAutolock implements "swarm update --autolock". request holds the other changes.
func updateAutolock(c *cli, ctx context.Context, d *daemon, request *api.UpdateClusterRequest, on bool) error {
	now, err := d.cluster(ctx)
	if err != nil {
		return err
	}
	request.Autolock = &on
	if !on {
		reply, err := d.control.UpdateCluster(ctx, request)
		if err != nil {
			return err
		}
		c.changed(reply)
		lines := []string{"Swarm updated."}
		if now.GetAutolock() {
			lines = append(lines, "Managers now store their keys unencrypted: anyone who has a manager's disk can read it.",
				"Keep unlock key "+now.GetUnlockKeyId()+": managers that are down need it at their next start, and earlier copies of disks can be read only with it.")
		}
		_, err = fmt.Fprintln(c.stdout, strings.Join(lines, "\n"))
		return writeFailed(err)
	}
	err = withNewKey(c, ctx, d, func(recipient []byte) error {
		request.UnlockRecipient = recipient
		_, err := d.control.UpdateCluster(ctx, request)
		return err
	}, d.hasKey, func(id string, key []byte) error {
		fmt.Fprintln(c.stdout, "Swarm updated.")
		return writeNewKey(c.stdout, id, key)
	})
	if err != nil {
		return err
	}
	return awaitResealed(c, ctx, d, "", false)
}

const keepNewKey = "Keep this key in a password manager. It is shown only once, and without it you cannot unlock a manager that has restarted."

// rotationReach is the help text about what a new unlock key or DEK does and does not protect.
const rotationReach = `Every running manager creates a new data key (DEK) and a new node key, and reseals all of its state. After that, the old key cannot open new copies
of a manager's disk. It still opens backups and copies that were made earlier. Whoever has read such a copy knows the values of secrets, the
cluster keyset and the CA keys: replace them with "wardenctl secret rotate" and "wardenctl swarm ca --rotate-issuing".`

// withNewKey creates an unlock key and passes its public half to send. The private half leaves this
// process only through show. If send definitely fails, show is not called. If the outcome is
// unknown, the key is shown with a warning, because the cluster may be sealed under it. taken, if
// not nil, checks whether the cluster accepted the key after a lost reply.
func withNewKey(c *cli, ctx context.Context, d *daemon, send func(recipient []byte) error, taken func(context.Context, string) bool, show func(id string, text []byte) error) error {
	key, err := autolock.NewUnlockKey()
	if err != nil {
		return err
	}
	defer key.Wipe()
	text := key.Text()
	defer text.Wipe()
	to := key.Recipient()
	err = send(to[:])
	if err != nil && api.KeyRefused(err) {
		return err
	}
	if err != nil && taken != nil {
		lctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lookUpPatience)
		if taken(lctx, to.KeyID()) {
			c.warn("the connection was lost, but the cluster uses the new key")
			err = nil
		}
		cancel()
	}
	signal.Ignore(syscall.SIGPIPE) // report a closed pipe instead of dying silently
	serr := text.Use(func(b []byte) error { return show(to.KeyID(), b) })
	if serr != nil {
		return warden.Hint(errors.Join(serr, err), "unlock key "+to.KeyID()+" could not be printed, and the cluster may be sealed under it: run `wardenctl swarm unlock-key --rotate` before a manager restarts")
	}
	if err != nil {
		c.warn("it is not known whether the cluster uses unlock key %s: keep it and the previous key until `wardenctl swarm unlock-key` shows which one is in use", to.KeyID())
		return err
	}
	return nil
}

// hasKey reports whether the cluster's unlock key is the one with this ID.
func (d *daemon) hasKey(ctx context.Context, id string) bool {
	now, err := d.cluster(ctx)
	return err == nil && now.GetUnlockKeyId() == id
}

// writeNewKey prints a new unlock key.
func writeNewKey(w io.Writer, id string, key []byte) error {
	_, err := fmt.Fprintf(w, `
To unlock a manager after it restarts, run "wardenctl swarm unlock" and provide the following key (%s):

    %s

%s
`, id, key, keepNewKey)
	return writeFailed(err)
}
