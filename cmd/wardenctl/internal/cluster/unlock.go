package cluster

import (
	"bytes"
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/autolock"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/ui"
	"warden/internal/courier"
	"warden/internal/keys/keyio"
	"warden/internal/pasted"
	"warden/shares"
)

func unlockCommand(c *cli.Run) *cobra.Command {
	var keyFile string
	var reset bool
	cmd := &cobra.Command{
		Use:   "unlock",
		Short: "Unlock this manager after a restart",
		Long: `Unlock this manager after a restart, with the unlock key or with shares of it. At a terminal the command asks for the
key or one share without showing it; otherwise it reads standard input or --key-file. The key cannot be an argument, because other
users of this host can read command lines.

Each holder of a share runs the command, from any terminal. The manager unlocks when it has enough shares. It forgets the shares ` +
			ui.Span(warden.SharesKeptFor) + ` after the last one arrived. A
restart or --reset also discards them. The exit code is 0 if the share was accepted, even if more shares are needed.

--host takes several addresses, separated by commas. Each locked manager then gets the key or share, even if another manager is
down.`,
		Example: `  wardenctl swarm unlock
  wardenctl swarm unlock --key-file /media/usb/unlock-key
  pass show warden/unlock | wardenctl swarm unlock
  age -d -i ~/.ssh/id_ed25519 share.age | wardenctl --host ssh://m1,ssh://m2 swarm unlock`,
		Args: opt.Takes(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			hosts, err := c.SeveralHosts()
			if err != nil {
				return err
			}
			if hosts == nil && isLockedWorkerHere(c, cmd) {
				return errLockedWorker
			}
			act := forgetShares
			if !reset {
				texts, err := readUnlockTexts(cmd.Context(), c, keyFile)
				if err != nil {
					return err
				}
				defer pasted.Wipe(texts)
				act = func(ctx context.Context, d *cli.Daemon, info *api.InfoReply) (string, error) {
					return unlock(ctx, c, d, info, texts)
				}
			}
			return c.OnHosts(cmd, hosts, func(ctx context.Context, d *cli.Daemon) (string, error) {
				d.AnyRelease = true // An upgrade may need an older manager for its quorum.
				if !reset {
					c.WillSendKey(d, "the unlock key or share")
				}
				info, err := d.Info(ctx)
				if err != nil {
					return "", err
				}
				if info.IsLockedWorker() {
					return "", errLockedWorker
				}
				if hosts == nil || info.GetState() != "running" {
					line, err := act(ctx, d, info)
					// Another holder or the unlock program may have been faster.
					if hosts == nil || err == nil || cli.Lost(err) || !runs(ctx, d) {
						return line, err
					}
				}
				return fmt.Sprintf("Node %s is not locked.", info.GetNodeId()), nil
			})
		},
	}
	cmd.Flags().StringVar(&keyFile, "key-file", "-", "`FILE` with the unlock key or shares, \"-\" for the terminal or standard input")
	cmd.Flags().BoolVar(&reset, "reset", false, "make the manager forget the shares that it has received")
	cmd.MarkFlagsMutuallyExclusive("key-file", "reset")
	return cmd
}

var errLockedWorker = warden.Hint(warden.Errorf(warden.CodeNotManager, "", "this node is a worker, which only its TPM can unlock"),
	"`wardenctl status` on that host says why the TPM fails, and what to do")

// isLockedWorkerHere reports whether the command's daemon is a locked worker on this host. It does
// not ask another host: ssh might prompt twice, and would know the host's key before WillSendKey
// could warn of an unknown one.
func isLockedWorkerHere(c *cli.Run, cmd *cobra.Command) bool {
	var info *api.InfoReply
	ask := c.With(func(ctx context.Context, d *cli.Daemon, _ []string) (err error) {
		if d.To.OnThisHost {
			info, err = d.Info(ctx)
		}
		return err
	})
	return ask(cmd, nil) == nil && info.IsLockedWorker()
}

// readUnlockTexts returns the unlock keys and shares in a file, which the caller wipes.
func readUnlockTexts(ctx context.Context, c *cli.Run, path string) ([][]byte, error) {
	return keyio.Input{Files: []string{path}, Stdin: c.Stdin, Stderr: c.Stderr}.Read(ctx, keyio.Unlock)
}

// runs reports whether the daemon belongs to a cluster and is not locked.
func runs(ctx context.Context, d *cli.Daemon) bool {
	info, err := d.Info(ctx)
	return err == nil && info.GetState() == "running"
}

