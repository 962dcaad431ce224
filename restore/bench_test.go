package restore_test

import (
	"bytes"
	"fmt"
	"log/slog"
	"path/filepath"
	"testing"

	"warden/backup"
	"warden/daemon"
	"warden/restore"
	"warden/test/backuptest"
)

// BenchmarkRestoreBackup does what `warden restore` does: it opens and checks a backup, and writes
// a state directory to disk.
//
// The daemon's start is not included. The goal is 10 s.
func BenchmarkRestoreBackup(b *testing.B) {
	for _, tasks := range []int{10_000, 100_000} {
		b.Run(fmt.Sprintf("tasks=%d,secrets=%d", tasks, tasks/10), func(b *testing.B) {
			c := backuptest.Filled(b, tasks, tasks/10)
			var file bytes.Buffer
			must(backup.Write(b.Context(), &file, c.Source()))
			for b.Loop() {
				host := daemon.Restoration{StateDir: filepath.Join(b.TempDir(), "state"), Listen: "127.0.0.1:2377", Logger: slog.New(slog.DiscardHandler)}
				must(host.Restore(b.Context(), must(backup.Open(bytes.NewReader(file.Bytes()), c.Key)), func(restore.Report) error { return nil }))
			}
		})
	}
}
