package powerloss_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"warden"
	"warden/api"
	"warden/backup"
	"warden/backup/backupkey"
	"warden/daemon"
	"warden/restore"
	"warden/test/backuptest"
)

// restoreStored restores the backup that TestRestore has stored in base.
func restoreStored(base string) error {
	stored := filepath.Join(base, "backup")
	text, err := os.ReadFile(stored + ".key")
	if err != nil {
		return err
	}
	keys, err := backupkey.Parse(text, nil)
	if err != nil {
		return err
	}
	f, err := os.Open(stored + ".age")
	if err != nil {
		return err
	}
	defer f.Close()
	file, err := backup.Open(f, keys...)
	if err != nil {
		return err
	}
	host := daemon.Restoration{StateDir: state(base), Listen: address, Lock: restore.Lock{Recipient: sealedTo(base, stageOn)}, Logger: slog.New(slog.DiscardHandler)}
	_, err = host.Restore(context.Background(), file, func(restore.Report) error { return nil })
	return err
}

func init() {
	sequences["restore"] = func(base string, note func(string, ...any)) error {
		if err := errors.Join(loopback(), restoreStored(base)); err != nil {
			return err
		}
		note("restored")
		return nil
	}
	// The daemon starts on whatever a crash has left. If that is an empty host, the restore is
	// repeated.
	sequences["after a restore"] = func(base string, _ func(string, ...any)) error {
		m, err := run(base)
		if err != nil {
			return err
		}
		if err := m.stop(); err != nil {
			return err
		}
		if err := restoreStored(base); err != nil && warden.CodeOf(err) != warden.CodeInitialized {
			return err
		}
		if m, err = run(base); err != nil {
			return err
		}
		return errors.Join(m.checkRestored(), m.stop())
	}
}

// checkRestored unlocks the manager, and wants the held cluster with its whole audit log.
func (m *manage) checkRestored() error {
	key, err := unlockKey(m.base, stageOn)
	if err != nil {
		return err
	}
	if err := m.unlock(key); err != nil {
		return err
	}
	return await("the manager serves the restored state", func() error {
		status, err := m.ctl.Status(context.Background(), &api.StatusRequest{})
		if err != nil || status.Secrets != 1 {
			return fmt.Errorf("the status is %v, %v", status, err)
		}
		plan, err := m.ctl.Resume(context.Background(), &api.ResumeRequest{DryRun: true})
		if !plan.GetHeld() {
			return fmt.Errorf("the cluster is not held: %v", err)
		}
		export, err := m.ctl.ExportAudit(context.Background(), &api.ExportAuditRequest{})
		for err == nil {
			_, err = export.Recv()
		}
		if err == io.EOF {
			return nil
		}
		return err
	})
}

// checkRestoredFiles wants a key file that opens the restored state, or files that the next start
// knows to be the rest of a restore.
func checkRestoredFiles(base string, notes []string) error {
	_, id, err := readIdentity(base)
	if errors.Is(err, fs.ErrNotExist) && len(notes) == 0 {
		return daemon.Restoration{StateDir: state(base), Listen: address}.Check(context.Background())
	}
	if err != nil {
		return err
	}
	if zones, err := zonesOnDisk(base, id); !slices.Contains(zones, warden.DefaultZone) {
		return fmt.Errorf("the restored state has the zones %q: %v", zones, err)
	}
	return private(base)
}

// After a crash at any point of a restore, the host is either empty or the restored manager.
func TestRestore(t *testing.T) {
	needRoot(t)
	prepare := func(t *testing.T, base string) {
		c, stored := backuptest.Filled(t, 100, 1), filepath.Join(base, "backup")
		var file bytes.Buffer
		_, err := backup.Write(t.Context(), &file, c.Source())
		_, keyErr := newUnlockKey(base, stageOn)
		if err := errors.Join(err, keyErr, os.WriteFile(stored+".age", file.Bytes(), 0o600), os.WriteFile(stored+".key", []byte(c.Key.String()), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	attack{sequence: "restore", prepare: prepare, check: checkRestoredFiles, live: liveBy("after a restore"), kills: 6, losses: 200, lives: 4, isOwnNetwork: true}.run(t)
}