// forgetShares implements "swarm unlock --reset" for one manager, and returns the line to print.
func forgetShares(ctx context.Context, d *cli.Daemon, info *api.InfoReply) (string, error) {
	if _, err := d.Local.Unlock(ctx, &api.UnlockRequest{ForgetShares: true}); err != nil {
		return "", err
	}
	return fmt.Sprintf("Manager %s has forgotten all shares, and is still locked.", info.GetNodeId()), nil
}

// unlock sends keys and shares to a manager until the manager is unlocked, and returns the line to
// print. It continues after a refusal. If the manager then unlocks, the refusal is only a warning.
func unlock(ctx context.Context, c *cli.Run, d *cli.Daemon, info *api.InfoReply, texts [][]byte) (line string, _ error) {
	inbox := info.GetUnlockInbox()
	var refused []error
	for _, text := range texts {
		request, err := unlockRequest(inbox, text)
		var reply *api.UnlockReply
		if err == nil {
			reply, err = d.Local.Unlock(ctx, request)
		}
		switch {
		case err != nil && (len(inbox) == 0 || cli.Lost(err)):
			return line, err
		case err != nil:
			refused = append(refused, err)
		case reply.GetProgress() != nil:
			line = fmt.Sprintf("Manager %s is still locked: %s.", reply.GetNodeId(), describeProgress(reply.GetProgress()))
		default:
			for _, err := range refused {
				c.Warn("%v", d.Explain(ctx, err))
			}
			return fmt.Sprintf("Manager %s unlocked.", reply.GetNodeId()), nil
		}
	}
	return line, ui.Join(refused...)
}

// unlockRequest seals a key or a share to a daemon's inbox.
func unlockRequest(inbox, text []byte) (r *api.UnlockRequest, err error) {
	r = &api.UnlockRequest{}
	switch {
	case len(inbox) == 0: // The daemon is not locked, and its reply will say so.
	case shares.Is(text) && len(text) > warden.ShareTextMax:
		_, err = shares.Parse(text)
	case shares.Is(text):
		r.SealedShare, err = courier.Seal(inbox, text)
	case len(text) > warden.UnlockKeyTextMax:
		err = warden.Hint(warden.Errorf(warden.CodeTooLarge, "reading the unlock key",
			"the input is neither an unlock key nor a share: it has more than %d bytes", warden.UnlockKeyTextMax),
			"copy the whole key or share again; a key begins with WDNKEY-1- and a share with WDNSHR-1-")
	case bytes.HasPrefix(text, []byte("AGE-")): // A holder's own key must not leave this machine.
		_, err = autolock.ParseUnlockKey(text)
	default:
		r.SealedKey, err = courier.Seal(inbox, text)
	}
	return r, err
}

// describeProgress says which shares a locked manager has. Pure.
func describeProgress(p *api.UnlockProgress) string {
	text := shares.Describe(p.GetNumbers(), p.GetThreshold())
	if len(p.GetNumbers()) > 0 {
		text += "; the next share must arrive within " + ui.Span(time.Duration(p.GetKeptForNs()).Round(time.Second))
	}
	return text
}

// afterAutoUnlock tells the operator what follows from a change of --auto-unlock. After "forbid",
// it waits until the managers have replaced their keys.
func afterAutoUnlock(ctx context.Context, c *cli.Run, d *cli.Daemon, allowed bool) error {
	if !allowed {
		c.Println("Managers do not unlock themselves. An unlock program or a TPM still opens the copies of a disk that were made while " +
			"automatic unlock was allowed.")
		return awaitResealed(ctx, c, d, "", false)
	}
	return c.Println("Each manager that runs with --seal tpm or --unlock-program prepares to unlock itself: " +
		"`wardenctl status` shows which ones are ready.\nKeep the unlock key. You need it whenever a TPM or a program fails.")
}

// autoUnlockText returns the line of status about automatic unlock, or "" if it is forbidden. Pure.
func autoUnlockText(st *api.StatusReply) string {
	if !st.GetAutoUnlock() {
		return ""
	}
	ready, known := 0, false
	for _, n := range st.GetNodes() {
		p := n.GetProtection()
		known = known || p != nil
		if p.GetAutoUnlock() && p.GetProgramFailure() == "" {
			ready++
		}
	}
	if !known {
		return "allowed"
	}
	return fmt.Sprintf("allowed, %d of %d managers ready", ready, st.GetManagers())
}
