package backup_test

import (
	"fmt"
	"io"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"warden/backup"
	"warden/internal/durable"
	"warden/store"
	"warden/store/storetest"
	"warden/test/backuptest"
)

// BenchmarkBackup writes backups to the disk that has the raft log, while one client commits
// changes without a pause. It reports the slowest of these writes, the slowest write in the same
// time without a backup, and the most memory that a backup holds.
//
// The memory is the live heap after each MiB of a further backup without changes. The goal for the
// slowest write is 50 ms.
func BenchmarkBackup(b *testing.B) {
	for _, tasks := range []int{10_000, 100_000} {
		b.Run(fmt.Sprintf("tasks=%d,secrets=%d", tasks, tasks/10), func(b *testing.B) {
			c, path := backuptest.Filled(b, tasks, tasks/10), filepath.Join(b.TempDir(), "backup.age")
			held, size := heldByBackup(b, c)
			var slowest time.Duration
			for b.Loop() {
				slowest = max(slowest, slowestWrite(b, c, func() error {
					return durable.WriteStream(path, func(w io.Writer) error {
						_, err := backup.Write(b.Context(), w, c.Source())
						return err
					})
				}))
			}
			idle := slowestWrite(b, c, func() error { <-time.After(b.Elapsed()); return nil })
			b.ReportMetric(slowest.Seconds()*1e3, "max-write-ms")
			b.ReportMetric(idle.Seconds()*1e3, "max-idle-write-ms")
			b.ReportMetric(float64(held)/(1<<20), "held-MiB")
			b.ReportMetric(float64(size)/(1<<20), "file-MiB")
		})
	}
}

// slowestWrite commits changes until work has ended.
func slowestWrite(b *testing.B, c *backuptest.Cluster, work func() error) (slowest time.Duration) {
	ended := make(chan error, 1)
	go func() { ended <- work() }()
	for len(ended) == 0 {
		service, start := c.View().ServiceByName("service0"), time.Now()
		storetest.Propose(b, c.Store, store.Put(service, service.Meta.Version))
		slowest = max(slowest, time.Since(start))
	}
	check(b, <-ended)
	return slowest
}

// heldByBackup returns by how many bytes the live heap grows during a backup, sampled after each
// MiB of the file, and the size of the file.
func heldByBackup(b *testing.B, c *backuptest.Cluster) (held, size int64) {
	live := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	check(b, c.Audit().Flush())
	live() // The second collection empties the pools.
	before := live()
	_, err := backup.Write(b.Context(), writerFunc(func(p []byte) error {
		if size += int64(len(p)); size%(1<<20) < int64(len(p)) {
			held = max(held, live())
		}
		return nil
	}), c.Source())
	check(b, err)
	return held - min(before, live()), size
}
