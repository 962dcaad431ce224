package volumes

import (
	"io"
	"os"
	"path/filepath"
	"testing"

	"warden/backup/backupkey"
	"warden/cmd/wardenctl/internal/backup"
	"warden/cmd/wardenctl/internal/cli"
	"warden/test/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

func TestBackupReplacesOnlyABackupOfAVolume(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	for stanza, want := range map[string]bool{"warden-volume v1": true, "warden-backup v1": false, "scrypt c2FsdA 18": false,
		"X25519 c2hhcmUgb2YgYSBrZXk": false} {
		if err := os.WriteFile(path, []byte(backupkey.AgeMagic+"-> "+stanza+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := backup.CheckTarget(cli.New(nil, io.Discard, io.Discard), path, isVolumeBackup); (err == nil) != want {
			t.Errorf("CheckTarget(an age file with the stanza %q) = %v, want it replaced: %v", stanza, err, want)
		}
	}
}
