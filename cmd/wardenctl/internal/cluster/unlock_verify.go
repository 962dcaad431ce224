package cluster

import (
	"bytes"
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/autolock"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/ui"
	"warden/internal/pasted"
	"warden/shares"
)

// verifyUnlockKey implements "swarm unlock-key --verify". It compares the keys and shares in a file
// with public values, so nothing secret leaves this process.
func verifyUnlockKey(c *cli.Run, cmd *cobra.Command, path string) error {
	hosts, err := c.SeveralHosts()
	if err != nil {
		return err
	}
	texts, err := readUnlockTexts(cmd.Context(), c, path)
	if err != nil {
		return err
	}
	defer pasted.Wipe(texts)
	return c.OnHosts(cmd, hosts, func(ctx context.Context, d *cli.Daemon) (lines string, failed error) {
		lock, whose, err := currentLock(ctx, d)
		if err != nil {
			return "", err
		}
		for _, text := range texts {
			verify := verifyKey
			if shares.Is(text) {
				verify = verifyShare
			}
			line, err := verify(text, lock, whose)
			lines, failed = lines+line, ui.Join(failed, err)
		}
		return lines, failed
	})
}

// publicLock is the public side of an unlock key, from the cluster's record or from one manager.
type publicLock interface {
	GetUnlockKeyId() string
	GetUnlockRecipient() []byte
	GetUnlockShares() *api.KeyShares
}

// currentLock returns the lock of the manager's own key file, which needs no leader. In a context,
// it returns the cluster's lock. whose names that lock for messages.
func currentLock(ctx context.Context, d *cli.Daemon) (lock publicLock, whose string, err error) {
	info, err := d.Local.Info(ctx, &api.InfoRequest{Host: true})
	if err != nil {
		return nil, "", err
	}
	if to, err := autolock.ParseRecipient(info.GetUnlockRecipient()); err == nil {
		info.UnlockKeyId = to.KeyID()
	}
	if info.GetUnlockKeyId() != "" {
		return info, "the key that opens this manager", nil
	}
	now, err := d.Cluster(ctx)
	if err == nil && !now.GetAutolock() {
		err = errNoUnlockKey
	}
	return now, "the cluster's current key", err
}

// verifyKey returns a line about a right key, or an error. Pure.
func verifyKey(text []byte, lock publicLock, whose string) (string, error) {
	key, err := autolock.ParseUnlockKey(text)
	if err != nil {
		return "", err
	}
	key.Wipe()
	got, want := key.Recipient(), lock.GetUnlockRecipient()
	if got.KeyID() != lock.GetUnlockKeyId() || !bytes.Equal(got[:], want) {
		return "", warden.Hint(warden.Errorf(warden.CodeWrongUnlock, "", "this is %s, but %s is %s", key, whose, lock.GetUnlockKeyId()),
			"the key is an older or newer one, or belongs to another cluster")
	}
	return fmt.Sprintf("Unlock key %s is valid: it is %s.\n", got.KeyID(), whose), nil
}

// verifyShare is like verifyKey, for a share. Pure.
func verifyShare(text []byte, lock publicLock, whose string) (string, error) {
	share, err := shares.Parse(text)
	if err != nil {
		return "", err
	}
	share.Wipe()
	proven, err := share.Check(shares.Unlock, lock.GetUnlockKeyId(), lock.GetUnlockShares())
	if err != nil {
		return "", err
	}
	if !proven {
		return fmt.Sprintf("Share %d has a valid checksum and names %s, %s. The share's value is not proven, "+
			"because this manager has no record of the shares.\n",
			share.Number, share.KeyID, whose), nil
	}
	return fmt.Sprintf("Share %d is valid: it belongs to %s, %s. %s\n", share.Number, share.KeyID, whose,
		describeSplit(lock.GetUnlockShares())), nil
}
