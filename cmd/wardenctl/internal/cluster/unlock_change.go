package cluster

import (
	"context"
	"errors"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/internal/keys/keyio"
)

// checkSplit checks the flags for shares. makesKey reports whether the command has the flag that
// makes a new key.
func checkSplit(cmd *cobra.Command, split *keyio.Flags, makesKey bool, flag string) error {
	if split.Given() && !makesKey {
		return opt.Usage(cmd, "only a new key can be split into shares: add %s", flag)
	}
	return split.Check()
}

// keyChange is a change that gives the cluster a new unlock key.
type keyChange struct {
	split *keyio.Flags
	quiet bool // print only the key or its shares
	// send makes the change. record is nil unless the key is split.
	send func(recipient []byte, record *api.KeyShares) error
	// taken, if not nil, checks after a lost reply whether the cluster has the key with this ID.
	taken func(ctx context.Context, id string) bool
	// announce prints that the change was made.
	announce func(id string)
}

// run creates the key, sends its public half, and prints the key or its shares.
//
// Shares are written before the change, so that neither a failed write nor a kill can lose them. A
// whole key is printed after the change, and not after a definite refusal, because scripts rely on
// that. If the outcome is unknown, the key is printed with a warning, because the cluster may be
// sealed under it.
func (k keyChange) run(ctx context.Context, c *cli.Run) error {
	key, err := k.split.New(keyio.Unlock)
	if err != nil {
		return err
	}
	defer key.Wipe()
	to, err := key.UnlockRecipient()
	if err != nil {
		return err
	}
	whole := key.Record == nil
	signal.Ignore(syscall.SIGPIPE) // report a closed pipe instead of dying silently
	if !whole {
		if err := key.Write(c.Stdout.W, k.quiet); err != nil {
			return warden.Hint(err, "the cluster is unchanged; discard any shares of key "+key.ID+", and run the command again")
		}
		if !k.quiet {
			c.Println()
		}
	}
	err = k.send(to[:], key.Record)
	if err != nil && api.KeyRefused(err) {
		if !whole {
			c.Warn("the change was refused, so the shares of key %s open nothing: discard them", key.ID)
		}
		return err
	}
	if err != nil && k.taken != nil {
		lctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lookUpPatience)
		if k.taken(lctx, key.ID) {
			c.Warn("the connection was lost, but the cluster uses the new key")
			err = nil
		}
		cancel()
	}
	if err == nil && !k.quiet {
		k.announce(key.ID)
	}
	if whole {
		if werr := key.Write(c.Stdout.W, k.quiet); werr != nil {
			return warden.Hint(errors.Join(werr, err),
				"unlock key "+key.ID+
					" could not be printed, and the cluster may be sealed under it: "+
					"run `wardenctl swarm unlock-key --rotate` before a manager restarts")
		}
	}
	if err != nil {
		c.Warn("it is not known whether the cluster uses unlock key %s: "+
			"keep it and the previous key until `wardenctl swarm unlock-key` shows which one is in use", key.ID)
	}
	return err
}

// hasKey returns a test of whether the cluster's unlock key is the one with this ID.
func hasKey(d *cli.Daemon) func(context.Context, string) bool {
	return func(ctx context.Context, id string) bool {
		now, err := d.Cluster(ctx)
		return err == nil && now.GetUnlockKeyId() == id
	}
}
