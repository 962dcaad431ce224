package powerloss_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"warden/api"
	"warden/autolock"
	"warden/autolock/program"
	"warden/daemon"
	"warden/test/unlocker"
)

// unlockProgram returns the unlock program of the daemons in base, or "".
func unlockProgram(base string) string {
	path, _ := os.ReadFile(filepath.Join(base, "program"))
	return string(path)
}

// awaitHostKey waits until the manager runs, with or without a host key.
func (m *manage) awaitHostKey(want bool) error {
	return await("the host key follows the setting", func() error {
		info, err := m.local.Info(context.Background(), &api.InfoRequest{Facts: true})
		if err == nil && (info.State != daemon.StateRunning || info.Facts.Node.AutoUnlock != want) {
			err = fmt.Errorf("%s with a host key: %t; %v", info.State, info.Facts.Node.AutoUnlock, info.Troubles)
		}
		return err
	})
}

func init() {
	sequences["auto-unlock"] = func(base string, note func(string, ...any)) error {
		note("zone za")
		note("zone zb")
		m, err := run(base)
		if err != nil {
			return err
		}
		key, err := newUnlockKey(base, stageOn)
		if err := errors.Join(err, m.lockIs("", 1)); err != nil {
			return err
		}
		ctx, to := context.Background(), key.Recipient()
		_, err = m.ctl.UpdateCluster(ctx, &api.UpdateClusterRequest{Autolock: new(true), UnlockRecipient: to[:], AutoUnlock: new(true)})
		if err := errors.Join(err, m.lockIs(to.KeyID(), 2), m.awaitHostKey(true)); err != nil {
			return err
		}
		note("followed %d", stageOn)
		note("allowed")
		_, err = m.ctl.RotateDEK(ctx, &api.RotateDEKRequest{})
		if err := errors.Join(err, m.lockIs(to.KeyID(), 3), markStage(base, stageOn)); err != nil {
			return err
		}
		note("forbidding")
		_, err = m.ctl.UpdateCluster(ctx, &api.UpdateClusterRequest{AutoUnlock: new(false)})
		if err := errors.Join(err, m.lockIs(to.KeyID(), 4)); err != nil {
			return err
		}
		note("forbidden")
		return m.stop()
	}
	// Like "live", but a manager that has a host key does not get the unlock key.
	sequences["live by itself"] = func(base string, _ func(string, ...any)) error {
		notes, err1 := readNotes(base)
		_, id, err2 := readIdentity(base)
		m, err3 := run(base)
		if err := errors.Join(err1, err2, err3); err != nil {
			return err
		}
		err := await("the manager has unlocked itself", func() error {
			info, err := m.local.Info(context.Background(), &api.InfoRequest{})
			if id.HostKey != nil && info.GetState() == daemon.StateLocked {
				return fmt.Errorf("it is locked: %v", info.Troubles)
			}
			return err
		})
		if err := errors.Join(err, m.check(notes)); err != nil {
			return err
		}
		status, err := m.ctl.Status(context.Background(), &api.StatusRequest{})
		return errors.Join(err, m.awaitHostKey(status.GetAutoUnlock()), m.stop())
	}
}

// checkHostKey adds to checkManager, which opens the disk with the unlock key: the program opens
// the key file for as long as automatic unlock is allowed, and its DEK is gone after the ban.
func checkHostKey(base string, notes []string) error {
	kf, err := autolock.ReadKeyFile(filepath.Join(state(base), "identity", "node.key"))
	switch {
	case err != nil:
	case slices.Contains(notes, "forbidden") && kf.HasHostKey():
		err = errors.New("the key file has a host key after the ban")
	case slices.Contains(notes, "forbidden"):
		err = gone(base, stageOn)
	case kf.HasHostKey() || slices.Contains(notes, "allowed") && !slices.Contains(notes, "forbidding"):
		_, err = kf.UnlockWith(program.New(context.Background(), unlockProgram(base)))
	}
	return errors.Join(err, checkManager(base, notes))
}

// TestAutoUnlock cuts every write while automatic unlock is allowed, while the DEK and the host key
// are rotated, and while automatic unlock is forbidden again.
func TestAutoUnlock(t *testing.T) {
	needRoot(t)
	prepare := func(t *testing.T, base string) {
		prepareBy("init")(t, base)
		if err := os.WriteFile(filepath.Join(base, "program"), []byte(unlocker.OpenSSL(t)), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	attack{sequence: "auto-unlock", prepare: prepare, check: checkHostKey, live: liveBy("live by itself"), kills: 4, losses: 150, lives: 3, isOwnNetwork: true}.run(t)
}
