package restore_test

import (
	"testing"

	"warden/api"
	"warden/autolock"
	"warden/restore"
	"warden/store/storetest"
)

func TestARestoreKeepsRequiredShares(t *testing.T) {
	newLock := func(split bool) restore.Lock {
		to := must(autolock.NewUnlockKey()).Recipient()
		if !split {
			return restore.Lock{Recipient: &to}
		}
		return restore.Lock{Recipient: &to, Shares: &api.KeyShares{KeyId: to.KeyID(), Threshold: 2, Digests: [][]byte{storetest.Hash(), storetest.Hash()}}}
	}
	for _, x := range []struct{ inBackup, later bool }{{true, true}, {false, true}, {true, false}} {
		c := newCluster(t)
		relock := func(required bool) {
			edit(c, c.View().Cluster(), func(c *api.Cluster) {
				l := newLock(required)
				c.Autolock, c.UnlockRecipient, c.UnlockKeyId, c.UnlockShares, c.SharesRequired = true, l.Recipient[:], l.Recipient.KeyID(), l.Shares, required
				c.LockGeneration, c.DekGeneration = c.LockGeneration+1, c.DekGeneration+1
			})
		}
		relock(x.inBackup)
		file := c.backUp()
		relock(x.later)
		in := input(file, c.export(1))
		shares, _ := restore.Split(file.State.View(), in.Later)
		in.Lock = newLock(shares > 0)
		v, _ := prepare(t, in)
		if got := v.Cluster(); got.SharesRequired != x.later || (got.SharesDroppedNs != 0) == x.later {
			t.Errorf("%+v: required = %t, dropped at %d; want required as in the export, or else a time", x, got.SharesRequired, got.SharesDroppedNs)
		}
	}
}
